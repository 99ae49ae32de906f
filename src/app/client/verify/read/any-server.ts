import { CodedError } from "../../../../core/base/index.ts";
import { headEndpoint, probe } from "../../../shared/api/index.ts";
import {
  failOver,
  fanOut,
  OrderedSelector,
  type Progress,
  ServerError,
} from "../../../shared/http/index.ts";
import { rememberSlow, serverMemory, slowLast } from "./server-memory.ts";
import { quorumOf } from "./server-pool.ts";

/** Milliseconds after which the request also goes to the next server. */
const hedgeMs = 1000;
/** Milliseconds that the remaining servers get once one server, or a quorum, has responded. */
const graceMs = { first: 200, quorum: 50 };
/** Milliseconds after which {@link sortByResponsiveness} stops waiting for a first response. */
const pingMs = 1000;

/**
 * Returns the first response to a request that any server can serve. Tries the next server when one fails or stays
 * silent for a second, and cancels the remaining requests at the end. Throws NO_SERVER, whose message and `cause` list
 * the errors of all servers. A request with a long response must pass `progress` on.
 */
export async function requestAny<T>(
  servers: readonly string[],
  request: (server: string, signal: AbortSignal, progress: Progress) => Promise<T>,
): Promise<{ readonly server: string; readonly response: T }> {
  const { winner, errors } = await failOver<T>(slowLast(servers), {
    request: (server, { signal, progress }) => request(server, signal, progress),
    stallMs: hedgeMs,
    trials: serverMemory.trials,
    onLate: rememberSlow,
    onSlow: rememberSlow,
    cutsStragglers: true,
  });
  if (winner !== undefined) return { server: winner.party, response: winner.response };
  const lines = [...errors].map(
    ([server, error]) =>
      `\n  ${error instanceof ServerError ? error.message : `${server}: ${String(error)}`}`,
  );
  throw new CodedError("NO_SERVER", `no server responded${lines.join("")}`, {
    cause: [...errors.values()],
  });
}

/**
 * Returns the refusal in an error of {@link requestAny} if all servers, or at least `threshold` of them, refused the
 * request for the same reason.
 */
export function findRefusal(error: unknown, threshold: number): CodedError | undefined {
  const causes: unknown = error instanceof CodedError ? error.cause : undefined;
  const refusal = agreedRefusal(Array.isArray(causes) ? causes : [], threshold);
  return refusal && new CodedError(refusal.code, refusal.message, { cause: refusal });
}

/**
 * Returns the refusal on which all servers agree, or at least `threshold` of them, so that an honest one is among them.
 * A dead server thus cannot hide a refusal, and a dishonest one cannot invent one.
 */
export function agreedRefusal(
  errors: readonly unknown[],
  threshold: number,
): ServerError | undefined {
  const refusals = errors.filter(isRefusal);
  const needed = Math.min(threshold, errors.length);
  return refusals.find(
    ({ code }) => refusals.filter((other) => other.code === code).length >= needed,
  );
}

/** Whether a server refused the request with a 4xx status, or for lack of space. */
function isRefusal(error: unknown): error is ServerError {
  if (!(error instanceof ServerError)) return false;
  return (error.status >= 400 && error.status < 500) || error.status === 507;
}

/**
 * Sends a request to all servers, and returns the responses. It waits for a quorum, and then only briefly for the
 * others, so a hanging server causes no delay.
 */
export async function requestQuorum<T>(
  servers: readonly string[],
  request: (server: string, signal: AbortSignal) => Promise<T>,
  {
    signal,
    remainingMs = graceMs.first,
  }: { readonly signal?: AbortSignal | undefined; readonly remainingMs?: number } = {},
): Promise<readonly T[]> {
  const quorum = { atOnce: servers.length, enough: quorumOf(servers.length) };
  const pending = fanOut<string, T>({
    selector: new OrderedSelector(servers, quorum),
    request: (server, { signal: requestSignal }) => request(server, requestSignal),
    graceMs: () => remainingMs,
    cutsStragglers: true,
    signal,
  });
  const { responses } = await pending.catch((error: unknown) => {
    signal?.throwIfAborted();
    throw error;
  });
  return [...responses.values()];
}

/**
 * Sends a request to all servers, and returns their responses, or the first that `isEnough`. Once most servers are
 * through, the others get as long again, and some seconds.
 */
export async function requestEach<T>(
  servers: readonly string[],
  request: (server: string, signal: AbortSignal) => Promise<T>,
  isEnough: (response: T) => boolean = () => false,
): Promise<ReadonlyMap<string, T>> {
  const responses = new Map<string, T>();
  await fanOut<string, void>({
    selector: new OrderedSelector(servers, { atOnce: servers.length }),
    request: async (server, { signal }) => {
      const response = await request(server, signal);
      if (!signal.aborted) responses.set(server, response);
      if (!isEnough(response)) throw notEnough;
    },
    cutsStragglers: true,
  });
  return responses;
}

const notEnough = new CodedError("INCOMPLETE", "further responses are needed");

/**
 * Moves the servers that respond promptly to a small request to the front, unless they were slow lately. Waits only briefly after the first response,
 * so a hanging server causes no delay.
 */
export async function sortByResponsiveness(servers: readonly string[]): Promise<readonly string[]> {
  if (servers.length < 2) return servers;
  const { responses } = await fanOut<string, void>({
    selector: new OrderedSelector(servers, { atOnce: servers.length }),
    request: (server, { signal }) => ping(server, signal),
    timeoutMs: pingMs,
    graceMs: ({ size }) => (size < quorumOf(servers.length) ? graceMs.first : graceMs.quorum),
  });
  return [
    ...slowLast(servers.filter((server) => responses.has(server))),
    ...servers.filter((server) => !responses.has(server)),
  ];
}

/** Resolves if the server responds at all; an HTTP error counts as a response. */
async function ping(server: string, signal: AbortSignal): Promise<void> {
  const options = { timeoutMs: pingMs, signal };
  try {
    await probe(server, headEndpoint, options);
  } catch (error) {
    if (!(error instanceof ServerError && error.status >= 400)) throw error;
  }
}
