import type { Author } from "../base/index.ts";
import type { Request } from "./request.ts";

/** A writer pushes a further request to a peer while less than this is unconfirmed, bytes. */
const windowBytes = 1.25 * 2 ** 20;
/** A writer confirms a peer's requests after this many bytes, and otherwise with its next status. */
const confirmEveryBytes = 128 * 1024;

/** The minimum bounds the number of unconfirmed requests. */
const costOf = ({ wire }: Request): number => Math.max(4096, wire.length);

interface Link {
  /** Bound: {@link windowBytes}, and one more request. */
  unconfirmed: readonly { readonly number: number; readonly bytes: number }[];
  /** The peer's own requests up to this number have arrived, or never will on this link. */
  received: number;
  bytesSinceStatus: number;
}

/**
 * Flow control for the requests that authors push. Votes wait behind them, and a quorum can order far faster than one slow
 * link carries. A peer that is skipped fetches what it needs.
 */
export class PushWindow {
  /** Bound: one per writer. */
  readonly #links = new Map<Author, Link>();

  #linkTo(peer: Author): Link {
    const link = this.#links.get(peer) ?? { unconfirmed: [], received: 0, bytesSinceStatus: 0 };
    this.#links.set(peer, link);
    return link;
  }

  onLinkChanged(peer: Author): void {
    this.#links.delete(peer);
  }

  /** Returns whether an own request may be pushed to a peer, and counts it if so. */
  take(peer: Author, request: Request): boolean {
    const link = this.#linkTo(peer);
    if (link.unconfirmed.reduce((sum, { bytes }) => sum + bytes, 0) >= windowBytes) return false;
    link.unconfirmed = [...link.unconfirmed, { number: request.number, bytes: costOf(request) }];
    return true;
  }

  /** Takes a peer's status. `offered` is the number of its next request, which it has pushed before, if at all. */
  onStatus(peer: Author, { received, offered }: Record<"received" | "offered", number>): void {
    const link = this.#linkTo(peer);
    link.unconfirmed = link.unconfirmed.filter(({ number }) => number > received);
    link.received = Math.max(link.received, offered);
  }

  /** Takes a request that its author has pushed. Returns whether the author needs a status now. */
  onRequest(request: Request): boolean {
    const link = this.#linkTo(request.author);
    link.received = Math.max(link.received, request.number);
    link.bytesSinceStatus += costOf(request);
    return link.bytesSinceStatus >= confirmEveryBytes;
  }

  /** Returns the `received` of a status for a peer. */
  confirm(peer: Author): number {
    const link = this.#linkTo(peer);
    link.bytesSinceStatus = 0;
    return link.received;
  }
}
