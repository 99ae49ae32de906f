import type { Author, Digest } from "../base/index.ts";
import type { RequestName } from "./request.ts";

/** Reports that are kept for each peer and author. */
const reportsKept = 4;

/** Which peers say that they have which requests. A report delays a request or selects a source, and proves nothing. */
export class Availability {
  /** Author → peer → its newest reports. Bound: {@link reportsKept} for each pair of writers. */
  readonly #reports = new Map<Author, Map<Author, readonly RequestName[]>>();

  /** Notes that a peer has a request. It replaces that peer's report of the same number. */
  add(peer: Author, { author, number, digest }: RequestName): void {
    const byPeer = this.#reports.get(author) ?? new Map<Author, readonly RequestName[]>();
    const others = byPeer.get(peer)?.filter((name) => name.number !== number) ?? [];
    byPeer.set(peer, [...others, { author, number, digest }].slice(-reportsKept));
    this.#reports.set(author, byPeer);
  }

  /** Forgets the reports of a peer whose link has changed. */
  clear(peer: Author): void {
    for (const byPeer of this.#reports.values()) byPeer.delete(peer);
  }

  /** The digest of the request with this author and number that a peer has. */
  reportOf(peer: Author, { author, number }: Omit<RequestName, "digest">): Digest | undefined {
    const names = this.#reports.get(author)?.get(peer);
    return names?.find((name) => name.number === number)?.digest;
  }

  /** The peers that have exactly this request. */
  holdersOf(name: RequestName): readonly Author[] {
    const peers = [...(this.#reports.get(name.author)?.keys() ?? [])];
    return peers.filter((peer) => this.reportOf(peer, name) === name.digest);
  }
}
