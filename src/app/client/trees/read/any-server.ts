import { CodedError, limits } from "../../../../core/base/index.ts";
import { askBytes, askMany, InOrder, ServerError } from "../../../shared/http/index.ts";
import { quorumOf } from "./server-pool.ts";

/** Milliseconds after which the next server is asked as well. */
const hedgeMs = 1000;
/** Milliseconds that the remaining servers still have once one server, or a quorum, has answered. */
const graceMs = { one: 200, quorum: 50 };
/** Milliseconds after which {@link answeringFirst} stops waiting for a first answer. */
const pingMs = 1000;

/**
 * Returns the first answer, for questions that any server can answer. Asks the next server when one fails or stays
 * silent for a second, and cancels the remaining requests at the end. Throws NO_SERVER with the errors of all servers,
 * which are its cause, too.
 */
export async function askAny<T>(
  servers: readonly string[],
  question: (server: string, signal: AbortSignal) => Promise<T>,
): Promise<{ readonly server: string; readonly answer: T }> {
  const { answers, errors } = await askMany<string, T>({
    choice: new InOrder(servers),
    ask: (server, { signal }) => question(server, signal),
    hedgeMs,
  });
  for (const [server, answer] of answers) return { server, answer };
  const told = [...errors].map(
    ([server, error]) =>
      `\n  ${error instanceof ServerError ? error.message : `${server}: ${String(error)}`}`,
  );
  throw new CodedError("NO_SERVER", `no server answers${told.join("")}`, {
    cause: [...errors.values()],
  });
}

/**
 * Returns the refusal in an error of {@link askAny} if every server, or as many as are believed together, refused the
 * request for the same reason.
 */
export function refusalIn(error: unknown, believed: number): CodedError | undefined {
  const causes: unknown = error instanceof CodedError ? error.cause : undefined;
  const first = refusalOfMost(Array.isArray(causes) ? causes : [], believed);
  return first && new CodedError(first.code, first.message, { cause: first });
}

/**
 * Returns the refusal on which all servers agree, or at least `believed` of them, so that an honest one is among them.
 * A dead server hides no refusal, and one that lies makes none.
 */
export function refusalOfMost(
  errors: readonly unknown[],
  believed: number,
): ServerError | undefined {
  const refusals = errors.filter(isRefusal);
  const enough = Math.min(believed, errors.length);
  return refusals.find(({ code }) => refusals.filter((one) => one.code === code).length >= enough);
}

/** Whether a server answered that it will not do what was asked. */
function isRefusal(error: unknown): error is ServerError {
  return error instanceof ServerError && error.status >= 400 && error.status < 500;
}

/**
 * Returns the answers of most servers: it waits for a quorum of them, and then only briefly for the others. One that
 * hangs delays nobody.
 */
export async function mostOf<T>(
  servers: readonly string[],
  question: (server: string, signal: AbortSignal) => Promise<T>,
  signal?: AbortSignal,
): Promise<readonly T[]> {
  const most = { atOnce: servers.length, enough: quorumOf(servers.length) };
  const asked = askMany<string, T>({
    choice: new InOrder(servers, most),
    ask: (server, { signal: over }) => question(server, over),
    graceMs: () => graceMs.one,
    signal,
  });
  const { answers } = await asked.catch((error: unknown) => {
    signal?.throwIfAborted();
    throw error;
  });
  return [...answers.values()];
}

/**
 * Orders the servers so that those that answer a small request promptly come first. Waits only briefly after the first
 * answer, so a server that hangs delays nobody.
 */
export async function answeringFirst(servers: readonly string[]): Promise<readonly string[]> {
  if (servers.length < 2) return servers;
  const { answers } = await askMany<string, void>({
    choice: new InOrder(servers, { atOnce: servers.length }),
    ask: (server, { signal }) => ping(server, signal),
    timeoutMs: pingMs,
    graceMs: ({ size }) => (size < quorumOf(servers.length) ? graceMs.one : graceMs.quorum),
  });
  return [
    ...servers.filter((server) => answers.has(server)),
    ...servers.filter((server) => !answers.has(server)),
  ];
}

/** Resolves if the server answers at all; an HTTP error counts as an answer. */
async function ping(server: string, signal: AbortSignal): Promise<void> {
  const options = { timeoutMs: pingMs, signal };
  try {
    await askBytes(`${server}/.smalti/head`, limits.requestBytesMax, options);
  } catch (error) {
    if (!(error instanceof ServerError && error.status >= 400)) throw error;
  }
}
