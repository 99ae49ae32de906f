import { minBytesPerMs } from "../../../shared/http/index.ts";

/** Requests of one download that may be in flight at once. */
const requestsMax = 8;

/** Divides the requests of one download among servers in proportion to their measured speed. */
export class SourceShares {
  /** Server → its requests in flight, and its latest rate in bytes per millisecond. Bound: the configured servers. */
  readonly #sources = new Map<string, { active: number; rate?: number }>();
  /** It starts at one: on a slow link, concurrent requests would push each other below the minimum rate. */
  #window = 1;
  #active = 0;

  /** Whether another request may start. */
  get hasRoom(): boolean {
    return this.#active < this.#window;
  }

  /** Returns the server that should complete a further request first. One that is not measured yet gets a trial. */
  choose(servers: readonly string[]): string | undefined {
    const rates = [...this.#sources.values()].map(({ rate }) => rate ?? 0);
    const bestRate = Math.max(1, ...rates);
    const cost = (server: string): number => {
      const { active = 0, rate } = this.#sources.get(server) ?? {};
      if (rate !== undefined) return (active + 1) / rate;
      return (2 * active) / bestRate;
    };
    return [...servers].sort((a, b) => cost(a) - cost(b))[0];
  }

  /** Records the start of a request. Returns a function that records its end, with its bytes and milliseconds. */
  begin(server: string): (bytes: number, ms: number) => void {
    const source = this.#sources.get(server) ?? { active: 0 };
    this.#sources.set(server, source);
    source.active++;
    this.#active++;
    return (bytes, ms) => {
      const rate = bytes / Math.max(1, ms);
      source.rate = rate * source.active;
      source.active--;
      this.#active--;
      if (rate > 4 * minBytesPerMs) this.#window = Math.min(requestsMax, 4 * this.#window);
      else if (rate < 2 * minBytesPerMs) this.#window = Math.ceil(this.#window / 2);
    };
  }
}
