import { Counter, type Registry } from "prom-client";

/** Most trees that get a label of their own. */
const treesMax = 256;

/** The responses for one label. Plain numbers, since the library's labelled counters would slow the fast path. */
class Tally {
  bytes = 0;
  /** Bound: the status codes that the server sends. */
  readonly requests = new Map<number, number>();

  add(status: number, bytes: number): void {
    this.requests.set(status, (this.requests.get(status) ?? 0) + 1);
    this.bytes += bytes;
  }
}

/** Counts HTTP requests and bytes by tree. Only existing trees get a label, so clients cannot create series. */
export class TreeTraffic {
  readonly #other = new Tally();
  /** Bound: `treesMax` (256) trees, and two labels that are no tree's name; never removed. */
  readonly #tallies = new Map([
    [".smalti", new Tally()],
    [".other", this.#other],
  ]);

  constructor(registers: Registry[]) {
    const tallies = this.#tallies;
    new Counter({
      name: "smalti_http_requests_total",
      help: "Responses on the public port, by tree and status",
      labelNames: ["tree", "code"],
      registers,
      collect(): void {
        this.reset();
        for (const [tree, { requests }] of tallies)
          for (const [code, count] of requests) this.inc({ tree, code }, count);
      },
    });
    new Counter({
      name: "smalti_http_response_bytes_total",
      help: "Bytes of response bodies on the public port, by tree",
      labelNames: ["tree"],
      registers,
      collect(): void {
        this.reset();
        for (const [tree, { bytes }] of tallies) this.inc({ tree }, bytes);
      },
    });
  }

  get totals(): { readonly responses: number; readonly bytes: number } {
    const totals = { responses: 0, bytes: 0 };
    for (const { requests, bytes } of this.#tallies.values()) {
      totals.bytes += bytes;
      for (const count of requests.values()) totals.responses += count;
    }
    return totals;
  }

  /** Returns the counters for the first name in a request's path. */
  tallyFor(name: string, isTree: (name: string) => boolean): Pick<Tally, "add"> {
    const known = this.#tallies.get(name);
    if (known !== undefined) return known;
    if (this.#tallies.size >= treesMax + 2 || !isTree(name)) return this.#other;
    const tally = new Tally();
    this.#tallies.set(name, tally);
    return tally;
  }
}
