import { BoundedSet, type Digest, limits } from "../../../core/base/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import { blobRoute, bulkBlobsRoute, callStreaming } from "../../shared/api/index.ts";
import { Notifier } from "../../shared/async/index.ts";
import { freeBuffer, linkedAbort } from "../../shared/http/index.ts";

/** Change lists that are remembered as closed to relays. */
const closedMax = 1024;
/** A relay is first compared with a direct download after `firstMs`, and then at doubling intervals, for `probeMs`. */
const timing = { firstMs: 4000, probeMs: 2000 };
/** A relay is dropped if a direct download is this many times as fast. */
const fasterFactor = 2;

/** A stream from the previous host of a chain. */
export class IncomingRelay {
  /** Owner of its partial files. */
  readonly owner: string;
  readonly abort: () => void;
  /** Digest → size of the update's blobs, once its change list has arrived. Bound: the size of a change list. */
  sizes: ReadonlyMap<Digest, number> = new Map();
  /** Bytes received of blobs that were missing. */
  bytes = 0;
  watching: Promise<void> | undefined;

  constructor({ owner, abort }: Pick<IncomingRelay, "owner" | "abort">) {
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
 * makes progress and a direct download would not be much faster.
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

  /** Returns the owner of the partial files of a running relay. */
  ownerOf(changes: Digest): string | undefined {
    return this.#running.get(changes)?.owner;
  }

  /** Whether this host has begun to fetch an update, and so accepts no new relay of it. */
  isClosed(changes: Digest): boolean {
    return this.#closed.has(changes);
  }

  /** Registers a stream. The caller must {@link end} it, also after `abort` was called. */
  begin(changes: Digest, options: Pick<IncomingRelay, "owner" | "abort">): IncomingRelay {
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

  /** Closes an update to new relays, and resolves when none is running. `hint` is a host that has all its content. */
  async drain(changes: Digest, hint: string | undefined): Promise<void> {
    this.#closed.add(changes);
    const relay = this.#running.get(changes);
    if (relay === undefined) return;
    relay.watching ??= this.#watch(changes, relay, hint);
    await relay.watching;
  }

  async #watch(changes: Digest, relay: IncomingRelay, hint: string | undefined): Promise<void> {
    const hasEnded = (): boolean => !this.#running.has(changes);
    for (let ms = timing.firstMs, round = 0; ; ms *= 2, round++) {
      const bytesBefore = relay.bytes;
      if (await this.#ended.until(hasEnded, { ms })) return;
      if (relay.bytes === bytesBefore) break;
      const writers = this.#writers();
      const source = hint ?? writers[round % writers.length];
      const directBytes = source === undefined ? 0 : await this.#probe(source, relay.sizes);
      if (hasEnded()) return;
      const relayRate = (relay.bytes - bytesBefore) / (ms + timing.probeMs);
      if (directBytes / timing.probeMs > fasterFactor * relayRate) break;
    }
    relay.abort();
    await this.#ended.until(hasEnded, { ms: timing.firstMs });
  }

  /** Returns how many bytes of the missing blobs a source sends within the time of a probe. They are discarded. */
  async #probe(source: string, sizes: ReadonlyMap<Digest, number>): Promise<number> {
    const digests: Digest[] = [];
    for (const digest of [...sizes.keys()].reverse())
      if (!this.#blobs.has(digest) && digests.push(digest) === limits.bulkDigestsMax) break;
    const digest = digests.find((one) => (sizes.get(one) ?? 0) > limits.bulkBytesMax / 8);
    const { signal, abort } = linkedAbort(undefined);
    const timer = setTimeout(abort, timing.probeMs);
    const list = JSON.stringify({ digests, itemBytesMax: limits.bulkBytesMax });
    let bytes = 0;
    try {
      const { body } = await (digest === undefined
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
}
