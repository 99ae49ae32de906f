import { BoundedSet, type Digest, type Steps } from "../../../core/base/index.ts";
import type { ChangesRef } from "../../../core/mirror/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import { Notifier, runInSlices } from "../../shared/async/index.ts";
import { type Attempt, failOver } from "../../shared/http/index.ts";
import { probeSource } from "./probe-source.ts";

/** Change lists that are remembered as closed to relays. */
const closedMax = 1024;
/** A relay that brings nothing for this many milliseconds is compared with a direct download. */
const stallMs = 3000;
/** Interval at which a wait checks whether anything is still missing, milliseconds. */
const recheckMs = 4000;
/** The name of the relay among the sources. */
const relayParty = "relay";
/** A probe chooses among this many missing blobs. */
const sampleMax = 512;

type RelayOptions = Pick<IncomingRelay, "owner" | "abort" | "listBytes" | "tree">;

/** What a fetch would get from a relay. */
interface AwaitedContent {
  /** A host that has all the content. */
  readonly hint: string | undefined;
  readonly blobs: () => Iterable<readonly [Digest, number]>;
  readonly isAwaited: (digest: Digest) => boolean;
}

/** A stream from the previous host of a chain. */
export class IncomingRelay {
  /** Owner of its partial files. */
  readonly owner: string;
  readonly abort: () => void;
  /** The size that its ticket states for the change list. */
  readonly listBytes: number;
  readonly tree: string;
  /** Digest → size of the update's blobs, once its change list has arrived. Bound: the size of a change list. */
  sizes: ReadonlyMap<Digest, number> = new Map();
  /** The measurements of the fetches that wait for it. Bound: the fetches of its update. */
  readonly watchers = new Set<Attempt["progress"]>();

  constructor({ owner, abort, listBytes, tree }: RelayOptions) {
    this.tree = tree;
    this.listBytes = listBytes;
    this.owner = owner;
    this.abort = abort;
  }

  /** Counts bytes of blobs that were missing. */
  onBytes(bytes: number): void {
    for (const progress of this.watchers) progress.add(bytes);
  }
}

/**
 * The updates that are being relayed to this host. Once such an update is ordered, its fetch waits for the relay, so
 * that no byte is transferred twice. The previous host may be slow or dishonest, so the wait lasts only while a direct
 * download would not be much faster.
 */
export class IncomingRelays {
  readonly #blobs: Pick<BlobStore, "has">;
  readonly #writers: () => readonly string[];
  /** Change list → its relay. Bound: the streams that `RelayService` admits; removed when the stream ends. */
  readonly #running = new Map<Digest, IncomingRelay>();
  readonly #closed = new BoundedSet<Digest>(closedMax, "oldest");
  readonly #ended = new Notifier();

  constructor(blobs: Pick<BlobStore, "has">, writers: () => readonly string[]) {
    this.#blobs = blobs;
    this.#writers = writers;
  }

  has(changes: Digest): boolean {
    return this.#running.has(changes);
  }

  /** Whether a blob belongs to an update that is being relayed. Garbage collection must keep it. */
  reserves(digest: Digest): boolean {
    return this.has(digest) || [...this.#running.values()].some(({ sizes }) => sizes.has(digest));
  }

  /** Returns the owner of the partial files of a running relay. */
  ownerOf(changes: Digest): string | undefined {
    return this.#running.get(changes)?.owner;
  }

  /** Accepts no new relay of an update. */
  close(changes: Digest): void {
    this.#closed.add(changes);
  }

  /** Whether this host has an update or has begun to fetch it, and so accepts no new relay of it. */
  isClosed(changes: Digest): boolean {
    return this.#closed.has(changes);
  }

  /** Registers a stream. The caller must {@link end} it, also after `abort` was called. */
  begin(changes: Digest, options: RelayOptions): IncomingRelay {
    const relay = new IncomingRelay(options);
    this.#running.set(changes, relay);
    return relay;
  }

  end(changes: Digest): void {
    this.#running.delete(changes);
    this.#ended.notify();
  }

  /** Aborts all streams. */
  stop(): void {
    for (const { abort } of this.#running.values()) abort();
  }

  /** Aborts the relays that bring one of these blobs to a tree in which it is withheld. */
  abortWithheld(
    digests: readonly Digest[],
    isWithheld: (digest: Digest, tree: string) => boolean,
  ): void {
    for (const { sizes, tree, abort } of this.#running.values())
      if (digests.some((digest) => sizes.has(digest) && isWithheld(digest, tree))) abort();
  }

  /** Closes an update to new relays, and resolves when none is running or no awaited blob is missing. */
  async drain({ digest: changes, bytes }: ChangesRef, awaited: AwaitedContent): Promise<void> {
    this.close(changes);
    const relay = this.#running.get(changes);
    // Any publisher can sign a ticket for this digest, with a false size that would make the relay last.
    if (relay?.listBytes !== bytes) return;
    const hasEnded = (): boolean => !this.#running.has(changes);
    const takeSample = (): Promise<Sample> => runInSlices(sampleMissing(this.#blobs, awaited));
    let sample = await takeSample();
    if (sample.length === 0) return;
    const watch = async ({ signal, progress }: Attempt): Promise<void> => {
      relay.watchers.add(progress);
      try {
        while (
          sample.length > 0 &&
          !(await this.#ended.until(hasEnded, { ms: recheckMs, signal }))
        ) {
          signal.throwIfAborted();
          sample = await takeSample();
        }
      } finally {
        relay.watchers.delete(progress);
      }
    };
    const { winner } = await failOver([relayParty], {
      // The caller fetches from a source afterwards.
      request: async (party, attempt) => party === relayParty && watch(attempt),
      probe: (source, attempt) => probeSource(source, sample, attempt),
      reserves: [awaited.hint ?? [], this.#writers()].flat(),
      stallMs,
    });
    if (winner?.party === relayParty || hasEnded()) return;
    relay.abort();
    await this.#ended.until(hasEnded, { ms: recheckMs });
  }
}

type Sample = readonly (readonly [Digest, number])[];

/** Returns missing blobs of the largest size class, so that a probe has enough to measure. */
function* sampleMissing(
  store: Pick<BlobStore, "has">,
  { blobs, isAwaited }: AwaitedContent,
): Steps<Sample> {
  let sample: (readonly [Digest, number])[] = [];
  let leadingZeros = Number.POSITIVE_INFINITY;
  for (const [digest, size] of blobs()) {
    yield 1;
    const zeros = Math.clz32(Math.min(size, 2 ** 31));
    if (zeros > leadingZeros || store.has(digest) || !isAwaited(digest)) continue;
    if (zeros < leadingZeros) [sample, leadingZeros] = [[], zeros];
    if (sample.length < sampleMax) sample.push([digest, size]);
  }
  return sample;
}
