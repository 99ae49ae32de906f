import { assert, concatBytes, limits, type Result } from "../base/index.ts";
import {
  bytes,
  encode,
  fields,
  list,
  natural,
  read,
  require,
  type Shape,
  type Value,
} from "../codec/index.ts";
import type { Segment } from "./batch.ts";

/** Number of messages in a segment. */
export function messageCount(segment: Segment): number {
  return segment.lengths.length / 4;
}

/** Number of messages that cost hosts work to execute: all but plain application messages (kind 0). */
export function protocolMessageCount(segment: Segment): number {
  return segment.kind === 0 ? 0 : messageCount(segment);
}

/** Maximum framing overhead of an encoded payload, in bytes. */
export const payloadFrameBytes = 64;
/** Maximum framing overhead of an encoded segment, in bytes. */
export const segmentFrameBytes = 16;
assert(
  payloadFrameBytes + segmentFrameBytes + 4 + limits.protocolMessageBytesMax <=
    limits.payloadBytesMax,
  "a payload can hold the longest message",
);

/** Whether a payload can hold the segment, alone if need be. */
export function fitsPayload(segment: Segment): boolean {
  return (
    payloadFrameBytes + segmentBytes(segment) <= limits.payloadBytesMax &&
    protocolMessageCount(segment) <= limits.protocolMessagesMax
  );
}

/** Maximum size of a segment in an encoded payload, in bytes. */
export function segmentBytes(segment: Segment): number {
  return segment.lengths.length + segment.data.length + segmentFrameBytes;
}

/** Longest message of a kind, bytes. Plain application messages (kind 0) have a limit of their own. */
function messageBytesMaxFor(kind: number): number {
  return kind === 0 ? limits.messageBytesMax : limits.protocolMessageBytesMax;
}

/** Packs messages into a segment. Each must be within the size limit of its kind. */
export function segmentOf(kind: number, messages: readonly Uint8Array[]): Segment {
  const lengths = new Uint8Array(messages.length * 4);
  const view = new DataView(lengths.buffer);
  for (const [i, message] of messages.entries()) {
    assert(message.length <= messageBytesMaxFor(kind), "a message is within its size limit");
    view.setUint32(4 * i, message.length, true);
  }
  return { kind, lengths, data: concatBytes(messages) };
}

/** The messages of a valid segment in order, as views. */
export function* messagesOf(segment: Segment): Generator<Uint8Array> {
  const view = new DataView(
    segment.lengths.buffer,
    segment.lengths.byteOffset,
    segment.lengths.byteLength,
  );
  let offset = 0;
  for (let i = 0; i < segment.lengths.length; i += 4) {
    const length = view.getUint32(i, true);
    yield segment.data.subarray(offset, offset + length);
    offset += length;
  }
  assert(offset === segment.data.length, "the lengths add up to the data");
}

/** Total length of the messages, or −1 if one exceeds the limit of its kind. */
function sumOfLengths(kind: number, lengths: Uint8Array): number {
  const bytesMax = messageBytesMaxFor(kind);
  const view = new DataView(lengths.buffer, lengths.byteOffset, lengths.byteLength);
  let sum = 0;
  for (let i = 0; i < lengths.length; i += 4) {
    const length = view.getUint32(i, true);
    if (length > bytesMax) return -1;
    sum += length;
  }
  return sum;
}

/** Reads a segment: at least one message, and lengths that add up to the data. */
export const segmentShape: Shape<Segment> = (value, what) => {
  const [kind, lengths, data] = fields(3)(value, what);
  const segment = {
    kind: natural(255)(kind, `${what}.kind`),
    lengths: bytes(limits.payloadBytesMax)(lengths, `${what}.lengths`),
    data: bytes(limits.payloadBytesMax)(data, `${what}.data`),
  };
  require(segment.lengths.length > 0 &&
    segment.lengths.length % 4 === 0, `${what}.lengths holds u32 values`);
  require(sumOfLengths(segment.kind, segment.lengths) ===
    segment.data.length, `${what}.lengths adds up to the data`);
  return segment;
};

/** Bounds the number of protocol messages: each costs every host work, while kind 0 is opaque and cheap. */
const payloadShape: Shape<readonly Segment[]> = (value, what) => {
  const segments = list(segmentShape, limits.segmentsMax)(value, what);
  let protocolMessages = 0;
  for (const segment of segments) protocolMessages += protocolMessageCount(segment);
  require(protocolMessages <=
    limits.protocolMessagesMax, `${what} holds at most ${limits.protocolMessagesMax} protocol messages`);
  return segments;
};

/** Encoded items of the longest payload: its list, and a list of three for each segment. */
const payloadItemsMax = 1 + 4 * limits.segmentsMax;
assert(payloadItemsMax <= limits.decodeItemsMax, "a decoder takes the fullest payload");

/** Reads an untrusted payload. Decoding stops once there are more items than a valid payload can have. */
export function readPayload(payload: Uint8Array): Result<readonly Segment[]> {
  return read(payload, payloadShape, "payload", payloadItemsMax);
}

/** The value that {@link segmentShape} reads. */
export function segmentValue(segment: Segment): Value {
  return [segment.kind, segment.lengths, segment.data];
}

/** Encodes the payload of one of this host's blocks. */
export function encodePayload(segments: readonly Segment[]): Uint8Array {
  const payload = encode(segments.map(segmentValue));
  assert(payload.length <= limits.payloadBytesMax, "a payload is within its size limit");
  return payload;
}
