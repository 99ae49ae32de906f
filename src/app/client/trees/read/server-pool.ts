import { CodedError, type Result } from "../../../../core/base/index.ts";
import {
  Avoided,
  askMany,
  InOrder,
  isTooSlow,
  leastBytesPerMs,
  type Pace,
  ServerError,
  slowLine,
  stallMs,
} from "../../../shared/http/index.ts";
import { ForkError, StaleError } from "../trust/high-water.ts";

/** An answer of a server that does not verify. */
export interface Lie {
  readonly server: string;
  readonly code: string;
  readonly detail: string;
  /** The requested path, if the request was for a file by its path. */
  readonly url?: string | undefined;
}

/** Number of lies to remember; the oldest are dropped. */
const liesKept = 256;

/** No server gave an answer that verifies. `lies` names the servers that lied. */
export class NoHonestServerError extends Error {
  override readonly name = "NoHonestServerError";
  readonly code: string;
  readonly lies: readonly Lie[];
  constructor(what: string, lies: readonly Lie[], reasons: readonly string[]) {
    const told = [...lies.map((lie) => `${lie.server}: refused, ${lie.detail}`), ...reasons];
    super(`no server could provide ${what}\n  ${told.join("\n  ")}`);
    this.code = lies.length > 0 ? "VERIFICATION_FAILED" : "NO_SERVER";
    this.lies = lies;
  }
}

/** Milliseconds for which a server that failed or was late is ranked behind the others. */
const failedMs = 30_000;
/**
 * Slowest transfers for which a server is not given up, bytes per millisecond. The next one counts only once every server
 * was slower, or failed: then the line is slow, and waiting is better than nothing.
 */
const paces = [leastBytesPerMs, 16, 4, 1] as const;
/** A server that lags so far is left for another one, which may be faster. */
const firstTry: Pace = { bytesPerMs: leastBytesPerMs, lagMs: 1000 };
/** Milliseconds after which the first pace is tried again. A server that was too slow is ranked last for as long. */
const patientMs = 600_000;

const aWhile = (ms: number): ConstructorParameters<typeof Avoided>[0] => ({
  firstMs: ms,
  longestMs: ms,
});

export interface PoolOptions {
  /** Bound: the configured servers; constant. */
  readonly servers: readonly string[];
  readonly onLie?: (lie: Lie) => void;
  /** Milliseconds without a byte after which a request is given up. */
  readonly timeoutMs?: number;
  /** @deprecated Use `timeoutMs`. */
  readonly patienceMs?: number;
}

/** Untrusted servers, ranked by their behaviour so far. */
export class ServerPool {
  /** Bound: the configured servers; constant. */
  readonly servers: readonly string[];
  readonly timeoutMs: number;
  /** Bound: the newest `liesKept` (256). */
  readonly lies: Lie[] = [];
  readonly #onLie: (lie: Lie) => void;
  /** Bound: the configured servers, and the liars remembered in the file. */
  readonly #liars = new Set<string>();
  readonly #failed = new Avoided(aWhile(failedMs));
  readonly #tooSlow = new Avoided(aWhile(patientMs));
  /** Servers that were left at their first try. */
  readonly #lagged = new Avoided(aWhile(slowLine.ms));
  /** Servers that were late with a small answer, or lacked content. */
  readonly #late = new Avoided(aWhile(failedMs));
  /** Index in {@link paces}, and the time until which it counts. */
  #patience = { step: 0, untilMs: 0 };

  constructor({ servers, onLie, timeoutMs, patienceMs }: PoolOptions) {
    this.servers = servers.map((server) => server.replace(/\/+$/, ""));
    this.timeoutMs = timeoutMs ?? patienceMs ?? stallMs;
    this.#onLie = onLie ?? (() => undefined);
  }

  // biome-ignore lint/complexity/useMaxParams: a lie has these four facts
  lie(server: string, code: string, detail: string, url?: string): Lie {
    const lie = { server, code, detail, url };
    this.#liars.add(server);
    this.lies.push(lie);
    if (this.lies.length > liesKept) this.lies.shift();
    this.#onLie(lie);
    return lie;
  }

  /**
   * The servers in the order in which they are asked: late ones after the others, then those that failed, then liars.
   */
  get order(): readonly string[] {
    const rank = (server: string): number => {
      if (this.#liars.has(server)) return 3;
      return this.isAvoided(server) ? 2 : this.#late.has(server) ? 1 : 0;
    };
    return [...this.servers].sort((a, b) => rank(a) - rank(b));
  }

  /**
   * Ranks a server behind the others for a while, because it was silent while they answered, or lacks what they may have.
   * That is no fault.
   */
  rememberLate(server: string): void {
    this.#late.failed(server);
  }

  /** Ranks these servers last, because they lied to an earlier client. */
  distrust(servers: Iterable<string>): void {
    for (const server of servers) this.#liars.add(server);
  }

  get #step(): number {
    return performance.now() < this.#patience.untilMs ? this.#patience.step : 0;
  }

  /** Slowest transfer for which a server is not given up, bytes per millisecond. */
  get pace(): number {
    return paces[this.#step] ?? leastBytesPerMs;
  }

  /** The pace at which a server is left for another one, if that is worth a try. Each is left so only once. */
  firstTryOf(server: string): Pace | undefined {
    const isWorthIt =
      this.servers.length > 1 && this.#step === 0 && this.#lagged.count < slowLine.sources;
    return isWorthIt && !this.#lagged.has(server) ? firstTry : undefined;
  }

  /** @deprecated Use `timeoutMs`. */
  get patienceMs(): number {
    return this.timeoutMs;
  }

  /** Milliseconds that a server may take for an answer of this length. */
  msFor(bytes: number): number {
    return this.timeoutMs + Math.ceil(bytes / this.pace);
  }

  /** Whether the server lied, or failed recently. */
  isAvoided(server: string): boolean {
    return this.#liars.has(server) || this.#failed.has(server) || this.#tooSlow.has(server);
  }

  /** Ranks a server that failed behind the others for a while. Returns a description of the failure. */
  rememberFailure(server: string, error: unknown): string {
    // A 4xx status is a valid answer: the server does not have the content.
    if (error instanceof ServerError && error.status >= 400 && error.status < 500)
      this.rememberLate(server);
    else if (!isTooSlow(error)) this.#failed.failed(server);
    else if (this.firstTryOf(server) === undefined) this.#tooSlow.failed(server);
    // It may have stalled only once.
    else for (const those of [this.#lagged, this.#failed]) those.failed(server);
    return error instanceof ServerError ? error.message : `${server}: ${reasonOf(error)}`;
  }

  /**
   * Asks servers one after another until an answer verifies. `url` is the requested path, if the request is for a file
   * by its path. With `hedgeMs`, meant for small answers, the next server is asked as well after this many milliseconds
   * of silence. A string is the `url` alone. If all failed to send a longer answer, and some only because they were slow,
   * it asks again with more patience. Throws {@link NoHonestServerError}.
   */
  async first<T>(
    what: string,
    attempt: Attempt<T>,
    how: string | { readonly url?: string | undefined; readonly hedgeMs?: number } = {},
  ): Promise<T> {
    const { url, hedgeMs } = typeof how === "string" ? { url: how } : how;
    for (;;) {
      const step = this.#step;
      let isSlow = false;
      const onSlow = (): void => {
        isSlow = true;
      };
      try {
        return await this.#once(what, attempt, { url, hedgeMs, onSlow });
      } catch (error) {
        // The time for a small answer does not depend on the pace.
        const isSmall = hedgeMs !== undefined;
        if (!isSlow || isSmall || step === paces.length - 1) throw error;
        this.#patience = { step: step + 1, untilMs: performance.now() + patientMs };
      }
    }
  }

  async #once<T>(
    what: string,
    attempt: Attempt<T>,
    of: {
      readonly url: string | undefined;
      readonly hedgeMs: number | undefined;
      /** Called when a server is given up because it is slow. */
      readonly onSlow: () => void;
    },
  ): Promise<T> {
    const [lies, reasons]: [Lie[], string[]] = [[], []];
    const { answers } = await askMany<string, T>({
      choice: new InOrder(this.order),
      hedgeMs: of.hedgeMs,
      ask: async (server, { signal }) => {
        const answer = async (): Promise<Result<T>> => attempt(server, signal);
        const result = await answer().catch((error: unknown) => {
          // That a request was cancelled says nothing about the server.
          if (!signal.aborted && !isFinal(error)) reasons.push(this.rememberFailure(server, error));
          if (!signal.aborted && isTooSlow(error)) of.onSlow();
          throw error;
        });
        if (result.ok) return result.value;
        const { code, detail } = result.error;
        lies.push(this.lie(server, code, detail, of.url));
        throw new CodedError(code, detail);
      },
      isFinal,
      onLate: (server) => this.rememberLate(server),
    });
    for (const value of answers.values()) return value;
    throw new NoHonestServerError(what, lies, reasons);
  }
}

/** Whether an error concerns the client itself, whatever other servers say. */
const isFinal = (error: unknown): boolean =>
  error instanceof StaleError || error instanceof ForkError;

/** Asks one server. `signal` aborts when its answer is no longer needed. */
type Attempt<T> = (server: string, signal: AbortSignal) => Promise<Result<T>>;

/** Number of servers that answer if fewer than a third of them fail. */
export function quorumOf(servers: number): number {
  return servers - Math.floor((servers - 1) / 3);
}

/** Milliseconds of silence after which a server counts as hanging, for answers that fit a few packets. */
export const smallHedgeMs = 700;

/** Reports that a server's answer is wrong. */
export function wrong(detail: string): Result<never> {
  return { ok: false, error: { code: "WRONG_BYTES", detail } };
}

function reasonOf(error: unknown): string {
  const { cause } = error as { cause?: { code?: string } };
  return cause?.code ?? (error instanceof Error ? error.message : String(error));
}
