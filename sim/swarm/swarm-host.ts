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
 * Behaviour of a host. `mute` accepts followers and tells them nothing. `boaster` claims commits that do not exist.
 * `idle` follows others and serves nobody. `sybil` is one of many that know only one another and keep all news to
 * themselves.
 */
export type SwarmKind = "writer" | "honest" | "mute" | "boaster" | "idle" | "sybil";

/** The world as its hosts see it. */
export interface SwarmWorld {
  readonly group: ReturnType<typeof sha256>;
  readonly nowMs: number;
  readonly random: Prng;
  readonly signatures: Signatures;
  readonly anchors: readonly { readonly url: string; readonly key: PublicKey }[];
  after(ms: number, run: () => void): () => void;
  exchange(from: SwarmHost, encounter: NonNullable<ReturnType<Gossip["due"]>>): void;
  follow(from: SwarmHost, ask: SourceRequest): void;
}

/** A follower whose request waits for news. */
interface Waiting {
  readonly by: SwarmHost;
  readonly isLazy: boolean;
  readonly answer: (told: SourceResult, progress: Progress) => void;
}

/** Followers that a host accepts at once, and the time that a request waits for news, milliseconds. */
const places = 8;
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
  /** Commit → when the host got it, virtual milliseconds. */
  readonly cameMs = new Map<number, number>();
  /** Totals of what it sent. */
  readonly sent = { messages: 0, bytes: 0 };
  #record: SignedRecord | undefined;
  readonly #places = new FollowerSlots(places);
  readonly #waiting = new Set<Waiting>();
  #cancelWake: () => void = () => undefined;

  constructor(world: SwarmWorld, name: string, kind: SwarmKind) {
    this.#world = world;
    this.name = name;
    this.kind = kind;
    this.url = `http://${name}.example`;
    const { signatures, random, anchors, group } = world;
    const signer = signatures.signer(name);
    this.key = signer.publicKey;
    const hasSources = kind !== "writer" && kind !== "sybil";
    this.gossip = new Gossip({
      group,
      key: this.key,
      verifier: signatures.verifier,
      random,
      secret: Buffer.from(sha256(Buffer.from(`secret ${name}`)), "hex"),
      anchors: () => anchors.filter(({ url }) => url !== this.url),
      isAnchor: () => kind === "writer",
      ownRecord: () => this.record,
      progress: () => this.progress,
      onClaim: (url, progress) => {
        if (!hasSources) return;
        this.following.onClaim(url, progress, world.nowMs);
        this.look();
      },
      // Sybils ask only one another.
      mayContact: (url) => kind !== "sybil" || url.includes("sybil"),
    });
    this.following = new PlumtreeBroadcast({
      anchors: anchors.map(({ url }) => url),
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
      const about = {
        url: this.url,
        trees: [],
        followerSlots: places,
        labels: {},
        from: 1,
        spareBytes: 0,
      };
      this.#record = signRecord(
        group,
        { ...about, height: this.progress.commit, madeS },
        signatures.signer(this.name),
      );
    }
    return this.#record;
  }

  start(): void {
    this.isUp = true;
    this.look();
  }

  stop(): void {
    this.isUp = false;
    this.#cancelWake();
    for (const { answer } of this.#waiting) answer("silent", noProgress);
    this.#waiting.clear();
  }

  /** Takes in news and passes them on to waiting followers. */
  advance(progress: Progress): void {
    if (!isAhead(progress, this.progress)) return;
    this.progress = progress;
    this.cameMs.set(progress.commit, this.#world.nowMs);
    this.following.onProgress(progress);
    if (this.kind === "mute" || this.kind === "sybil") return;
    for (const one of this.#waiting)
      one.answer(one.isLazy ? { ahead: progress } : "news", progress);
    this.#waiting.clear();
  }

  /** Does what is due, and schedules the next wake-up. */
  look(): void {
    if (!this.isUp) return;
    const { nowMs } = this.#world;
    const encounter = this.gossip.due(nowMs);
    if (encounter !== undefined) this.#world.exchange(this, encounter);
    for (const ask of this.following.due(nowMs)) this.#world.follow(this, ask);
    this.#cancelWake();
    const nextMs = Math.min(this.gossip.wakeMs, this.following.wakeMs(nowMs));
    this.#cancelWake = this.#world.after(Math.max(1, nextMs - nowMs), () => this.look());
  }

  /** Answers a follower at once, or when there is news. */
  followed(by: SwarmHost, { mode }: SourceRequest, answer: Waiting["answer"]): void {
    const { kind, progress } = this;
    if (kind === "idle") return answer("full", noProgress);
    if (mode !== "now" && !this.#places.take(by.name, by.name, this.#world.nowMs))
      return answer("full", progress);
    if (kind === "boaster")
      return answer(mode === "lazy" ? { ahead: boast(progress) } : "nothing", progress);
    const isMute = kind === "mute" || kind === "sybil";
    const isNews = !isMute && isAhead(progress, by.progress);
    if (isNews) return answer(mode === "lazy" ? { ahead: progress } : "news", progress);
    if (mode === "now") return answer("nothing", progress);
    const waiting = { by, isLazy: mode === "lazy", answer };
    this.#waiting.add(waiting);
    this.#world.after(waitMs, () => {
      if (this.#waiting.delete(waiting)) answer("nothing", this.progress);
    });
  }
}

function boast(progress: Progress): Progress {
  return { ...progress, commit: progress.commit + 1000 };
}
