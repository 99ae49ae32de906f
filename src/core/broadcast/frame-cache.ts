import { type Author, assert, BoundedSet, type Digest, limits } from "../base/index.ts";
import { type RelayedFrame, relayedBytesMax } from "./relay-messages.ts";

interface CachedFrame extends RelayedFrame {
  /** Peer → how many times it got the frame on request. */
  readonly served: Map<Author, number>;
}

/** Byte budgets for the frames of this host, and for those of each other writer. */
const bytesMax = { own: 32 * relayedBytesMax, other: 4 * relayedBytesMax };
/** How many times a peer gets a frame on request. The first response may be lost with its link. */
const servedMax = 2;

/** Digests remembered per writer. They outlive the frames, so that no frame is delivered twice. */
const knownMax = 4096;

interface WriterFrames {
  /** By digest, oldest first. */
  readonly frames: Map<Digest, CachedFrame>;
  readonly known: BoundedSet<Digest>;
  bytes: number;
}

/** Caches the latest relayed frames, for writers that did not receive them. */
export class FrameCache {
  readonly #self: Author;
  /**
   * Writer → its frames. Bound: 2 MiB of frames per writer, 17 MiB for this host, and `knownMax` (4096) digests each;
   * the oldest are evicted.
   */
  readonly #byWriter = new Map<Author, WriterFrames>();

  constructor(self: Author) {
    this.#self = self;
  }

  get bounds(): { readonly size: number; readonly most: number } {
    let size = 0;
    for (const { bytes } of this.#byWriter.values()) size += bytes;
    return { size, most: bytesMax.own + this.#byWriter.size * bytesMax.other };
  }

  /** Whether this frame of a writer was seen before. */
  has(from: Author, digest: Digest): boolean {
    return this.#byWriter.get(from)?.known.has(digest) === true;
  }

  /** Notes that a frame was seen, without keeping it. */
  remember(from: Author, digest: Digest): void {
    this.#framesOf(from).known.add(digest);
  }

  #framesOf(from: Author): WriterFrames {
    const cache: WriterFrames = this.#byWriter.get(from) ?? {
      frames: new Map(),
      known: new BoundedSet(knownMax, "oldest"),
      bytes: 0,
    };
    this.#byWriter.set(from, cache);
    return cache;
  }

  /** Caches a frame, and evicts older ones of the same writer if its budget is exceeded. */
  add(digest: Digest, relayed: RelayedFrame): void {
    const { from, frame } = relayed;
    assert(frame.length <= relayedBytesMax, "a relayed frame fits the budget of its writer");
    const cache = this.#framesOf(from);
    if (cache.known.has(digest)) return;
    cache.known.add(digest);
    cache.frames.set(digest, { ...relayed, frame: toOwnBuffer(frame), served: new Map() });
    cache.bytes += chargedBytes(frame);
    for (const [oldest, cached] of cache.frames) {
      if (cache.bytes <= (from === this.#self ? bytesMax.own : bytesMax.other)) return;
      cache.frames.delete(oldest);
      cache.bytes -= chargedBytes(cached.frame);
    }
  }

  /** Returns the frames with this digest that `peer` may still request, and counts them as served. */
  serve(digest: Digest, peer: Author): readonly CachedFrame[] {
    const matches: CachedFrame[] = [];
    for (const { frames } of this.#byWriter.values()) {
      const cached = frames.get(digest);
      const served = cached?.served.get(peer) ?? 0;
      if (cached === undefined || served >= servedMax) continue;
      cached.served.set(peer, served + 1);
      matches.push(cached);
    }
    return matches;
  }
}

/** Returns the frame in a buffer of its own, because a retained view would pin the whole underlying buffer. */
export function toOwnBuffer(frame: Uint8Array): Uint8Array {
  return frame.length === frame.buffer.byteLength ? frame : new Uint8Array(frame);
}

/** What a frame is charged against the budget, in bytes. */
const chargedBytes = (frame: Uint8Array): number => frame.length + limits.frameOverheadBytes;
