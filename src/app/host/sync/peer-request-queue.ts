import type { Author } from "../../../core/base/index.ts";
import { recordKey } from "../../../core/consensus/index.ts";
import type { LogRequest } from "../store/index.ts";

/**
 * The number of requests of one peer that may wait while another is served. Further ones are dropped; the peer retries.
 */
const waitingMax = 4;

const keyOf = (request: LogRequest): string =>
  `${request.link.session} ${request.type === "serve-range" ? request.after : request.names.map(recordKey)}`;

/**
 * Serves the requests of each peer one at a time, in order of arrival. A peer repeats its request until it has the
 * response, so repetitions are ignored while that is on its way.
 */
export class PeerRequestQueue {
  readonly #respond: (request: LogRequest) => Promise<number>;
  readonly #elapsedMs: () => number;
  /** The last request that was served, and until when its response may be in transit. Bound: one per peer. */
  readonly #served = new Map<Author, { readonly key: string; readonly untilMs: number }>();
  /** Bound: `waitingMax` (4) requests per peer; further ones are dropped, and the peer repeats them. */
  readonly #waiting = new Map<Author, LogRequest[]>();

  /** `respond` never rejects. It returns how many more milliseconds its response may need to arrive. */
  constructor(
    respond: (request: LogRequest) => Promise<number>,
    elapsedMs: () => number = () => performance.now(),
  ) {
    this.#elapsedMs = elapsedMs;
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
      await this.#serve(next, peer);
    this.#waiting.delete(peer);
  }

  async #serve(request: LogRequest, peer: Author): Promise<void> {
    const key = keyOf(request);
    const last = this.#served.get(peer);
    if (last?.key === key && this.#elapsedMs() < last.untilMs) return;
    const transitMs = await this.#respond(request);
    this.#served.set(peer, { key, untilMs: this.#elapsedMs() + transitMs });
  }
}
