import type { Prng, PublicKey } from "../../src/core/base/index.ts";
import {
  FollowerSlots,
  Gossip,
  isAhead,
  noProgress,
  PlumtreeBroadcast,
  type Progress,
  type SignedRecord,
  type SourceRequest,
  signRecord,
} from "../../src/core/broadcast/index.ts";
import { sha256 } from "../../src/core/crypto/index.ts";
import {
  type Outcome,
  type SyncInput,
  SyncLoop,
  type SyncRequest,
  type SyncView,
} from "../../src/core/sync/index.ts";
import type { Signatures } from "../kernel/crypto.ts";

/**
 * Behaviour of a host. `mute` accepts followers and sends them nothing. `boaster` claims commits that do not exist.
 * `idle` follows others and serves no one. `sybil` is one of many that contact only one another and withhold all new
 * commits.
 */
export type SwarmKind = "writer" | "honest" | "mute" | "boaster" | "idle" | "sybil";

/** The world as its hosts see it. */
export interface SwarmWorld {
  readonly group: ReturnType<typeof sha256>;
  readonly nowMs: number;
  readonly random: Prng;
  readonly signatures: Signatures;
  readonly bootstrapPeers: readonly { readonly url: string; readonly key: PublicKey }[];
  after(ms: number, run: () => void): () => void;
  exchange(from: SwarmHost, request: NonNullable<ReturnType<Gossip["due"]>>): void;
  request(from: SwarmHost, request: SyncRequest): void;
}

/** A follower whose request waits for new commits (long polling). */
interface WaitingFollower {
  readonly follower: SwarmHost;
  readonly isLazy: boolean;
  readonly respond: (outcome: Outcome, progress: Progress) => void;
}

/** Followers that a host accepts at once, and the time that a request waits for new commits, milliseconds. */
const followerSlots = 8;
const waitMs = 20_000;
/** Age at which a host replaces its record, milliseconds. */
const renewMs = 1_800_000;

const delivered: Outcome = { kind: "new", bytes: 700 };
const empty: Outcome = { kind: "empty" };
const full: Outcome = { kind: "refused", code: "NO_PLACE" };

/** A host reduced to the broadcast: whom it follows, with whom it gossips, and its progress. */
export class SwarmHost {
  readonly name: string;
  readonly kind: SwarmKind;
  readonly url: string;
  readonly key: PublicKey;
  readonly #world: SwarmWorld;
  readonly gossip: Gossip;
  readonly following: PlumtreeBroadcast;
  readonly #loop: SyncLoop | undefined;
  isUp = false;
  progress = noProgress;
  /** Commit → when the host received it, virtual milliseconds. */
  readonly receivedMs = new Map<number, number>();
  /** Totals of what it sent. */
  readonly sent = { messages: 0, bytes: 0 };
  #record: SignedRecord | undefined;
  readonly #slots = new FollowerSlots(followerSlots);
  readonly #waiting = new Set<WaitingFollower>();
  #cancelWake: () => void = () => undefined;
  #cancelTick: () => void = () => undefined;

  constructor(world: SwarmWorld, name: string, kind: SwarmKind) {
    this.#world = world;
    this.name = name;
    this.kind = kind;
    this.url = `http://${name}.example`;
    const { signatures, random, bootstrapPeers, group } = world;
    const signer = signatures.signer(name);
    this.key = signer.publicKey;
    const hasSources = kind !== "writer" && kind !== "sybil";
    this.gossip = new Gossip({
      group,
      key: this.key,
      verifier: signatures.verifier,
      random,
      secret: Buffer.from(sha256(Buffer.from(`secret ${name}`)), "hex"),
      bootstrapPeers: () => bootstrapPeers.filter(({ url }) => url !== this.url),
      isBootstrapPeer: () => kind === "writer",
      ownRecord: () => this.record,
      progress: () => this.progress,
      onClaim: (_, progress) => {
        if (isAhead(progress, this.progress)) this.step({ type: "hint" });
      },
      // Sybils contact only one another.
      mayContact: (url) => kind !== "sybil" || url.includes("sybil"),
    });
    this.following = new PlumtreeBroadcast({
      bootstrapPeers: bootstrapPeers.map(({ url }) => url),
      neighbours: () => this.gossip.sources,
      random,
      followedMax: 2,
    });
    this.#loop = hasSources ? new SyncLoop(random) : undefined;
  }

  get record(): SignedRecord | undefined {
    const { nowMs, group, signatures } = this.#world;
    if (this.kind === "idle") return undefined;
    if (this.#record === undefined || nowMs > this.#record.madeS * 1000 + renewMs) {
      const madeS = Math.floor(nowMs / 1000);
      const fields = {
        url: this.url,
        trees: [],
        followerSlots,
        labels: {},
        from: 1,
        spareBytes: 0,
      };
      this.#record = signRecord(
        group,
        { ...fields, height: this.progress.commit, madeS },
        signatures.signer(this.name),
      );
    }
    return this.#record;
  }

  start(): void {
    this.isUp = true;
    this.poll();
    this.step({ type: "enter" });
  }

  stop(): void {
    this.isUp = false;
    this.#cancelWake();
    this.#cancelTick();
    for (const { respond } of this.#waiting) respond({ kind: "silent" }, noProgress);
    this.#waiting.clear();
  }

  /** Records new progress, and passes it on to waiting followers. */
  advance(progress: Progress): void {
    if (!isAhead(progress, this.progress)) return;
    this.progress = progress;
    this.receivedMs.set(progress.commit, this.#world.nowMs);
    if (this.kind === "mute" || this.kind === "sybil") return;
    for (const waiting of this.#waiting)
      waiting.respond(waiting.isLazy ? { kind: "announced", progress } : delivered, progress);
    this.#waiting.clear();
  }

  /** Gossips if that is due, and schedules the next wake-up. */
  poll(): void {
    if (!this.isUp) return;
    const { nowMs } = this.#world;
    const request = this.gossip.due(nowMs);
    if (request !== undefined) this.#world.exchange(this, request);
    this.#cancelWake();
    this.#cancelWake = this.#world.after(Math.max(1, this.gossip.wakeMs - nowMs), () =>
      this.poll(),
    );
  }

  /** Steps the sync loop, and performs its effects. A stopped host only lets its open requests end. */
  step(input: SyncInput): void {
    const { nowMs } = this.#world;
    for (const effect of this.#loop?.step(input, this.#view, nowMs) ?? []) {
      if (effect.type === "request") this.#world.request(this, effect);
      if (effect.type === "withheld") this.gossip.renew();
      if (effect.type !== "wake" || !this.isUp) continue;
      this.#cancelTick();
      const tick = (): void => this.step({ type: "tick" });
      this.#cancelTick = this.#world.after(Math.max(1, effect.atMs - nowMs), tick);
    }
  }

  get #view(): SyncView {
    const { progress, following: broadcast, gossip } = this;
    const { nowMs, bootstrapPeers } = this.#world;
    const committee = bootstrapPeers.map(({ url }) => url);
    return {
      broadcast,
      position: {
        ...withoutEpochs,
        isHalted: !this.isUp,
        progress,
        executed: progress.commit,
        leaseS: progress.leaseS,
        leaseAgeMs: nowMs - 1000 * progress.leaseS,
      },
      sources: {
        ...{ committee, faults: { f: 1, c: 0 }, configured: [], former: [], isTrusted: () => true },
        get neighbours() {
          return gossip.sources;
        },
      },
    };
  }

  /** Responds at once, or to a long poll when there are new commits. */
  onRequest(follower: SwarmHost, { item }: SyncRequest, respond: WaitingFollower["respond"]): void {
    const { kind, progress } = this;
    if (item.kind !== "poll" && item.kind !== "batches") return respond(empty, progress);
    const mode = item.kind === "poll" ? item.mode : "now";
    if (kind === "idle") return respond(full, noProgress);
    if (mode !== "now" && !this.#slots.take(follower.name, follower.name, this.#world.nowMs))
      return respond(full, progress);
    this.#onAdmitted(follower, mode, respond);
  }

  #onAdmitted(
    follower: SwarmHost,
    mode: SourceRequest["mode"],
    respond: WaitingFollower["respond"],
  ): void {
    const { kind, progress } = this;
    const isLazy = mode === "lazy";
    if (kind === "boaster")
      return respond(
        isLazy ? { kind: "announced", progress: overstate(progress) } : empty,
        progress,
      );
    const isMute = kind === "mute" || kind === "sybil";
    if (!isMute && isAhead(progress, follower.progress))
      return respond(isLazy ? { kind: "announced", progress } : delivered, progress);
    if (mode === "now") return respond(empty, progress);
    const waiting = { follower, isLazy, respond };
    this.#waiting.add(waiting);
    this.#world.after(waitMs, () => {
      if (this.#waiting.delete(waiting)) respond(empty, this.progress);
    });
  }
}

/** The position of a reader in a network that never changes its epoch. */
const withoutEpochs = {
  isWriter: false,
  isBehind: false,
  laterEpochAfter: undefined,
  replayMax: 0,
  awaitsSplit: false,
  wantsHistory: false,
} as const;

function overstate(progress: Progress): Progress {
  return { ...progress, commit: progress.commit + 1000 };
}
