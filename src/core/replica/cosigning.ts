import { type Author, assert, BoundedMap, defined, equalBytes, limits } from "../base/index.ts";
import type { Network } from "../committee/index.ts";
import {
  type Checkpoint,
  type Cosignature,
  cosign,
  leaseOf,
  type Signer,
  type Verifier,
  verifyCosignature,
  verifyNote,
  writeNote,
} from "../crypto/index.ts";
import type { DueRecord } from "../mirror/index.ts";

/** The last checkpoint that this host cosigned. It is durable before the cosignature is sent. */
export interface CosignGuard {
  readonly size: number;
  readonly root: Uint8Array;
}

/** A cosignature as writers send it to one another, with the size and root that it is for. */
export interface SizedCosignature {
  readonly size: number;
  readonly root: Uint8Array;
  readonly timeS: number;
  readonly signature: Uint8Array;
}

export type CosignEffect =
  | { readonly type: "guard-checkpoint"; readonly guard: CosignGuard }
  | { readonly type: "cosigned"; readonly cosignature: SizedCosignature }
  | { readonly type: "certified"; readonly due: DueRecord; readonly note: string }
  /** A writer cosigned two roots for one size. The two cosignatures prove it to anybody. */
  | {
      readonly type: "contradiction";
      readonly author: Author;
      readonly first: SizedCosignature;
      readonly second: SizedCosignature;
    }
  /** A writer cosigned a root other than this host's. That does not prove which of the two is faulty or on a fork. */
  | { readonly type: "other-root"; readonly author: Author };

/** Cosignatures on one due checkpoint. */
interface Collection {
  readonly due: DueRecord;
  readonly cosignatures: Map<Author, Cosignature>;
  /** The first valid cosignature of each writer, whatever its root. */
  readonly first: Map<Author, SizedCosignature>;
  /** Deadline for a further cosignature, if a slow clock would backdate the lease; `undefined` once it has passed. */
  waitUntilMs: number | undefined;
}

/** How long a new checkpoint waits for a cosignature that makes its lease recent, milliseconds. */
const leaseWaitMs = 1000;

/**
 * Collects cosignatures on the checkpoints that this host computed itself, and adds its own. It cosigns a size only if
 * it is larger than any before, or the last one with the same root (C2SP tlog-witness rule, `dag.md` §13).
 */
export class Cosigning {
  readonly #network: Network;
  readonly #verifier: Verifier;
  #self: { readonly author: Author; readonly signer: Signer } | undefined;
  #guard: CosignGuard;
  #lastOwn: SizedCosignature | undefined;
  /** Log size of the newest certified checkpoint; 0 while there is none. */
  #certifiedSize = 0;
  /** The newest certified checkpoint. Further cosignatures on it renew its freshness lease. */
  #last: (Collection & { leaseS: number }) | undefined;
  readonly #leaseEveryMs: number;
  /**
   * Log size → due checkpoint that is not certified yet, with two signatures per writer. A certified size removes those
   * below.
   */
  readonly #open = new BoundedMap<number, Collection>(limits.cosignaturesPendingMax, "oldest");
  /**
   * Cosignatures for sizes that this host has not reached yet, the newest few of each writer. Bound:
   * `cosignaturesPendingMax` per writer; the oldest is dropped, and due ones are removed.
   */
  readonly #early = new Map<Author, SizedCosignature[]>();

  constructor(options: {
    readonly network: Network;
    readonly verifier: Verifier;
    readonly self: { readonly author: Author; readonly signer: Signer } | undefined;
    readonly guard: CosignGuard;
    /** Interval at which the host cosigns the newest checkpoint again, milliseconds. */
    readonly leaseEveryMs: number;
  }) {
    const { network, self } = options;
    const isMember = self === undefined || network.cosigners[self.author] !== undefined;
    assert(isMember, "a cosigner is in the committee");
    assert(options.leaseEveryMs > 0, "a lease lasts for a while");
    this.#network = network;
    this.#verifier = options.verifier;
    this.#self = self;
    this.#guard = options.guard;
    this.#leaseEveryMs = options.leaseEveryMs;
  }

  #assertInvariants(): void {
    const [oldest = Number.POSITIVE_INFINITY] = this.#open.keys();
    assert(oldest > this.#certifiedSize, "only checkpoints beyond the certified one are open");
    assert(
      (this.#last?.due.size ?? 0) === this.#certifiedSize,
      "the newest certified checkpoint is kept",
    );
    assert(this.#early.size <= this.#network.writers.length, "only writers cosign early");
    const isGuarded = this.#lastOwn === undefined || this.#lastOwn.size === this.#guard.size;
    assert(isGuarded, "the last cosignature is the guarded one");
    assert(
      this.#self !== undefined || this.#lastOwn === undefined,
      "a host that left cosigns nothing",
    );
  }

  /** Stops cosigning permanently. Cosignatures of others are still collected. */
  leave(): void {
    this.#self = undefined;
    this.#lastOwn = undefined;
    this.#assertInvariants();
  }

  /** This host's last cosignature, sent to every peer that connects. */
  get lastOwn(): SizedCosignature | undefined {
    return this.#lastOwn;
  }

  /** Cosigns a checkpoint that became due, and counts the cosignatures that came early. */
  onDue(due: DueRecord, nowMs: number): readonly CosignEffect[] {
    if (due.size <= this.#certifiedSize) return [];
    const effects: CosignEffect[] = [];
    const waitUntilMs = nowMs + leaseWaitMs;
    const collection: Collection = { due, cosignatures: new Map(), first: new Map(), waitUntilMs };
    this.#open.set(due.size, collection);
    effects.push(...this.#sign(collection, nowMs));
    for (const [author, early] of this.#early) {
      for (const cosignature of early.filter(({ size }) => size === due.size)) {
        effects.push(...this.onCosignature(author, cosignature));
      }
      this.#early.set(
        author,
        early.filter(({ size }) => size > due.size),
      );
    }
    this.#assertInvariants();
    return effects;
  }

  /** When {@link renew} has something to do. */
  get renewAtMs(): number {
    return Math.min(this.#signAgainAtMs, this.#delayed?.waitUntilMs ?? Number.POSITIVE_INFINITY);
  }

  /** The oldest checkpoint that a quorum cosigned, and that waits for a more recent lease. */
  get #delayed(): Collection | undefined {
    for (const collection of this.#open.values())
      if (collection.cosignatures.size >= this.#network.quorum) return collection;
    return undefined;
  }

  /** When to cosign the newest certified checkpoint again. Infinite if this host's last cosignature is on another. */
  get #signAgainAtMs(): number {
    const isNewest = this.#last !== undefined && this.#lastOwn?.size === this.#last.due.size;
    if (!isNewest || this.#lastOwn === undefined) return Number.POSITIVE_INFINITY;
    return this.#lastOwn.timeS * 1000 + this.#leaseEveryMs;
  }

  /**
   * If it is time, certifies a checkpoint whose wait has timed out. Or cosigns the newest certified one again, to state
   * that it is still the newest (C2SP tlog-cosignature).
   */
  renew(nowMs: number): readonly CosignEffect[] {
    const delayed = this.#delayed;
    // The clock may have been set back meanwhile.
    const leftMs = (delayed?.waitUntilMs ?? nowMs) - nowMs;
    if (delayed !== undefined && (leftMs <= 0 || leftMs > leaseWaitMs)) {
      delayed.waitUntilMs = undefined;
      return this.#certify(delayed);
    }
    const last = this.#last;
    return last === undefined || nowMs < this.#signAgainAtMs ? [] : this.#sign(last, nowMs);
  }

  #sign(collection: Collection, nowMs: number): readonly CosignEffect[] {
    const { due } = collection;
    const isSame = due.size === this.#guard.size && equalBytes(due.root, this.#guard.root);
    if (this.#self === undefined || (due.size <= this.#guard.size && !isSame)) return [];
    assert(due.size >= this.#guard.size, "no smaller size is cosigned after a larger one");
    const { name } = defined(this.#network.cosigners[this.#self.author], "this host's cosigner");
    const timeS = Math.floor(nowMs / 1000);
    const signed = cosign(this.#checkpoint(due), { name, signer: this.#self.signer, timeS });
    this.#guard = { size: due.size, root: due.root };
    this.#lastOwn = { size: due.size, root: due.root, timeS, signature: signed.signature };
    collection.cosignatures.set(this.#self.author, signed);
    return [
      { type: "guard-checkpoint", guard: this.#guard },
      { type: "cosigned", cosignature: this.#lastOwn },
      ...this.#certify(collection),
    ];
  }

  /** Handles another writer's cosignature. It is buffered if this host has not reached its size yet. */
  onCosignature(author: Author, sized: SizedCosignature): readonly CosignEffect[] {
    if (sized.size < this.#certifiedSize) return [];
    const isCertified = sized.size === this.#certifiedSize;
    const collection = isCertified ? this.#last : this.#open.get(sized.size);
    if (collection !== undefined) return this.#collect(author, sized, collection);
    if (isCertified) return [];
    const early = this.#early.get(author) ?? [];
    this.#early.set(author, [...early, sized].slice(-limits.cosignaturesPendingMax));
    this.#assertInvariants();
    return [];
  }

  #collect(
    author: Author,
    sized: SizedCosignature,
    collection: Collection,
  ): readonly CosignEffect[] {
    assert(sized.size === collection.due.size, "a cosignature counts for its own size");
    const first = collection.first.get(author);
    const isRepeated = first !== undefined && equalBytes(first.root, sized.root);
    if (isRepeated && sized.timeS <= (collection.cosignatures.get(author)?.timeS ?? 0)) return [];
    const cosigner = this.#network.cosigners[author];
    if (cosigner === undefined) return [];
    const cosignature = { name: cosigner.name, timeS: sized.timeS, signature: sized.signature };
    const checkpoint = this.#checkpoint(sized);
    if (!verifyCosignature(checkpoint, cosignature, { cosigner, verifier: this.#verifier }))
      return [];
    if (first !== undefined && !isRepeated)
      return [{ type: "contradiction", author, first, second: sized }];
    collection.first.set(author, sized);
    if (!equalBytes(sized.root, collection.due.root)) return [{ type: "other-root", author }];
    collection.cosignatures.set(author, cosignature);
    return this.#certify(collection);
  }

  /** Handles a certified checkpoint from another source. It counts if this host computed the same root for its size. */
  onNote(note: string): readonly CosignEffect[] {
    const { origin, epoch, cosigners, quorum } = this.#network;
    const verified = verifyNote(note, {
      origin,
      epoch,
      cosigners,
      quorum,
      verifier: this.#verifier,
    });
    if (!verified.ok) return [];
    const { size, root } = verified.value.checkpoint;
    const open = this.#open.get(size);
    if (open === undefined || size <= this.#certifiedSize || !equalBytes(open.due.root, root))
      return [];
    this.#settle(open, verified.value.leaseS);
    return [{ type: "certified", due: open.due, note: verified.value.note }];
  }

  /** Makes a certified checkpoint the newest one, and drops those that are not larger. */
  #settle(collection: Collection, leaseS: number): void {
    const { size } = collection.due;
    assert(size >= this.#certifiedSize, "certified checkpoints only grow");
    const isLater = size > this.#certifiedSize || leaseS > (this.#last?.leaseS ?? 0);
    assert(isLater, "a renewal extends the lease");
    this.#certifiedSize = size;
    this.#last = { ...collection, leaseS };
    for (const older of this.#open.keys()) if (older <= size) this.#open.delete(older);
    this.#assertInvariants();
  }

  /** Certifies a checkpoint that a quorum cosigned, and again when its lease has grown by half a renewal interval. */
  #certify(collection: Collection): readonly CosignEffect[] {
    const { due, cosignatures } = collection;
    const { quorum } = this.#network;
    if (cosignatures.size < quorum || due.size < this.#certifiedSize) return [];
    assert(cosignatures.size <= this.#network.writers.length, "each writer cosigns once");
    const times = [...cosignatures.values()].map(({ timeS }) => timeS).sort((a, b) => b - a);
    const leaseS = times[quorum - 1] ?? 0;
    const isRenewal = due.size === this.#certifiedSize;
    if (isRenewal && 1000 * (leaseS - (this.#last?.leaseS ?? 0)) < this.#leaseEveryMs / 2)
      return [];
    // Under load, a checkpoint that waits would be evicted.
    const mayWait =
      collection.waitUntilMs !== undefined && this.#open.size < limits.cosignaturesPendingMax / 2;
    if (!isRenewal && mayWait && this.#isBackdated(times)) return [];
    this.#settle(collection, leaseS);
    const ordered = [...cosignatures]
      .sort(([a], [b]) => a - b)
      .map(([, cosignature]) => cosignature);
    const note = writeNote(this.#checkpoint(due), ordered, this.#network.cosigners);
    assert(leaseOf(note, quorum) === leaseS, "the note proves the lease");
    return [{ type: "certified", due, note }];
  }

  /**
   * Whether the lease of these times, newest first, is far behind an honest writer's clock, and a further cosignature
   * could fix that. Clients would refuse the new state as stale.
   */
  #isBackdated(times: readonly number[]): boolean {
    const { quorum, writers } = this.#network;
    const behindS = (times[writers.length - quorum] ?? 0) - (times[quorum - 1] ?? 0);
    return times.length < writers.length && 1000 * behindS > this.#leaseEveryMs / 2;
  }

  #checkpoint({ size, root }: Pick<Checkpoint, "size" | "root">): Checkpoint {
    const { origin, epoch } = this.#network;
    return { origin, epoch, size, root };
  }
}
