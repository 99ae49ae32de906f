import { type ClientRequest, type IncomingMessage, request as plain } from "node:http";
import type { Agent as SecureAgent } from "node:https";
import { CodedError } from "../../../core/base/index.ts";
import { hostOf, isPrivateAddress, outsideOnly } from "./inside.ts";
import { loginFor } from "./logins.ts";
import { OneBufferAgent, readInBulk } from "./one-buffer-agent.ts";

/** A response whose headers have arrived. The caller must read its body or {@link drop} it. */
export interface Answer {
  readonly statusCode: number;
  readonly headers: IncomingMessage["headers"];
  readonly body: IncomingMessage;
}

export interface Question {
  readonly method: string;
  readonly headers: Record<string, string>;
  readonly body: Uint8Array | string | AsyncIterable<Uint8Array> | undefined;
  /** Milliseconds to wait for the headers, and between two pieces of the body. 0 waits for ever. */
  readonly timeoutMs: number;
  readonly signal: AbortSignal | undefined;
  /** Whether the server may be in a private network. */
  readonly mayBeInside: boolean;
}

/**
 * With a `timeout`, Node closes an idle connection before the time that the server announces in `Keep-Alive`. No request may
 * have the same patience: Node would then leave it the short time-out of the idle connection that it reuses.
 */
const kept = { keepAlive: true, timeout: 59_999 };
const keptOutside = { ...kept, lookup: outsideOnly(withinNetwork) };
/**
 * Connections that were not checked are never used for requests that must stay outside private networks. Bound: Node's
 * pools of open connections: one set per server; idle ones close after 60 s.
 */
const agents = { any: new OneBufferAgent(kept), outside: new OneBufferAgent(keptOutside) };
let secureAgents: { readonly any: SecureAgent; readonly outside: SecureAgent } | undefined;

function withinNetwork(place: string): CodedError {
  return new CodedError("WITHIN_NETWORK", `${place} is within a private network`);
}

/**
 * Performs one HTTP exchange over persistent connections. It uses `node:http` because loading a client library took a
 * third of the run time of a short command.
 */
export async function exchange(url: string, question: Question): Promise<Answer> {
  for (;;) {
    const open = await opener(url, question);
    // Whoever waits for `open` may have given up meanwhile. From here on, `answerTo` hears every error.
    question.signal?.throwIfAborted();
    const asked = open();
    try {
      return await answerTo(asked, question);
    } catch (error) {
      asked.destroy();
      const code = asked.reusedSocket && (error as NodeJS.ErrnoException | null)?.code;
      if (code === "SILENT") closeIdleConnections(url);
      // The server closed an idle connection while the request was on its way. Retry until a new connection is used.
      // The server may have seen the request, so retry only idempotent ones (RFC 9110 §9.2.2).
      if (code !== "ECONNRESET" || !isRepeatable(question)) throw error;
    }
  }
}

function isRepeatable({ method, body }: Question): boolean {
  return method !== "POST" && !isStream(body);
}

/**
 * Closes the pooled connections to a server after one of them fell silent. If a NAT forgot that one, it forgot the others
 * too, and each would cost a timeout.
 */
function closeIdleConnections(url: string): void {
  const { port, protocol } = new URL(url);
  const name = `${hostOf(url)}:${port || (protocol === "https:" ? 443 : 80)}:`;
  const idle = [...Object.values(agents), ...Object.values(secureAgents ?? {})]
    .flatMap((agent) => Object.entries(agent.freeSockets))
    .flatMap(([pool, sockets = []]) => (pool.startsWith(name) ? sockets : []));
  for (const socket of idle) socket.destroy();
}

const dropBytesMax = 128 * 1024;

/** Discards the rest of a body so that the connection can be reused. A long body closes the connection. */
export function drop(body: IncomingMessage): void {
  let bytes = 0;
  body.on("error", () => undefined);
  body.on("data", (piece: Buffer) => {
    bytes += piece.length;
    if (bytes > dropBytesMax) body.destroy();
  });
}

/** Returns what sends the request. */
async function opener(url: string, question: Question): Promise<() => ClientRequest> {
  const { method, timeoutMs: timeout, signal, mayBeInside } = question;
  const headers = { ...loginFor(url), ...question.headers };
  const options = { method, headers, timeout, ...(signal === undefined ? {} : { signal }) };
  const reach = mayBeInside ? "any" : "outside";
  if (!mayBeInside && isPrivateAddress(hostOf(url))) throw withinNetwork(url);
  if (!url.startsWith("https:")) return () => plain(url, { ...options, agent: agents[reach] });
  // Loaded on demand: few commands need it.
  const { Agent: SecureAgent, request } = await import("node:https");
  secureAgents ??= { any: new SecureAgent(kept), outside: new SecureAgent(keptOutside) };
  const agent = secureAgents[reach];
  return () => request(url, { ...options, agent });
}

function isStream(body: Question["body"]): body is AsyncIterable<Uint8Array> {
  return body !== undefined && typeof body !== "string" && !(body instanceof Uint8Array);
}

/** Answers with a status of 1xx after which a request is given up. */
const interimMax = 16;

function answerTo(asked: ClientRequest, { body, timeoutMs }: Question): Promise<Answer> {
  return new Promise((resolve, reject) => {
    const late = (): void =>
      void asked.destroy(new CodedError("SILENT", `no answer within ${timeoutMs} ms`));
    let headTimer: NodeJS.Timeout | undefined;
    const startTimer = (): void => {
      if (timeoutMs > 0) headTimer = setTimeout(late, timeoutMs);
    };
    let hasAnswered = false;
    const failed = (error: Error): void => {
      clearTimeout(headTimer);
      reject(error);
    };
    asked.once("timeout", late).once("finish", startTimer).on("error", failed);
    let interim = 0;
    asked.on("information", () => {
      if (++interim === interimMax)
        asked.destroy(new CodedError("NO_SERVER", "the server sends interim answers only"));
    });
    // A switch to another protocol (101) ends the request without an error event.
    asked.once("close", () => {
      if (!hasAnswered)
        failed(new CodedError("NO_SERVER", "the connection was closed without an answer"));
    });
    asked.once("response", (answer) => {
      hasAnswered = true;
      clearTimeout(headTimer);
      asked.off("timeout", late).off("finish", startTimer);
      giveUpWhenIdle(answer, timeoutMs);
      readInBulk(answer);
      // A server that answers before it received the whole body does not want the rest. Node sends no more of it.
      answer.once("end", () => {
        if (!asked.writableFinished) asked.destroy();
      });
      resolve({ statusCode: answer.statusCode ?? 0, headers: answer.headers, body: answer });
    });
    if (!isStream(body)) asked.end(body);
    else send(body, asked).catch((error: Error) => void asked.destroy(error));
  });
}

/** Sends a body. Asks for the next piece only when the kernel has the last one, so that it may be in the same memory. */
async function send(body: AsyncIterable<Uint8Array>, asked: ClientRequest): Promise<void> {
  let wake: () => void = () => undefined;
  asked.once("close", () => wake());
  for await (const piece of body) {
    if (asked.destroyed) return;
    await new Promise<void>((done) => {
      wake = done;
      asked.write(piece, () => done());
    });
    if (asked.destroyed) return;
  }
  asked.end();
}

/**
 * Aborts a response when the server sends nothing for `timeoutMs`. Unread data, now or at the previous check, means
 * that the delay is on this side.
 */
function giveUpWhenIdle(answer: IncomingMessage, timeoutMs: number): void {
  let isOurs = false;
  answer.on("timeout", () => {
    const wasOurs = isOurs;
    isOurs = answer.readableLength > 0;
    if (isOurs || wasOurs) answer.socket.setTimeout(timeoutMs);
    else answer.destroy(new CodedError("SILENT", `no byte within ${timeoutMs} ms`));
  });
}
