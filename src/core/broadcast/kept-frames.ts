import { type Author, assert, type Digest, limits } from "../base/index.ts";
import { type RelayedFrame, relayedBytesMax } from "./relay-messages.ts";

interface Kept extends RelayedFrame {
  /** Peer → how often it got the frame on request. */
  readonly served: Map<Author, number>;
}

/** Bytes for the frames of this host, and for those of each other writer. */
const most = { own: 32 * relayedBytesMax, other: 4 * relayedBytesMax };
/** How often a peer gets a frame on request: the first answer may be lost with its link. */
const servedMax = 2;

/** Digests of a writer's frames that are remembered longer than the frames: none comes a second time. */
const knownMax = 4096;

interface OfWriter {
  /** By digest, oldest first. */
  readonly frames: Map<Digest, Kept>;
  readonly known: Set<Digest>;
  bytes: number;
}

/** The latest frames that were passed on here, for writers that did not get them. */
export class KeptFrames {
  readonly #self: Author;
  /**
   * Writer → its frames. Bound: one per writer, each with 2 MiB of frames, 17 MiB for this one, and `knownMax` (4096)
   * digests; the oldest are dropped.
   */
  readonly #of = new Map<Author, OfWriter>();

  constructor(self: Author) {
    this.#self = self;
  }

  get bounds(): { readonly size: number; readonly most: number } {
    let size = 0;
    for (const { bytes } of this.#of.values()) size += bytes;
    return { size, most: most.own + this.#of.size * most.other };
  }

  /** Whether a frame of a writer was here before. */
  has(from: Author, digest: Digest): boolean {
    return this.#of.get(from)?.known.has(digest) === true;
  }

  /** Keeps a frame. Older ones of the same writer make room. */
  keep(digest: Digest, relayed: RelayedFrame): void {
    const { from, frame } = relayed;
    assert(frame.length <= relayedBytesMax, "a relayed frame fits the share of its writer");
    const of: OfWriter = this.#of.get(from) ?? { frames: new Map(), known: new Set(), bytes: 0 };
    this.#of.set(from, of);
    if (of.known.has(digest)) return;
    of.known.add(digest);
    for (const oldest of of.known) if (of.known.size > knownMax) of.known.delete(oldest);
    of.frames.set(digest, { ...relayed, frame: alone(frame), served: new Map() });
    of.bytes += costOf(frame);
    for (const [oldest, kept] of of.frames) {
      if (of.bytes <= (from === this.#self ? most.own : most.other)) return;
      of.frames.delete(oldest);
      of.bytes -= costOf(kept.frame);
    }
  }

  /** Returns the frames with this digest that `peer` did not get often enough, and counts that it gets them now. */
  serve(digest: Digest, peer: Author): readonly Kept[] {
    const found: Kept[] = [];
    for (const { frames } of this.#of.values()) {
      const kept = frames.get(digest);
      const served = kept?.served.get(peer) ?? 0;
      if (kept === undefined || served >= servedMax) continue;
      kept.served.set(peer, served + 1);
      found.push(kept);
    }
    return found;
  }
}

/** A frame in memory of its own: whoever keeps a part of a larger buffer keeps all of that. */
export function alone(frame: Uint8Array): Uint8Array {
  return frame.length === frame.buffer.byteLength ? frame : new Uint8Array(frame);
}

/** What a frame takes up, bytes. */
const costOf = (frame: Uint8Array): number => frame.length + limits.frameOverheadBytes;
