import { CodedError, limits } from "../../../../core/base/index.ts";
import { askBytes, askMany, InOrder, ServerError } from "../../../shared/http/index.ts";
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
 * the errors of all servers.
 */
export async function askAny<T>(
  servers: readonly string[],
  request: (server: string, signal: AbortSignal) => Promise<T>,
): Promise<{ readonly server: string; readonly answer: T }> {
  const { answers, errors } = await askMany<string, T>({
    choice: new InOrder(servers),
    ask: (server, { signal }) => request(server, signal),
    hedgeMs,
  });
  for (const [server, response] of answers) return { server, answer: response };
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
export function refusalIn(error: unknown, threshold: number): CodedError | undefined {
  const causes: unknown = error instanceof CodedError ? error.cause : undefined;
  const refusal = refusalOfMost(Array.isArray(causes) ? causes : [], threshold);
  return refusal && new CodedError(refusal.code, refusal.message, { cause: refusal });
}

/**
 * Returns the refusal on which all servers agree, or at least `threshold` of them, so that an honest one is among them.
 * A dead server thus cannot hide a refusal, and a dishonest one cannot invent one.
 */
export function refusalOfMost(
  errors: readonly unknown[],
  threshold: number,
): ServerError | undefined {
  const refusals = errors.filter(isRefusal);
  const needed = Math.min(threshold, errors.length);
  return refusals.find(
    ({ code }) => refusals.filter((other) => other.code === code).length >= needed,
  );
}

/** Whether a server refused the request with a 4xx status. */
function isRefusal(error: unknown): error is ServerError {
  return error instanceof ServerError && error.status >= 400 && error.status < 500;
}

/**
 * Sends a request to all servers, and returns the responses. It waits for a quorum, and then only briefly for the
 * others, so a hanging server causes no delay.
 */
export async function mostOf<T>(
  servers: readonly string[],
  request: (server: string, signal: AbortSignal) => Promise<T>,
  signal?: AbortSignal,
): Promise<readonly T[]> {
  const quorum = { atOnce: servers.length, enough: quorumOf(servers.length) };
  const pending = askMany<string, T>({
    choice: new InOrder(servers, quorum),
    ask: (server, { signal: requestSignal }) => request(server, requestSignal),
    graceMs: () => graceMs.first,
    signal,
  });
  const { answers } = await pending.catch((error: unknown) => {
    signal?.throwIfAborted();
    throw error;
  });
  return [...answers.values()];
}

/**
 * Moves the servers that respond promptly to a small request to the front. Waits only briefly after the first response,
 * so a hanging server causes no delay.
 */
export async function answeringFirst(servers: readonly string[]): Promise<readonly string[]> {
  if (servers.length < 2) return servers;
  const { answers } = await askMany<string, void>({
    choice: new InOrder(servers, { atOnce: servers.length }),
    ask: (server, { signal }) => ping(server, signal),
    timeoutMs: pingMs,
    graceMs: ({ size }) => (size < quorumOf(servers.length) ? graceMs.first : graceMs.quorum),
  });
  return [
    ...servers.filter((server) => answers.has(server)),
    ...servers.filter((server) => !answers.has(server)),
  ];
}

/** Resolves if the server responds at all; an HTTP error counts as a response. */
async function ping(server: string, signal: AbortSignal): Promise<void> {
  const options = { timeoutMs: pingMs, signal };
  try {
    await askBytes(`${server}/.smalti/head`, limits.requestBytesMax, options);
  } catch (error) {
    if (!(error instanceof ServerError && error.status >= 400)) throw error;
  }
}
