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
  ask,
  askBytes,
  askFields,
  isNatural,
  readFrames,
  ServerError,
  stopWith,
} from "../../shared/http/index.ts";
import { askAny } from "../trees/index.ts";

/** One message of the total order. */
export interface LoggedMessage {
  /** Position in the total order, from 0; the same at every host. */
  readonly index: number;
  readonly bytes: Uint8Array;
}

/**
 * Checks messages before any of them is sent. Throws NOT_BYTES for text and other things that a program without types
 * may pass, and MESSAGE_TOO_LONG, which names the first one that is longer than `max` bytes.
 */
export function checkMessages(messages: readonly Uint8Array[], max: number): void {
  if (!Array.isArray(messages) || !messages.every(isUint8Array))
    throw new CodedError(
      "NOT_BYTES",
      "messages are a list of Uint8Array; make one of a text with Buffer.from(text); nothing was appended",
    );
  const at = messages.findIndex(({ length }) => length > max);
  const long = messages[at];
  if (long === undefined) return;
  const one = messages.length === 1 ? "the message" : `message ${at + 1} of ${messages.length}`;
  throw new CodedError(
    "MESSAGE_TOO_LONG",
    `${one} has ${long.length} bytes, and the longest possible one has ${max} (64 KiB${max < limits.messageBytesMax ? " with its signature" : ""}); nothing was appended`,
  );
}

/**
 * Appends messages (each up to 64 KiB) through one writer, as one batch that stays together. Resolves with the index of
 * the first message once that writer says that they are ordered. A Byzantine writer may order them again, or not at
 * all, and after an error they may or may not be ordered. {@link Appender} excludes both. Throws NOT_BYTES and
 * MESSAGE_TOO_LONG before anything is sent.
 */
export async function appendMessages(
  writer: string,
  messages: readonly Uint8Array[],
): Promise<{ readonly index: number; readonly count: number }> {
  checkMessages(messages, limits.messageBytesMax);
  const body = encode(segmentValue(segmentOf(messageKinds.application, messages)));
  const url = `${writer}/.smalti/v1/log`;
  const headers = { "content-type": "application/octet-stream" };
  const { index, count } = await askFields(url, {
    ...{ method: "POST", body, headers },
    timeoutMs: 60_000,
  });
  if (isNatural(index) && isNatural(count)) return { index, count };
  throw new ServerError(url, 200, "UNEXPECTED_ANSWER", "the answer names no place in the order");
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

/** Hosts send a frame every 15 s, so a stream that is silent for this long has lost its connection. Milliseconds. */
const tailDeadlineMs = 40_000;

/** Yields batches of messages from an index on, until `signal` aborts. The order is the host's word. Throws SILENT. */
async function* tailBatches(
  host: string,
  from: number,
  signal?: AbortSignal,
): AsyncGenerator<TailFrame> {
  const { body } = await ask(`${host}/.smalti/v1/log?from=${from}`, {
    timeoutMs: tailDeadlineMs,
    ...(signal === undefined ? {} : { signal }),
  });
  for await (const bytes of readFrames(body, limits.frameBytesMax)) {
    const frame = read(bytes, tailShape, "frame");
    if (!frame.ok) throw new ServerError(host, 200, frame.error.code, frame.error.detail);
    yield frame.value;
  }
}

/** Yields messages from an index on, one by one. Reconnects if the stream falls silent. */
export async function* tailMessages(
  host: string,
  from: number,
  signal?: AbortSignal,
): AsyncGenerator<LoggedMessage> {
  for (let next = from; ; ) {
    let hasResponded = false;
    try {
      for await (const frame of tailBatches(host, next, signal)) {
        hasResponded = true;
        next = frame.first;
        for (const bytes of messagesIn(frame)) yield { index: next++, bytes };
      }
      return;
    } catch (error) {
      if (!isSilence(error) || !hasResponded) throw error;
    }
  }
}

const isSilence = (error: unknown): boolean =>
  error instanceof CodedError && error.code === "SILENT";

function* messagesIn({ segments }: TailFrame): Generator<Uint8Array> {
  for (const segment of segments) yield* messagesOf(segment);
}

/** Milliseconds after which a server that does not answer a small request is replaced. */
const tailTimeoutMs = 5000;

/**
 * Yields the {@link tailMessages} of any server that answers. When that server closes, hangs or refuses, another one
 * continues at the next index. Each of them is believed. Throws if no server answers, or if every server in a row fails without a message.
 */
export async function* tailOfAny(
  servers: readonly string[],
  from: number,
  signal: AbortSignal = new AbortController().signal,
): AsyncGenerator<LoggedMessage> {
  let next = from;
  let failed = 0;
  for (let left = servers; !signal.aborted; ) {
    const { server } = await askAny(left, isThere);
    try {
      for await (const message of tailWhileThere(server, next, signal)) {
        yield message;
        next = message.index + 1;
        failed = 0;
      }
    } catch (error) {
      if (++failed >= servers.length) throw error;
    }
    // Try the other servers first.
    left = [...servers.filter((one) => one !== server), server];
    await sleep(100);
  }
}

/**
 * Yields the {@link tailMessages} of one server until it closes or hangs. Throws `ServerError` if the server refuses or
 * sends a malformed frame.
 */
async function* tailWhileThere(
  server: string,
  from: number,
  signal: AbortSignal,
): AsyncGenerator<LoggedMessage> {
  const stop = stopWith(signal);
  const watch = setInterval(() => {
    void isThere(server).catch(() => stop.abort());
  }, tailTimeoutMs);
  try {
    yield* tailMessages(server, from, stop.signal);
  } catch (error) {
    if (error instanceof ServerError) throw error;
  } finally {
    clearInterval(watch);
    stop.abort();
    stop.end();
  }
}

function isThere(server: string, signal?: AbortSignal): Promise<Uint8Array> {
  const timeoutMs = tailTimeoutMs;
  const options = signal === undefined ? { timeoutMs } : { timeoutMs, signal };
  return askBytes(`${server}/.smalti/v1/policy`, limits.requestBytesMax, options);
}
