import { assert, limits, type Result } from "../base/index.ts";
import {
  bytes,
  encode,
  exactBytes,
  messageFields,
  natural,
  read,
  require,
  type Shape,
} from "../codec/index.ts";

/** A message between writers that does not belong to the consensus algorithm. One frame holds one message. */
export type HostMessage =
  | {
      readonly type: "cosignature";
      readonly size: number;
      readonly root: Uint8Array;
      readonly timeS: number;
      readonly signature: Uint8Array;
    }
  /** Liveness probe to a writer whose blocks are late. */
  | { readonly type: "probe" }
  /** The response to a probe. */
  | { readonly type: "probed" }
  /** A signed opinion that is not ordered yet. */
  | { readonly type: "opinion"; readonly wire: Uint8Array }
  /** A proof of misbehaviour. */
  | { readonly type: "evidence"; readonly wire: Uint8Array }
  /** The sender's position on a split plan: the plan, whether it consents, and its signature once it joined. */
  | { readonly type: "split"; readonly wire: Uint8Array };

/** Message types on the wire. The missing numbers belong to the consensus algorithm. */
const codes = {
  cosignature: 6,
  probe: 8,
  probed: 9,
  opinion: 10,
  evidence: 11,
  split: 12,
} as const;

const numbers = Object.values(codes);
assert(new Set(numbers).size === numbers.length, "no two types of messages share a number");

/** Longest `wire` that a peer accepts, in bytes. */
const wireBytesMax = {
  opinion: 1024,
  evidence: limits.evidenceBytesMax,
  split: 2 * limits.appendBytesMax,
} as const;
assert(limits.splitPlanBytesMax + 128 < wireBytesMax.split, "a signed plan fits a message");

/** Encodes a message as one frame. */
export function encodeHostMessage(message: HostMessage): Uint8Array {
  switch (message.type) {
    case "probe":
    case "probed":
      return encode([codes[message.type]]);
    case "opinion":
    case "evidence":
    case "split":
      assert(message.wire.length <= wireBytesMax[message.type], "peers accept this length");
      return encode([codes[message.type], message.wire]);
    case "cosignature":
      return encode([
        codes.cosignature,
        message.size,
        message.root,
        message.timeS,
        message.signature,
      ]);
  }
}

/** The shape of a message without fields. */
function emptyMessageShape<T extends "probe" | "probed">(type: T): Shape<{ readonly type: T }> {
  return (value, what) => {
    messageFields(1)(value, what);
    return { type };
  };
}

/** The shape of a message with one field of bytes. */
function wireMessageShape<T extends "opinion" | "evidence" | "split">(
  type: T,
): Shape<{ readonly type: T; readonly wire: Uint8Array }> {
  const wire = bytes(wireBytesMax[type]);
  return (value, what) => ({ type, wire: wire(messageFields(2)(value, what)[1], what) });
}

const shapes: Readonly<Record<number, Shape<HostMessage>>> = {
  [codes.probe]: emptyMessageShape("probe"),
  [codes.probed]: emptyMessageShape("probed"),
  [codes.opinion]: wireMessageShape("opinion"),
  [codes.evidence]: wireMessageShape("evidence"),
  [codes.split]: wireMessageShape("split"),
  [codes.cosignature]: (value, what) => {
    const [, size, root, timeS, signature] = messageFields(5)(value, what);
    return {
      type: "cosignature",
      size: natural()(size, `${what}.size`),
      root: exactBytes(32)(root, `${what}.root`),
      timeS: natural(2 ** 48 - 1)(timeS, `${what}.timeS`),
      signature: exactBytes(64)(signature, `${what}.signature`),
    };
  },
};

assert(Object.keys(shapes).length === numbers.length, "every type of message can be read");

const messageShape: Shape<HostMessage> = (value, what) => {
  require(Array.isArray(value) && typeof value[0] === "number", `${what} has a type`);
  const shape = shapes[value[0]];
  require(shape !== undefined, `${what} is of a known type`);
  return shape(value, what);
};

/**
 * Whether a frame is a message of a later release that hosts may ignore: an array whose first item, the number of its
 * kind, is 128 to 255.
 */
export function isLaterMessage([head = 0, size, kind = 0]: Uint8Array): boolean {
  return head > 0x80 && head < 0x98 && size === 0x18 && kind >= 0x80;
}

/** Decodes a frame that does not belong to the consensus algorithm. Error codes: MALFORMED_*, NOT_CANONICAL. */
export function decodeHostMessage(frame: Uint8Array): Result<HostMessage> {
  return read(frame, messageShape, "message");
}
