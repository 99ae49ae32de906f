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
  type SourceResult,
  signRecord,
} from "../../src/core/broadcast/index.ts";
import { sha256 } from "../../src/core/crypto/index.ts";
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
  follow(from: SwarmHost, request: SourceRequest): void;
}

/** A follower whose request waits for new commits (long polling). */
interface WaitingFollower {
  readonly follower: SwarmHost;
  readonly isLazy: boolean;
  readonly respond: (result: SourceResult, progress: Progress) => void;
}

/** Followers that a host accepts at once, and the time that a request waits for new commits, milliseconds. */
const followerSlots = 8;
const waitMs = 20_000;
/** Age at which a host replaces its record, milliseconds. */
const renewMs = 1_800_000;

/** A host reduced to the broadcast: whom it follows, with whom it gossips, and its progress. */
export class SwarmHost {
  readonly name: string;
  readonly kind: SwarmKind;
  readonly url: string;
  readonly key: PublicKey;
  readonly #world: SwarmWorld;
  readonly gossip: Gossip;
  readonly following: PlumtreeBroadcast;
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
      onClaim: (url, progress) => {
        if (!hasSources) return;
        this.following.onClaim(url, progress, world.nowMs);
        this.poll();
      },
      // Sybils contact only one another.
      mayContact: (url) => kind !== "sybil" || url.includes("sybil"),
    });
    this.following = new PlumtreeBroadcast({
      bootstrapPeers: bootstrapPeers.map(({ url }) => url),
      neighbours: () => this.gossip.sources,
      onWithheld: () => this.gossip.renew(),
      random,
      followedMax: hasSources ? 2 : 0,
    });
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
  }

  stop(): void {
    this.isUp = false;
    this.#cancelWake();
    for (const { respond } of this.#waiting) respond("silent", noProgress);
    this.#waiting.clear();
  }

  /** Records new progress, and passes it on to waiting followers. */
  advance(progress: Progress): void {
    if (!isAhead(progress, this.progress)) return;
    this.progress = progress;
    this.receivedMs.set(progress.commit, this.#world.nowMs);
    this.following.onProgress(progress);
    if (this.kind === "mute" || this.kind === "sybil") return;
    for (const waiting of this.#waiting)
      waiting.respond(waiting.isLazy ? { ahead: progress } : "delivered", progress);
    this.#waiting.clear();
  }

  /** Sends the requests that are due, and schedules the next wake-up. */
  poll(): void {
    if (!this.isUp) return;
    const { nowMs } = this.#world;
    const request = this.gossip.due(nowMs);
    if (request !== undefined) this.#world.exchange(this, request);
    for (const request of this.following.due(nowMs)) this.#world.follow(this, request);
    this.#cancelWake();
    const nextMs = Math.min(this.gossip.wakeMs, this.following.wakeMs(nowMs));
    this.#cancelWake = this.#world.after(Math.max(1, nextMs - nowMs), () => this.poll());
  }

  /** Responds to a follower at once, or when there are new commits. */
  onFollowRequest(
    follower: SwarmHost,
    { mode }: SourceRequest,
    respond: WaitingFollower["respond"],
  ): void {
    const { kind, progress } = this;
    if (kind === "idle") return respond("full", noProgress);
    if (mode !== "now" && !this.#slots.take(follower.name, follower.name, this.#world.nowMs))
      return respond("full", progress);
    if (kind === "boaster")
      return respond(mode === "lazy" ? { ahead: overstate(progress) } : "empty", progress);
    const isMute = kind === "mute" || kind === "sybil";
    const hasNewCommits = !isMute && isAhead(progress, follower.progress);
    if (hasNewCommits)
      return respond(mode === "lazy" ? { ahead: progress } : "delivered", progress);
    if (mode === "now") return respond("empty", progress);
    const waiting = { follower, isLazy: mode === "lazy", respond };
    this.#waiting.add(waiting);
    this.#world.after(waitMs, () => {
      if (this.#waiting.delete(waiting)) respond("empty", this.progress);
    });
  }
}

function overstate(progress: Progress): Progress {
  return { ...progress, commit: progress.commit + 1000 };
}
