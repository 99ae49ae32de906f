import { BoundedSet, type Digest, limits, type Steps } from "../../../core/base/index.ts";
import type { ChangesRef } from "../../../core/mirror/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import { blobRoute, bulkBlobsRoute, callStreaming } from "../../shared/api/index.ts";
import { Notifier, runInSlices } from "../../shared/async/index.ts";
import { freeBuffer, linkedAbort, minBytesPerMs } from "../../shared/http/index.ts";

/** Change lists that are remembered as closed to relays. */
const closedMax = 1024;
/** A relay is compared with a direct download for `probeMs`, at intervals that double from `firstMs` to `lastMs`. */
const defaultTiming = { firstMs: 4000, lastMs: 32_000, probeMs: 2000 };
/** A relay is dropped if a direct download is this many times as fast. */
const fasterFactor = 2;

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
  /** Bytes received of blobs that were missing. */
  bytes = 0;

  constructor({ owner, abort, listBytes, tree }: RelayOptions) {
    this.tree = tree;
    this.listBytes = listBytes;
    this.owner = owner;
    this.abort = abort;
  }

  onBytes(bytes: number): void {
    this.bytes += bytes;
  }
}

/**
 * The updates that are being relayed to this host. Once such an update is ordered, its fetch waits for the relay, so
 * that no byte is transferred twice. The previous host may be slow or dishonest, so the wait lasts only while the relay
 * keeps the minimum rate and a direct download would not be much faster.
 */
export class IncomingRelays {
  readonly #blobs: Pick<BlobStore, "has">;
  readonly #writers: () => readonly string[];
  /** Change list → its relay. Bound: the streams that `RelayService` admits; removed when the stream ends. */
  readonly #running = new Map<Digest, IncomingRelay>();
  readonly #closed = new BoundedSet<Digest>(closedMax, "oldest");
  readonly #ended = new Notifier();
  readonly #timing: typeof defaultTiming;

  constructor(
    blobs: Pick<BlobStore, "has">,
    writers: () => readonly string[],
    timing: typeof defaultTiming = defaultTiming,
  ) {
    this.#timing = timing;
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
    if (!(await this.#isTooSlow(relay, awaited, hasEnded))) return;
    relay.abort();
    await this.#ended.until(hasEnded, { ms: this.#timing.firstMs });
  }

  /** Watches a relay for as long as it is worth waiting for. */
  async #isTooSlow(
    relay: IncomingRelay,
    awaited: AwaitedContent,
    hasEnded: () => boolean,
  ): Promise<boolean> {
    const { firstMs, lastMs, probeMs } = this.#timing;
    const takeSample = (): Promise<Sample> => runInSlices(sampleMissing(this.#blobs, awaited));
    if ((await takeSample()).digests.length === 0) return false;
    for (let ms = firstMs, round = 0; ; ms = Math.min(2 * ms, lastMs), round++) {
      const bytesBefore = relay.bytes;
      if (await this.#ended.until(hasEnded, { ms })) return false;
      if (relay.bytes - bytesBefore < minBytesPerMs * ms) return true;
      const sample = await takeSample();
      if (sample.digests.length === 0) return false;
      // The hint may be the dishonest host itself, so the sources take turns.
      const sources = [...new Set([awaited.hint ?? [], this.#writers()].flat())];
      const probedMs = performance.now();
      const directBytes = await probe(sources[round % sources.length], sample, probeMs);
      // A probe ends early with its sample.
      const tookMs = Math.min(probeMs, Math.max(1, performance.now() - probedMs));
      const relayRate = (relay.bytes - bytesBefore) / (ms + tookMs);
      if (directBytes / tookMs > fasterFactor * relayRate) return !hasEnded();
    }
  }
}

/** Missing blobs to request in a probe: one on its own, or several in bulk. */
interface Sample {
  readonly digests: readonly Digest[];
  readonly isBulk: boolean;
}

/** Returns the largest missing blobs, so that a probe has enough to measure. No honest source may have any others. */
function* sampleMissing(
  store: Pick<BlobStore, "has">,
  { blobs, isAwaited }: AwaitedContent,
): Steps<Sample> {
  const bySizeClass: Digest[][] = [];
  for (const [digest, size] of blobs()) {
    yield 1;
    if (store.has(digest) || !isAwaited(digest)) continue;
    if (size > limits.bulkBytesMax / 8) return { digests: [digest], isBulk: false };
    const sameClass = bySizeClass[Math.clz32(size)] ?? [];
    if (sameClass.length < limits.bulkDigestsMax) sameClass.push(digest);
    bySizeClass[Math.clz32(size)] = sameClass;
  }
  return { digests: bySizeClass.flat().slice(0, limits.bulkDigestsMax), isBulk: true };
}

/** Returns how many bytes of a sample a source sends within `ms` milliseconds. They are discarded. */
async function probe(
  source: string | undefined,
  { digests, isBulk }: Sample,
  ms: number,
): Promise<number> {
  const [digest] = digests;
  if (source === undefined || digest === undefined) return 0;
  const { signal, abort } = linkedAbort(undefined);
  const timer = setTimeout(abort, ms);
  const list = JSON.stringify({ digests, itemBytesMax: limits.bulkBytesMax });
  let bytes = 0;
  try {
    const { body } = await (isBulk
      ? callStreaming(source, bulkBlobsRoute, {}, { body: list, signal })
      : callStreaming(source, blobRoute, { digest }, { signal }));
    for await (const piece of body) {
      bytes += piece.length;
      freeBuffer(piece);
    }
  } catch {
    // The probe ends by being aborted. A source that fails has sent what it has sent.
  } finally {
    clearTimeout(timer);
  }
  return bytes;
}
