import { randomBytes } from "node:crypto";
import { BoundedMap, type Digest, Prng } from "../../../core/base/index.ts";
import { SuperSeeder } from "../../../core/broadcast/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import { Limiter, runInSlices } from "../../shared/async/index.ts";
import type { ChangeLists } from "./change-lists.ts";
import type { ChunkedDownloads } from "./chunked-downloads.ts";
import { hasBit, piecesOf, setBit, shareOf, weightOf } from "./pieces.ts";
import { StoredPieces } from "./stored-pieces.ts";

/** The number of updates whose pieces are cached. */
const cachedUpdatesMax = 8;
/**
 * Size limit of the change lists whose content is offered, bytes. Each response checks all blobs of a list: up to about
 * thirty thousand at this size.
 */
export const offeredListBytesMax = 1024 * 1024;

/** Time that the first receivers get to pass a piece on: `forwardMs` milliseconds, and more for larger updates. */
const forwardMs = 4000;
const bytesPerMs = 1000;

interface OfferState {
  readonly stored: StoredPieces;
  readonly ration: SuperSeeder;
  /** Set once this host has had all pieces. From then on it does not ration them. */
  isUnlimited: boolean;
}

/** Decides which pieces of an update this host offers to which other hosts. */
export class Offers {
  readonly #blobs: Pick<BlobStore, "size">;
  readonly #lists: Pick<ChangeLists, "read">;
  readonly #chunked: Pick<ChunkedDownloads, "has">;
  readonly #copies: number;
  readonly #unlimitedWhenComplete: boolean;
  readonly #states = new BoundedMap<Digest, Promise<OfferState | undefined>>(
    cachedUpdatesMax,
    "least-recent",
  );
  readonly #reading = new Limiter(2);

  /**
   * `copies` is the number of hosts to which each piece is offered at first (super-seeding). With
   * `unlimitedWhenComplete`, this host offers an update to every host once it has all of it: otherwise a host whose
   * neighbours have used up their copies of a piece would wait a long time. `chunked` knows the parts of large blobs.
   */
  constructor(
    blobs: Pick<BlobStore, "size">,
    {
      chunked,
      copies,
      unlimitedWhenComplete = false,
      lists,
    }: {
      readonly chunked: Pick<ChunkedDownloads, "has">;
      readonly copies: number;
      readonly unlimitedWhenComplete?: boolean;
      readonly lists: Pick<ChangeLists, "read">;
    },
  ) {
    this.#blobs = blobs;
    this.#chunked = chunked;
    this.#lists = lists;
    this.#copies = copies;
    this.#unlimitedWhenComplete = unlimitedWhenComplete;
  }

  /**
   * Returns a bitmap of the pieces of an update that `requester` can fetch from this host now, in the order of the
   * change list, lowest bit first. `wanted` is the bitmap of the pieces that it lacks. Returns `undefined` if the
   * change list is not stored, is longer than {@link offeredListBytesMax} or is malformed.
   */
  async offer(
    changes: Digest,
    requester: Parameters<SuperSeeder["offer"]>[0],
    wanted: Uint8Array,
  ): Promise<Uint8Array | undefined> {
    const state = await this.#find(changes);
    if (state === undefined) return undefined;
    const { ration } = state;
    const isStored = await state.stored.scan();
    state.isUnlimited ||= this.#unlimitedWhenComplete && !isStored.includes(false);
    const canOffer = (piece: number): boolean => hasBit(wanted, piece) && isStored[piece] === true;
    const bits = new Uint8Array(Math.ceil(isStored.length / 8));
    // Without rationing, nothing is remembered about a requester. It limits itself to its share.
    const offered = state.isUnlimited
      ? [...isStored.keys()].filter(canOffer)
      : ration.offer(requester, canOffer, performance.now());
    for (const piece of offered) if (hasBit(wanted, piece)) setBit(bits, piece);
    return bits;
  }

  #find(changes: Digest): Promise<OfferState | undefined> {
    const size = this.#blobs.size(changes) ?? Number.POSITIVE_INFINITY;
    if (size > offeredListBytesMax) return Promise.resolve(undefined);
    const cached = this.#states.get(changes);
    const state = cached ?? this.#reading.run(() => this.#read(changes));
    this.#states.set(changes, state);
    state.catch(() => this.#states.delete(changes));
    return state;
  }

  async #read(changes: Digest): Promise<OfferState | undefined> {
    const decoded = await runInSlices((await this.#lists.read(changes)).read());
    if (!decoded.ok) return undefined;
    const pieces = piecesOf(decoded.value);
    const bytes = pieces.reduce((sum, { size }) => sum + size, 0);
    const moreMs = forwardMs + bytes / bytesPerMs;
    const random = new Prng(randomBytes(4).readUInt32LE());
    const options = { copies: this.#copies, moreMs, random, bytesAtOnce: shareOf(pieces) };
    return {
      stored: new StoredPieces(pieces, this.#chunked),
      ration: new SuperSeeder(pieces.map(weightOf), options),
      isUnlimited: false,
    };
  }
}
