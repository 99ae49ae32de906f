import { randomBytes } from "node:crypto";
import { type Digest, Prng } from "../../../core/base/index.ts";
import { Ration } from "../../../core/broadcast/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import { Limiter, runInSlices } from "../../shared/async/index.ts";
import type { ArrivingBlobs } from "./arriving-blobs.ts";
import type { ChangeLists } from "./change-lists.ts";
import { hasBit, type Piece, piecesOf, setBit, shareOf, weightOf } from "./pieces.ts";

/** Updates whose pieces are remembered: those requested last. */
const keptMax = 8;
/**
 * Size limit of the change lists whose content is offered, bytes. Each answer checks all blobs of a list: up to some
 * thirty thousand at this size.
 */
export const offeredListBytesMax = 1024 * 1024;

/** Time that the first receivers get to pass a piece on: `copyMs` milliseconds, and more for larger updates. */
const copyMs = 4000;
const bytesPerMs = 1000;

interface Offered {
  readonly pieces: readonly Piece[];
  readonly ration: Ration;
  /** Whether this host had all pieces once, and rations none since. */
  isLifted: boolean;
}

/** Decides which pieces of an update this host offers to which other hosts. */
export class Offers {
  readonly #blobs: Pick<BlobStore, "size">;
  readonly #lists: Pick<ChangeLists, "read">;
  readonly #arriving: Pick<ArrivingBlobs, "has">;
  readonly #copies: number;
  readonly #liftsWhenWhole: boolean;
  /** Bound: `keptMax` (8) updates; the least recently used is dropped. */
  readonly #offered = new Map<Digest, Promise<Offered | undefined>>();
  readonly #reading = new Limiter(2);

  /**
   * `copies` is the number of hosts to which each piece is offered at first. With `liftsWhenWhole`, this host offers
   * an update to anybody once it has all of it: a host whose neighbours have used up their copies of a piece would wait
   * long for it. `arriving` knows the parts of large blobs.
   */
  constructor(
    blobs: Pick<BlobStore, "size">,
    {
      arriving,
      copies,
      liftsWhenWhole = false,
      lists,
    }: {
      readonly arriving: Pick<ArrivingBlobs, "has">;
      readonly copies: number;
      readonly liftsWhenWhole?: boolean;
      readonly lists: Pick<ChangeLists, "read">;
    },
  ) {
    this.#blobs = blobs;
    this.#arriving = arriving;
    this.#lists = lists;
    this.#copies = copies;
    this.#liftsWhenWhole = liftsWhenWhole;
  }

  /**
   * Returns the pieces of an update that `asker` can fetch from this host now: one bit each, in the order of the change
   * list, the first one lowest. `wanted` has the pieces that it lacks, in the same form. `undefined` if the change list
   * is not stored, longer than {@link offeredListBytesMax} or malformed.
   */
  async of(
    changes: Digest,
    asker: Parameters<Ration["offer"]>[0],
    wanted: Uint8Array,
  ): Promise<Uint8Array | undefined> {
    const offered = await this.#find(changes);
    if (offered === undefined) return undefined;
    const { pieces, ration } = offered;
    const isHere = ({ digest, size, part }: Piece): boolean =>
      this.#arriving.has(digest, part?.start ?? 0, part?.end ?? size);
    offered.isLifted ||= this.#liftsWhenWhole && pieces.every(isHere);
    const isGiven = (piece: number): boolean =>
      hasBit(wanted, piece) && isHere(pieces[piece] as Piece);
    const bits = new Uint8Array(Math.ceil(pieces.length / 8));
    // Without the ration, nothing is remembered of an asker. It takes only its share by itself.
    const given = offered.isLifted
      ? [...pieces.keys()].filter(isGiven)
      : ration.offer(asker, isGiven, performance.now());
    for (const piece of given) if (hasBit(wanted, piece)) setBit(bits, piece);
    return bits;
  }

  #find(changes: Digest): Promise<Offered | undefined> {
    const size = this.#blobs.size(changes) ?? Number.POSITIVE_INFINITY;
    if (size > offeredListBytesMax) return Promise.resolve(undefined);
    const known = this.#offered.get(changes);
    const found = known ?? this.#reading.run(() => this.#read(changes));
    this.#offered.delete(changes);
    this.#offered.set(changes, found);
    found.catch(() => this.#offered.delete(changes));
    for (const oldest of this.#offered.keys())
      if (this.#offered.size > keptMax) this.#offered.delete(oldest);
    return found;
  }

  async #read(changes: Digest): Promise<Offered | undefined> {
    const read = await runInSlices((await this.#lists.read(changes)).read());
    if (!read.ok) return undefined;
    const pieces = piecesOf(read.value);
    const bytes = pieces.reduce((sum, { size }) => sum + size, 0);
    const moreMs = copyMs + bytes / bytesPerMs;
    const random = new Prng(randomBytes(4).readUInt32LE());
    const by = { copies: this.#copies, moreMs, random, bytesAtOnce: shareOf(pieces) };
    return { pieces, ration: new Ration(pieces.map(weightOf), by), isLifted: false };
  }
}
