import { limits } from "../../../../core/base/index.ts";
import { minBytesPerMs } from "../../../shared/http/index.ts";

/** Requests of one download that may be in flight at once. */
const requestsMax = 8;
/**
 * A request should take this long, milliseconds. Each one costs a round trip, and begins with a burst that may overflow
 * a queue on the path, after which TCP is slower for seconds.
 */
const requestMs = 8000;
/** Chunks of one request while some server is not measured yet. */
const unsettledChunksMax = 4;
/** A server that needs more than `chunkMs` milliseconds for a chunk is left out if another is `factor` times as fast. */
const leftOut = { chunkMs: 2000, factor: 4 };

/** A server, and the number of chunks to request from it. */
interface Share {
  readonly server: string;
  readonly chunks: number;
}

/**
 * Divides one download among servers. Each has one request in flight, whose size follows its measured speed: further
 * connections would each start slowly, and cause losses. A sole server has two, which cover each other's round trips.
 */
export class SourceShares {
  /** Server → its requests in flight, and its latest rate in bytes per millisecond. Bound: the configured servers. */
  readonly #sources = new Map<string, { active: number; rate?: number }>();
  /** It starts at one: on a slow link, concurrent requests would push each other below the minimum rate. */
  #window = 1;
  #active = 0;

  /** Returns the next request while `remaining` chunks have not arrived; `undefined` if none may start now. */
  next(servers: readonly string[], remaining: number): Share | undefined {
    if (this.#active >= this.#window) return undefined;
    const all = servers.map((server) => ({ server, active: 0, ...this.#sources.get(server) }));
    const bestRate = Math.max(...all.map(({ rate = 0 }) => rate));
    const rateMin = Math.min(bestRate / leftOut.factor, limits.blobChunkBytes / leftOut.chunkMs);
    const useful = all.filter(({ rate = rateMin }) => rate >= rateMin);
    const source = useful.find(({ active }) => active < (useful.length > 1 ? 1 : 2));
    if (source === undefined) return undefined;
    const { server, rate } = source;
    if (rate === undefined) return { server, chunks: this.#window > 1 ? 2 : 1 };
    // Near the end, the requests shrink, so that all servers finish together.
    const totalRate = useful.reduce((sum, other) => sum + (other.rate ?? rate), 0);
    const chunks = Math.min(
      (rate * requestMs) / limits.blobChunkBytes,
      (remaining * rate) / totalRate,
    );
    // Its rate will fall once the others share the link, and a long request would then be dropped as too slow.
    const isSettled = useful.every((other) => other.rate !== undefined);
    return { server, chunks: Math.ceil(isSettled ? chunks : Math.min(chunks, unsettledChunksMax)) };
  }

  /** Records the start of a request. Returns a function that records its end, with its bytes and milliseconds. */
  begin(server: string): (bytes: number, ms: number) => void {
    const source = this.#sources.get(server) ?? { active: 0 };
    this.#sources.set(server, source);
    source.active++;
    this.#active++;
    return (bytes, ms) => {
      const rate = bytes / Math.max(1, ms);
      source.rate = rate;
      source.active--;
      this.#active--;
      if (rate > 4 * minBytesPerMs) this.#window = Math.min(requestsMax, 4 * this.#window);
      else if (rate < 2 * minBytesPerMs) this.#window = Math.ceil(this.#window / 2);
    };
  }
}
