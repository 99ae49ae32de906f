import { CodedError, messageOf, type Result } from "../../../../core/base/index.ts";
import {
  defaultTimeoutMs,
  type FailOverOptions,
  failOver,
  hasLocalCode,
  lowestRate,
  minBytesPerMs,
  type Progress,
  ServerError,
  TrialSchedule,
} from "../../../shared/http/index.ts";
import {
  clientPolicy,
  outcomeOf,
  SourceRanking,
  type TransferLimits,
} from "../../../shared/transfer/index.ts";
import { ForkError, StaleError } from "../trust/high-water.ts";
import { isLocalIoError } from "./local-io.ts";
import { Sources } from "./sources.ts";

/** A server's response that failed verification. */
export interface Lie {
  /** The server's base URL. */
  readonly server: string;
  /** Stable code of the failed check, such as `WRONG_BYTES`. */
  readonly code: string;
  /** What was wrong, for people to read. */
  readonly detail: string;
  /** The requested path, if the request was for a file by its path. */
  readonly url?: string | undefined;
}

/** Number of invalid responses to remember; the oldest are dropped. */
const liesMax = 256;

/**
 * No server gave a response that verifies. `lies` lists the invalid responses. `code` is VERIFICATION_FAILED if there
 * were any, MIRROR_LATE if a static mirror lacks a part of its own state, and NO_SERVER if all servers merely failed.
 */
export class NoHonestServerError extends CodedError {
  override readonly name = "NoHonestServerError";
  readonly lies: readonly Lie[];
  constructor(
    description: string,
    lies: readonly Lie[],
    reasons: readonly string[],
    isLate = false,
  ) {
    const lines = [
      ...lies.map((lie) => `${lie.server}: rejected, ${lie.detail}`),
      ...new Set(reasons),
    ];
    const failure = isLate ? "MIRROR_LATE" : "NO_SERVER";
    super(
      lies.length > 0 ? "VERIFICATION_FAILED" : failure,
      `no server could provide ${description}\n  ${lines.join("\n  ")}`,
    );
    this.lies = lies;
  }
}

/** Most servers have responded that they lack what was requested. */
export class NotKeptError extends NoHonestServerError {}

const isNotMirrored = (error: unknown): boolean =>
  hasLocalCode(error, "MIRROR_LATE") || hasLocalCode(error, "NOT_MIRRORED");
const isNotKept = (error: unknown): boolean =>
  isNotMirrored(error) || (error instanceof ServerError && [404, 410, 451].includes(error.status));

const withoutSlash = (server: string): string => server.replace(/\/+$/, "");

/** A server that responds within this many milliseconds is on the local network. */
const nearMs = 20;

export interface PoolOptions {
  /** Base URLs of the servers. None of them is trusted. */
  readonly servers: readonly string[];
  /** Returns further servers to use now, such as the writers of the newest epoch. */
  readonly moreServers?: (() => readonly string[]) | undefined;
  /** Called for each response that fails verification. */
  readonly onLie?: (lie: Lie) => void;
  /** Called when another server has proved much faster than this one, which is then tried last for a while. */
  readonly onSlowServer?: ((server: string) => void) | undefined;
  /** Idle timeout: milliseconds without a byte after which a request is aborted. */
  readonly timeoutMs?: number;
  /** @deprecated Use `timeoutMs`. */
  readonly patienceMs?: number;
}

/** Untrusted servers, ranked by their behaviour so far. */
export class ServerPool {
  readonly #configured: readonly string[];
  readonly #moreServers: PoolOptions["moreServers"];
  /** Idle timeout of a request, milliseconds. */
  readonly timeoutMs: number;
  /** The responses that failed verification, oldest first. Bound: the most recent `liesMax` (256). */
  readonly lies: Lie[] = [];
  /** How each server is asked: as a host, or as a static mirror. */
  readonly sources: Sources;
  readonly #onLie: (lie: Lie) => void;
  readonly #onSlowServer: PoolOptions["onSlowServer"];
  readonly #ranking = new SourceRanking(clientPolicy);
  readonly #trials = new TrialSchedule();
  /** Server → the shortest time until a response began, milliseconds. Bound: the configured servers. */
  readonly #quickestMs = new Map<string, number>();

  constructor({ servers, moreServers, onLie, onSlowServer, timeoutMs, patienceMs }: PoolOptions) {
    this.#configured = servers.map(withoutSlash);
    this.#moreServers = moreServers;
    this.timeoutMs = timeoutMs ?? patienceMs ?? defaultTimeoutMs;
    this.sources = new Sources(this.timeoutMs);
    this.#onSlowServer = onSlowServer;
    this.#onLie = onLie ?? (() => undefined);
  }

  /** The base URLs, in the configured order and without trailing slashes. */
  get servers(): readonly string[] {
    if (this.#moreServers === undefined) return this.#configured;
    return [...new Set([...this.#configured, ...this.#moreServers().map(withoutSlash)])];
  }

  /** Records a response that failed verification, ranks the server last, and calls `onLie`. */
  lie(server: string, code: string, detail: string, url?: string): Lie {
    const lie = { server, code, detail, url };
    this.#ranking.record(server, "invalid");
    this.lies.push(lie);
    if (this.lies.length > liesMax) this.lies.shift();
    this.#onLie(lie);
    return lie;
  }

  /**
   * The servers in the order in which they are tried: healthy ones, then late or slow ones, then failed ones, then dishonest
   * ones.
   */
  get order(): readonly string[] {
    return this.#ranking.order(this.servers);
  }

  /** Starts to measure the round trip of a request that is sent now. Pass the result as its `onProgress`. */
  timeRequest(server: string): () => void {
    const sentMs = performance.now();
    return () => {
      const ms = performance.now() - sentMs;
      this.#quickestMs.set(server, Math.min(ms, this.#quickestMs.get(server) ?? ms));
    };
  }

  /**
   * The healthy servers, among which a download is divided. Empty if one of them has responded within `nearMs`, so that
   * waiting for responses costs less than further requests do, or if none has responded yet.
   */
  get distantSources(): readonly string[] {
    const healthy = this.servers.filter((server) => this.#ranking.isHealthy(server));
    const times = healthy.flatMap((server) => this.#quickestMs.get(server) ?? []);
    return times.length > 0 && Math.min(...times) >= nearMs ? healthy : [];
  }

  /**
   * Ranks a server behind the others for a while, because it was silent while they responded, or lacks content that
   * they may have. This does not count as a failure.
   */
  rememberLate(server: string): void {
    this.#ranking.record(server, "late");
  }

  /** Ranks these servers last, for example because they sent invalid data to an earlier client. */
  distrust(servers: Iterable<string>): void {
    for (const server of servers) this.#ranking.record(server, "invalid");
  }

  /** The lowest acceptable transfer rate, bytes per millisecond. */
  get pace(): number {
    return lowestRate.bytesPerMs;
  }

  /** The limits at which a transfer fails even if no other server is faster. */
  get limits(): Pick<TransferLimits, "timeoutMs" | "minimumRate"> {
    const { timeoutMs } = this;
    return { timeoutMs, minimumRate: { bytesPerMs: this.pace, lagMs: timeoutMs } };
  }

  /** @deprecated Use `timeoutMs`. */
  get patienceMs(): number {
    return this.timeoutMs;
  }

  /** Returns the deadline in milliseconds for a short response of this length. */
  msFor(bytes: number): number {
    return this.timeoutMs + Math.ceil(bytes / minBytesPerMs);
  }

  /** Whether the server has sent invalid data, or has recently failed. */
  isAvoided(server: string): boolean {
    return this.#ranking.isAvoided(server);
  }

  /** Ranks a server that failed behind the others for a while. Returns a description of the failure. */
  rememberFailure(server: string, error: unknown): string {
    this.#ranking.record(server, isNotMirrored(error) ? "missing" : outcomeOf(error));
    return error instanceof ServerError ? error.message : `${server}: ${describeError(error)}`;
  }

  #rememberSlow(server: string): void {
    if (!this.#ranking.isSlow(server)) this.#onSlowServer?.(server);
    this.#ranking.record(server, "slow");
  }

  /**
   * Tries servers until a response verifies, and tries the next one beside any that stalls or may be slow.
   * `description` names the request in errors. A string as `options` is the `url` alone. Throws
   * {@link NoHonestServerError}.
   */
  async first<T>(
    description: string,
    attempt: Attempt<T>,
    options: string | FirstOptions = {},
  ): Promise<T> {
    const {
      url,
      preferred,
      hedgeMs = contentHedgeMs,
      ...rest
    }: FirstOptions = typeof options === "string" ? { url: options } : options;
    const lies: Lie[] = [];
    const reasons: string[] = [];
    const { winner, errors } = await failOver<T>([preferred ?? [], this.order].flat(), {
      ...rest,
      stallMs: hedgeMs,
      trials: this.#trials,
      cutsStragglers: hedgeMs <= smallHedgeMs,
      request: async (server, { signal, progress }) => {
        const send = async (): Promise<Result<T>> => attempt(server, signal, progress);
        const result = await this.sources.attempt(server, signal, send).catch((error: unknown) => {
          // A cancelled request is not the server's fault.
          if (!signal.aborted && !isFinal(error)) reasons.push(this.rememberFailure(server, error));
          throw error;
        });
        if (result.ok) return result.value;
        const { code, detail } = result.error;
        lies.push(this.lie(server, code, detail, url));
        throw new CodedError(code, detail);
      },
      isFinal,
      isSlow: (server) => this.#ranking.isSlow(server),
      onLate: (server) => this.rememberLate(server),
      onSlow: (server) => this.#rememberSlow(server),
    });
    if (winner !== undefined) return winner.response;
    const isLate = [...errors.values()].some((error) => hasLocalCode(error, "MIRROR_LATE"));
    if (2 * [...errors.values()].filter(isNotKept).length > errors.size)
      throw new NotKeptError(description, lies, reasons, isLate);
    throw new NoHonestServerError(description, lies, reasons, isLate);
  }

  /** Sends a hedged request for a small response, so that a hanging server does not delay the result. */
  small<T>(
    description: string,
    attempt: (server: string, options: SmallRequestOptions) => Promise<Result<T>>,
  ): Promise<T> {
    const { timeoutMs } = this;
    return this.first(
      description,
      (server, signal) =>
        attempt(server, { timeoutMs, signal, onProgress: this.timeRequest(server) }),
      { hedgeMs: smallHedgeMs },
    );
  }
}

interface FirstOptions extends Pick<FailOverOptions<never>, "probe" | "signal"> {
  /** The requested path, if the request is for a file by its path. */
  readonly url?: string | undefined;
  /** The server to try first. */
  readonly preferred?: string | undefined;
  /** Milliseconds without progress after which the next server is tried as well. */
  readonly hedgeMs?: number;
}

interface SmallRequestOptions {
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
  readonly onProgress: () => void;
}

/** Whether an error concerns the client's own state, so that trying another server cannot help. */
const isFinal = (error: unknown): boolean =>
  error instanceof StaleError || error instanceof ForkError || isLocalIoError(error);

/** Sends a request to one server. `signal` aborts when the response is no longer needed. A long one needs `progress`. */
type Attempt<T> = (server: string, signal: AbortSignal, progress: Progress) => Promise<Result<T>>;

/** Number of servers that respond if fewer than a third of them fail. */
export function quorumOf(servers: number): number {
  return servers - Math.floor((servers - 1) / 3);
}

/** Milliseconds of silence after which a server counts as hanging, for responses that fit into a few packets. */
export const smallHedgeMs = 700;
/** The same for longer responses, in which a lost packet can cause a pause. */
const contentHedgeMs = 2000;

/** Returns the result for a response that failed verification. */
export function invalidResponse(detail: string): Result<never> {
  return { ok: false, error: { code: "WRONG_BYTES", detail } };
}

function describeError(error: unknown): string {
  const { cause } = error as { cause?: { code?: string } };
  return cause?.code ?? messageOf(error);
}
