import type { Author } from "../../../core/base/index.ts";
import type { LogRequest } from "../store/index.ts";

/**
 * The number of requests of one peer that may wait while another is served. Further ones are dropped; the peer retries.
 */
const waitingMax = 4;

/** Serves the requests of each peer one at a time, in order of arrival. */
export class PeerRequestQueue {
  readonly #respond: (request: LogRequest) => Promise<void>;
  /** Bound: `waitingMax` (4) requests per peer; further ones are dropped, and the peer repeats them. */
  readonly #waiting = new Map<Author, LogRequest[]>();

  /** `respond` never rejects. */
  constructor(respond: (request: LogRequest) => Promise<void>) {
    this.#respond = respond;
  }

  /** Queues a request. Returns false if the peer has too many pending. */
  enqueue(request: LogRequest): boolean {
    const { peer } = request.link;
    const waiting = this.#waiting.get(peer);
    if (waiting === undefined) {
      void this.#drain(request, peer);
      return true;
    }
    if (waiting.length >= waitingMax) return false;
    waiting.push(request);
    return true;
  }

  async #drain(first: LogRequest, peer: Author): Promise<void> {
    const waiting: LogRequest[] = [];
    this.#waiting.set(peer, waiting);
    for (let next: LogRequest | undefined = first; next !== undefined; next = waiting.shift())
      await this.#respond(next);
    this.#waiting.delete(peer);
  }
}
