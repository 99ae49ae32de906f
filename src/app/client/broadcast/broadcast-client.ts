import { setTimeout as sleep } from "node:timers/promises";
import { isUint8Array } from "node:util/types";
import { CodedError, limits } from "../../../core/base/index.ts";
import { encode, fields, list, natural, read, type Shape } from "../../../core/codec/index.ts";
import {
  messagesOf,
  type Segment,
  segmentOf,
  segmentShape,
  segmentValue,
} from "../../../core/consensus/index.ts";
import { messageKinds } from "../../../core/mirror/index.ts";
import {
  appendEndpoint,
  call,
  callStreaming,
  policyEndpoint,
  probe,
  tailRoute,
  urlAt,
} from "../../shared/api/index.ts";
import { hasLocalCode, linkedAbort, readFrames, ServerError } from "../../shared/http/index.ts";
import { requestAny } from "../verify/index.ts";

/** One message of the total order. */
export interface LoggedMessage {
  /** Position in the total order, from 0; the same at every host. */
  readonly index: number;
  readonly bytes: Uint8Array;
}

/**
 * Validates messages before any is sent. Throws NOT_BYTES for strings and other values that untyped code may pass, and
 * MESSAGE_TOO_LONG for the first message that is longer than `max` bytes.
 */
export function checkMessages(messages: readonly Uint8Array[], max: number): void {
  if (!Array.isArray(messages) || !messages.every(isUint8Array))
    throw new CodedError(
      "NOT_BYTES",
      "messages must be an array of Uint8Array; convert a string with Buffer.from(text); nothing was appended",
    );
  const index = messages.findIndex(({ length }) => length > max);
  const tooLong = messages[index];
  if (tooLong === undefined) return;
  const subject =
    messages.length === 1 ? "the message" : `message ${index + 1} of ${messages.length}`;
  throw new CodedError(
    "MESSAGE_TOO_LONG",
    `${subject} has ${tooLong.length} bytes, but the limit is ${max} (64 KiB${max < limits.messageBytesMax ? " with its signature" : ""}); nothing was appended`,
  );
}

/**
 * Appends messages (each up to 64 KiB) through one writer, as one contiguous batch. Resolves with the index of the
 * first message and the number of messages once that writer reports them as ordered. A Byzantine writer may order them
 * twice or not at all, and after an error they may or may not be ordered. {@link Appender} has neither problem. Throws
 * NOT_BYTES and MESSAGE_TOO_LONG before anything is sent.
 */
export async function appendMessages(
  writer: string,
  messages: readonly Uint8Array[],
): Promise<{ readonly index: number; readonly count: number }> {
  checkMessages(messages, limits.messageBytesMax);
  const body = encode(segmentValue(segmentOf(messageKinds.application, messages)));
  const position = await call(writer, appendEndpoint, {}, { body, timeoutMs: 60_000 });
  if (position !== undefined) return { index: position.index, count: position.count };
  throw new ServerError(
    urlAt(writer, appendEndpoint, {}),
    200,
    "UNEXPECTED_ANSWER",
    "the response has no position for the messages",
  );
}

interface TailFrame {
  readonly first: number;
  readonly segments: readonly Segment[];
}

const tailShape: Shape<TailFrame> = (value, what) => {
  const [first, segments] = fields(2)(value, what);
  return {
    first: natural()(first, `${what}.first`),
    segments: list(segmentShape, 100_000)(segments, `${what}.segments`),
  };
};

/**
 * Idle timeout of a stream in milliseconds. Hosts send a frame every 15 s, so this much silence means a lost
 * connection.
 */
const streamIdleTimeoutMs = 40_000;

/**
 * Yields frames of messages, starting at index `from`, until `signal` aborts. The order is not verified. Throws SILENT.
 */
async function* tailBatches(
  host: string,
  from: number,
  signal?: AbortSignal,
): AsyncGenerator<TailFrame> {
  const options = { timeoutMs: streamIdleTimeoutMs, ...(signal === undefined ? {} : { signal }) };
  const { body } = await callStreaming(host, tailRoute, { from }, options);
  for await (const bytes of readFrames(body, limits.frameBytesMax)) {
    const frame = read(bytes, tailShape, "frame");
    if (!frame.ok) throw new ServerError(host, 200, frame.error.code, frame.error.detail);
    yield frame.value;
  }
}

/**
 * Yields the messages of one host, starting at index `from`. Reconnects if the stream falls silent. The host is
 * trusted; {@link BroadcastReader} verifies what it reads.
 */
export async function* tailMessages(
  host: string,
  from: number,
  signal?: AbortSignal,
): AsyncGenerator<LoggedMessage> {
  for (let next = from; ;) {
    let hasResponded = false;
    try {
      for await (const frame of tailBatches(host, next, signal)) {
        hasResponded = true;
        next = frame.first;
        for (const bytes of messagesIn(frame)) yield { index: next++, bytes };
      }
      return;
    } catch (error) {
      if (!isIdleTimeout(error) || !hasResponded) throw error;
    }
  }
}

const isIdleTimeout = (error: unknown): boolean => hasLocalCode(error, "SILENT");

function* messagesIn({ segments }: TailFrame): Generator<Uint8Array> {
  for (const segment of segments) yield* messagesOf(segment);
}

/** Timeout of a health check in milliseconds, and the interval between two. A server that fails one is replaced. */
const healthCheckMs = 5000;

/**
 * Like {@link tailMessages}, with failover: when a server closes the stream, hangs or rejects the request, another one
 * continues at the next index. Every server is trusted. Throws if no server responds, or if as many attempts in a row
 * as there are servers fail without a message.
 */
export async function* tailOfAny(
  servers: readonly string[],
  from: number,
  signal: AbortSignal = new AbortController().signal,
): AsyncGenerator<LoggedMessage> {
  let next = from;
  let failures = 0;
  for (let candidates = servers; !signal.aborted;) {
    const { server } = await requestAny(candidates, checkHealth);
    try {
      for await (const message of tailWhileHealthy(server, next, signal)) {
        yield message;
        next = message.index + 1;
        failures = 0;
      }
    } catch (error) {
      if (++failures >= servers.length) throw error;
    }
    // Try the other servers first.
    candidates = [...servers.filter((other) => other !== server), server];
    await sleep(100);
  }
}

/**
 * Yields the {@link tailMessages} of one server until it closes the stream or hangs. Throws `ServerError` if the server
 * rejects the request or sends a malformed frame.
 */
async function* tailWhileHealthy(
  server: string,
  from: number,
  signal: AbortSignal,
): AsyncGenerator<LoggedMessage> {
  const stop = linkedAbort(signal);
  const healthTimer = setInterval(() => {
    void checkHealth(server).catch(() => stop.abort());
  }, healthCheckMs);
  try {
    yield* tailMessages(server, from, stop.signal);
  } catch (error) {
    if (error instanceof ServerError) throw error;
  } finally {
    clearInterval(healthTimer);
    stop.abort();
    stop.end();
  }
}

function checkHealth(server: string, signal?: AbortSignal): Promise<void> {
  const timeoutMs = healthCheckMs;
  const options = signal === undefined ? { timeoutMs } : { timeoutMs, signal };
  return probe(server, policyEndpoint, options);
}
