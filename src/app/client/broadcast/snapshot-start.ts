import { CodedError, defined, ok, type Result } from "../../../core/base/index.ts";
import { epochOf, type SnapshotRef } from "../../../core/committee/index.ts";
import { sha256 } from "../../../core/crypto/index.ts";
import { readPiece, readSnapshotList, type SnapshotEntry } from "../../../core/mirror/index.ts";
import { verifyOffer } from "../../../core/proof/index.ts";
import {
  BroadcastSubscriber,
  isSubscriberEntry,
  keySpaceInfo,
} from "../../../core/replica/index.ts";
import { call, snapshotOfferEndpoint, snapshotPieceEndpoint } from "../../shared/api/index.ts";
import { longResponse, type Progress } from "../../shared/http/index.ts";
import {
  type EpochTrust,
  invalidResponse,
  requestQuorum,
  type ServerPool,
} from "../verify/index.ts";

const offerTimeoutMs = 5000;

type Offer = SnapshotRef & { readonly epoch: number };

/**
 * Returns a subscriber at the start of the newest epoch whose snapshot a quorum certified; `undefined` if no server
 * proves one. Fetches only the pieces of the snapshot that concern messages and the committee.
 */
export async function subscriberAtSnapshot(
  pool: ServerPool,
  trust: EpochTrust,
  signal: AbortSignal,
): Promise<BroadcastSubscriber | undefined> {
  const offer = await fetchNewestOffer(pool, trust, signal);
  if (offer === undefined) return undefined;
  const fetch = (ref: SnapshotRef): Promise<Uint8Array> => fetchPiece(pool, ref, signal);
  const list = expectReadable(readSnapshotList(await fetch(offer)));
  const network = defined(epochOf(trust.network, offer.epoch), "a verified offer names an epoch");
  const isNeeded = (entry: SnapshotEntry): boolean => isSubscriberEntry(entry, network.group);
  const needed = await new SnapshotScanner(list.pieces, fetch, isNeeded).read();
  const isSlice = ([key]: SnapshotEntry): boolean => keySpaceInfo(key).space === "";
  const state = Buffer.concat(needed.filter(isSlice).map(([, slice]) => slice));
  const entries = needed.filter((entry) => !isSlice(entry));
  return expectReadable(BroadcastSubscriber.atEpoch(network, trust.verifier, { state, entries }));
}

/** A quorum certified these bytes, so a parse error means that this release cannot read them. */
function expectReadable<T>(result: Result<T>): T {
  if (result.ok) return result.value;
  const { code, detail } = result.error;
  if (code === "UPGRADE_REQUIRED") throw new CodedError(code, detail);
  throw new CodedError(
    "STORAGE_SNAPSHOT_BROKEN",
    `the certified state of the network cannot be read: ${detail}`,
  );
}

async function fetchNewestOffer(
  pool: ServerPool,
  trust: EpochTrust,
  signal: AbortSignal,
): Promise<Offer | undefined> {
  const fetchOffers = async (
    server: string,
    requestSignal: AbortSignal,
  ): Promise<readonly Offer[]> => {
    const options = { timeoutMs: offerTimeoutMs, signal: requestSignal };
    const wire = await call(server, snapshotOfferEndpoint, {}, options);
    const offer = verifyOffer(trust, wire);
    return offer.ok ? [offer.value] : [];
  };
  const offers = (await requestQuorum(pool.order, fetchOffers, { signal })).flat();
  return offers.sort((a, b) => b.epoch - a.epoch)[0];
}

function fetchPiece(
  pool: ServerPool,
  { digest, bytes }: SnapshotRef,
  signal: AbortSignal,
): Promise<Uint8Array> {
  const fetch = async (
    server: string,
    requestSignal: AbortSignal,
    progress: Progress,
  ): Promise<Result<Uint8Array>> => {
    progress.expect(bytes);
    const options = { ...longResponse, ...pool.limits, signal: requestSignal, progress };
    const response = await call(server, snapshotPieceEndpoint, { digest, bytes }, options);
    return sha256(response) === digest
      ? ok(response)
      : invalidResponse("a piece of the state does not match its digest");
  };
  return pool.first("a piece of the certified state", fetch, { signal });
}

/**
 * Finds the needed entries of a snapshot by bisection. The pieces are sorted by key, so those between two entries of
 * the same unneeded key space are never fetched. Nearly all of these hold directories.
 */
class SnapshotScanner {
  readonly #pieces: readonly SnapshotRef[];
  readonly #fetch: (ref: SnapshotRef) => Promise<Uint8Array>;
  readonly #isNeeded: (entry: SnapshotEntry) => boolean;
  /** Piece index and its needed entries. Bound: the entries that a broadcast reader needs; lives for one call. */
  readonly #entriesByPiece: (readonly [number, readonly SnapshotEntry[]])[] = [];

  constructor(
    pieces: readonly SnapshotRef[],
    fetch: (ref: SnapshotRef) => Promise<Uint8Array>,
    isNeeded: (entry: SnapshotEntry) => boolean,
  ) {
    this.#pieces = pieces;
    this.#fetch = fetch;
    this.#isNeeded = isNeeded;
  }

  /** Returns the entries in the order of the snapshot. */
  async read(): Promise<readonly SnapshotEntry[]> {
    const end = this.#pieces.length - 1;
    const first = await this.#load(0);
    if (end > 0) await this.#bisect({ at: 0, key: first.last }, await this.#loadUpperBound(end));
    return this.#entriesByPiece.sort(([a], [b]) => a - b).flatMap(([, entries]) => entries);
  }

  async #loadUpperBound(at: number): Promise<{ readonly at: number; readonly key: string }> {
    return { at, key: (await this.#load(at)).first };
  }

  /** Reads the pieces strictly between two others, given the last key before and the first key after them. */
  async #bisect(
    from: { readonly at: number; readonly key: string },
    to: { readonly at: number; readonly key: string },
  ): Promise<void> {
    const { space, isNeeded } = keySpaceInfo(from.key);
    const after = keySpaceInfo(to.key);
    if (to.at - from.at < 2 || (space === after.space && !isNeeded)) return;
    const at = Math.floor((from.at + to.at) / 2);
    const { first, last } = await this.#load(at);
    await this.#bisect(from, { at, key: first });
    await this.#bisect({ at, key: last }, to);
  }

  async #load(at: number): Promise<{ readonly first: string; readonly last: string }> {
    const ref = defined(this.#pieces[at], "a snapshot has pieces");
    const entries = expectReadable(readPiece(await this.#fetch(ref)));
    this.#entriesByPiece.push([at, entries.filter(this.#isNeeded)]);
    return { first: entries[0]?.[0] ?? "", last: entries.at(-1)?.[0] ?? "" };
  }
}
