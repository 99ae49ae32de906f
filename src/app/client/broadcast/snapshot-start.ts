import { CodedError, defined, limits, ok, type Result } from "../../../core/base/index.ts";
import { epochOf, type SnapshotRef } from "../../../core/committee/index.ts";
import { sha256 } from "../../../core/crypto/index.ts";
import { readPiece, readSnapshotList, type SnapshotEntry } from "../../../core/mirror/index.ts";
import { verifyOffer } from "../../../core/proof/index.ts";
import { isHeard, Listener, spaceOf } from "../../../core/replica/index.ts";
import { askBytes } from "../../shared/http/index.ts";
import { type EpochTrust, mostOf, type ServerPool, wrong } from "../trees/index.ts";

const offerTimeoutMs = 5000;

type Offer = SnapshotRef & { readonly epoch: number };

/**
 * Returns a listener at the beginning of the newest epoch whose state a quorum certified; `undefined` if no server
 * proves that there is one. It fetches only the parts of that state that concern messages and the committee.
 */
export async function listenerAtSnapshot(
  pool: ServerPool,
  trust: EpochTrust,
  signal: AbortSignal,
): Promise<Listener | undefined> {
  const offer = await newestOffer(pool, trust, signal);
  if (offer === undefined) return undefined;
  const fetch = (ref: SnapshotRef): Promise<Uint8Array> => fetchPiece(pool, ref, signal);
  const list = readable(readSnapshotList(await fetch(offer)));
  const network = defined(epochOf(trust.network, offer.epoch), "a verified offer names an epoch");
  const isNeeded = (entry: SnapshotEntry): boolean => isHeard(entry, network.group);
  const found = await new HeardPieces(list.pieces, fetch, isNeeded).read();
  const isSlice = ([key]: SnapshotEntry): boolean => spaceOf(key).space === "";
  const state = Buffer.concat(found.filter(isSlice).map(([, slice]) => slice));
  const entries = found.filter((entry) => !isSlice(entry));
  return readable(Listener.atEpoch(network, trust.verifier, { state, entries }));
}

/** A quorum vouches for these bytes, so a fault means that this release cannot read them. */
function readable<T>(result: Result<T>): T {
  if (result.ok) return result.value;
  const { code, detail } = result.error;
  if (code === "UPGRADE_REQUIRED") throw new CodedError(code, detail);
  throw new CodedError(
    "STORAGE_SNAPSHOT_BROKEN",
    `the certified state of the network cannot be read: ${detail}`,
  );
}

async function newestOffer(
  pool: ServerPool,
  trust: EpochTrust,
  signal: AbortSignal,
): Promise<Offer | undefined> {
  const offersOf = async (server: string, over: AbortSignal): Promise<readonly Offer[]> => {
    const options = { timeoutMs: offerTimeoutMs, signal: over };
    const wire = await askBytes(`${server}/.smalti/state`, 2 * limits.noteBytesMax, options);
    const offer = verifyOffer(trust, wire);
    return offer.ok ? [offer.value] : [];
  };
  const offers = (await mostOf(pool.order, offersOf, signal)).flat();
  return offers.sort((a, b) => b.epoch - a.epoch)[0];
}

function fetchPiece(
  pool: ServerPool,
  { digest, bytes }: SnapshotRef,
  signal: AbortSignal,
): Promise<Uint8Array> {
  return pool.first("a piece of the certified state", async (server, over) => {
    signal.throwIfAborted();
    const url = `${server}/.smalti/state/${digest}?bytes=${bytes}`;
    const answer = await askBytes(url, bytes, { timeoutMs: pool.timeoutMs, signal: over });
    return sha256(answer) === digest ? ok(answer) : wrong("a piece of the state has other bytes");
  });
}

/**
 * Finds the needed entries of a snapshot. Its pieces are in the order of their keys, so pieces between two with entries
 * of one unneeded kind are never fetched: nearly all of them hold directories.
 */
class HeardPieces {
  readonly #pieces: readonly SnapshotRef[];
  readonly #fetch: (ref: SnapshotRef) => Promise<Uint8Array>;
  readonly #isNeeded: (entry: SnapshotEntry) => boolean;
  /** Bound: one call: the entries that a reader of the broadcast needs; it continues with them. */
  readonly #found: (readonly [number, readonly SnapshotEntry[]])[] = [];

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
    if (end > 0) await this.#between({ at: 0, key: first.last }, await this.#end(end));
    return this.#found.sort(([a], [b]) => a - b).flatMap(([, entries]) => entries);
  }

  async #end(at: number): Promise<{ readonly at: number; readonly key: string }> {
    return { at, key: (await this.#load(at)).first };
  }

  /** Reads the pieces between two, given the last key before and the first key after them. */
  async #between(
    from: { readonly at: number; readonly key: string },
    to: { readonly at: number; readonly key: string },
  ): Promise<void> {
    const [{ space, isHeard: isNeeded }, after] = [spaceOf(from.key), spaceOf(to.key)];
    if (to.at - from.at < 2 || (space === after.space && !isNeeded)) return;
    const at = Math.floor((from.at + to.at) / 2);
    const { first, last } = await this.#load(at);
    await this.#between(from, { at, key: first });
    await this.#between({ at, key: last }, to);
  }

  async #load(at: number): Promise<{ readonly first: string; readonly last: string }> {
    const ref = defined(this.#pieces[at], "a snapshot has pieces");
    const entries = readable(readPiece(await this.#fetch(ref)));
    this.#found.push([at, entries.filter(this.#isNeeded)]);
    return { first: entries[0]?.[0] ?? "", last: entries.at(-1)?.[0] ?? "" };
  }
}
