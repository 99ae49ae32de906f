import { assert, type Digest, fromHex, limits, ok, type Result } from "../base/index.ts";
import {
  bytes,
  digest,
  encode,
  list,
  messageFields,
  natural,
  optional,
  read,
  require,
  type Shape,
  type Value,
} from "../codec/index.ts";
import {
  type Ref,
  refShape,
  refValue,
  type SignedHeader,
  signedHeaderShape,
  signedHeaderValue,
} from "./block.ts";
import { type CommitRange, commitRangeShape, commitRangeValue } from "./commit-range.ts";

/** The messages by which writers agree on the order, one per frame. */
export type DagMessage =
  /** The handshake: the first message on every link, in both directions. */
  | {
      readonly type: "hello";
      readonly group: Digest;
      readonly epoch: number;
      /** "Send me your own blocks above this round." */
      readonly fromRound: number;
      readonly lastCommit: number;
      /** The newest block of the addressee that the sender has (`dag.md` §12). */
      readonly recipientNewest: SignedHeader | undefined;
      /** The sender's own newest block. */
      readonly senderNewest: SignedHeader | undefined;
    }
  | { readonly type: "block"; readonly wire: Uint8Array }
  | { readonly type: "fetch"; readonly refs: readonly Ref[] }
  | { readonly type: "blocks"; readonly wires: readonly Uint8Array[] }
  /** Requests one more round. Sent by a recovering writer that has payload and may not sign the current round. */
  | { readonly type: "nudge" }
  | { readonly type: "sync"; readonly after: number }
  | { readonly type: "range"; readonly range: CommitRange }
  /**
   * Blocks that the sender has, though their author does not build on them. A receiver with a twin responds with it.
   */
  | { readonly type: "seen"; readonly refs: readonly Ref[] }
  /** Requests the list of the receiver's blocks from this round on. Sent by a host whose order stalls. */
  | { readonly type: "inventory-wanted"; readonly fromRound: number }
  | { readonly type: "inventory"; readonly refs: readonly Ref[] };

/** Message codes. The host's own messages use the numbers in between. */
const codes = {
  hello: 0,
  fetch: 2,
  blocks: 3,
  sync: 4,
  range: 5,
  nudge: 7,
  seen: 13,
  "inventory-wanted": 14,
  inventory: 15,
} as const;

function headerOrNull(signed: SignedHeader | undefined): Value {
  return signed === undefined ? null : signedHeaderValue(signed);
}

/** Encodes a message as one frame. */
export function encodeDagMessage(message: DagMessage): Uint8Array {
  switch (message.type) {
    case "hello":
      return encode([
        codes.hello,
        fromHex(message.group),
        message.epoch,
        message.fromRound,
        message.lastCommit,
        headerOrNull(message.recipientNewest),
        headerOrNull(message.senderNewest),
      ]);
    case "block":
      return blockFrame(message.wire);
    case "inventory-wanted":
      return encode([codes[message.type], message.fromRound]);
    case "fetch":
    case "seen":
    case "inventory":
      return encode([codes[message.type], message.refs.map(refValue)]);
    case "blocks":
      return encode([codes.blocks, message.wires]);
    case "nudge":
      return encode([codes.nudge]);
    case "sync":
      return encode([codes.sync, message.after]);
    case "range":
      return encode([codes.range, commitRangeValue(message.range)]);
  }
}

const wireShape: Shape<Uint8Array> = bytes(limits.payloadBytesMax + limits.headerBytesMax + 256);

const shapes: Readonly<Record<number, Shape<DagMessage>>> = {
  [codes.hello]: (value, what) => {
    const [, group, epoch, fromRound, lastCommit, recipientNewest, senderNewest] = messageFields(7)(
      value,
      what,
    );
    return {
      type: "hello",
      group: digest(group, `${what}.group`),
      epoch: natural()(epoch, `${what}.epoch`),
      fromRound: natural(2 ** 32)(fromRound, `${what}.fromRound`),
      lastCommit: natural()(lastCommit, `${what}.lastCommit`),
      recipientNewest:
        optional(signedHeaderShape)(recipientNewest, `${what}.recipientNewest`) ?? undefined,
      senderNewest: optional(signedHeaderShape)(senderNewest, `${what}.senderNewest`) ?? undefined,
    };
  },
  [codes.fetch]: (value, what) => ({
    type: "fetch",
    refs: list(refShape, limits.fetchRefsMax)(messageFields(2)(value, what)[1], what),
  }),
  [codes.blocks]: (value, what) => ({
    type: "blocks",
    wires: list(wireShape, limits.fetchRefsMax)(messageFields(2)(value, what)[1], what),
  }),
  [codes.seen]: (value, what) => ({
    type: "seen",
    refs: list(refShape, limits.fetchRefsMax)(messageFields(2)(value, what)[1], what),
  }),
  [codes["inventory-wanted"]]: (value, what) => ({
    type: "inventory-wanted",
    fromRound: natural(2 ** 32 - 1)(messageFields(2)(value, what)[1], what),
  }),
  [codes.inventory]: (value, what) => ({
    type: "inventory",
    refs: list(refShape, limits.inventoryRefsMax)(messageFields(2)(value, what)[1], what),
  }),
  [codes.nudge]: (value, what) => {
    messageFields(1)(value, what);
    return { type: "nudge" };
  },
  [codes.sync]: (value, what) => ({
    type: "sync",
    after: natural()(messageFields(2)(value, what)[1], what),
  }),
  [codes.range]: (value, what) => ({
    type: "range",
    range: commitRangeShape(messageFields(2)(value, what)[1], what),
  }),
};

const messageShape: Shape<DagMessage> = (value, what) => {
  require(Array.isArray(value) && typeof value[0] === "number", `${what} has a type`);
  const shape = shapes[value[0]];
  require(shape !== undefined, `${what} is of a known type`);
  return shape(value, what);
};

/** First byte of a block's frame. The block follows as it is, so that most of the traffic is decoded only once. */
const blockMark = 0xff;

function blockFrame(wire: Uint8Array): Uint8Array {
  const frame = new Uint8Array(wire.length + 1);
  frame[0] = blockMark;
  frame.set(wire, 1);
  return frame;
}

/** Bound: the fixed set of message codes. */
const knownCodes: ReadonlySet<number> = new Set(Object.values(codes));
assert(knownCodes.size === Object.keys(codes).length, "every message has a code of its own");
assert(knownCodes.size === Object.keys(shapes).length, "every message can be decoded");
assert(Math.max(...knownCodes) < 24, "CBOR encodes a message code in one byte");
assert(5 * limits.inventoryRefsMax < limits.decodeItemsMax, "decoders accept all inventories");

/** Whether a frame is a {@link DagMessage}: a block, or a short array that begins with one of the codes. */
export function isDagMessage(frame: Uint8Array): boolean {
  const [head = 0, code = -1] = frame;
  return head === blockMark || (head > 0x80 && head < 0x98 && knownCodes.has(code));
}

/** Decodes a frame from a peer. Error codes: MALFORMED_*, NOT_CANONICAL. */
export function decodeDagMessage(frame: Uint8Array): Result<DagMessage> {
  if (frame[0] === blockMark) return ok({ type: "block", wire: frame.subarray(1) });
  return read(frame, messageShape, "message");
}
