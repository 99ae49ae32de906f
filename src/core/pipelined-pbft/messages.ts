import { assert, type Digest, fromHex, limits, type Result } from "../base/index.ts";
import {
  bytes,
  digest,
  encode,
  fields,
  list,
  messageFields,
  natural,
  optional,
  read,
  require,
  type Shape,
  type Value,
} from "../codec/index.ts";
import type { RecordName } from "../consensus/index.ts";
import { batchWire, requestWire } from "./batch.ts";
import { type BatchChain, chainShape, chainValue } from "./range.ts";
import {
  type NewView,
  newViewShape,
  newViewValue,
  type ViewChange,
  viewChangeShape,
  viewChangeValue,
} from "./view-change.ts";
import {
  certificateShape,
  certificateValue,
  type Tip,
  type Vote,
  type VoteCertificate,
  voteShape,
  voteValue,
} from "./vote.ts";

/** The sender's last accepted batch and its clock, piggybacked on most messages. */
export interface SenderStatus {
  readonly accepted: number;
  readonly clockMs: number;
}

/** Messages between writers, one in each frame. */
export type PbftMessage =
  /** The handshake: the first message on every link, in both directions. */
  | ({
      readonly type: "hello";
      readonly group: Digest;
      readonly epoch: number;
      readonly view: number;
      readonly tip: Pick<Tip, "view" | "index" | "digest">;
      readonly certificate: VoteCertificate | undefined;
      /** The receiver's latest vote that the sender has. */
      readonly recipientNewest: Vote | undefined;
    } & SenderStatus)
  | { readonly type: "request"; readonly wire: Uint8Array }
  /** Pre-prepare: the primary's proposal, with its own vote for it. */
  | ({ readonly type: "propose"; readonly batch: Uint8Array; readonly vote: Vote } & SenderStatus)
  | ({ readonly type: "vote"; readonly vote: Vote } & SenderStatus)
  | { readonly type: "certificate"; readonly certificate: VoteCertificate }
  | ({
      readonly type: "view-change";
      readonly change: ViewChange;
      readonly certificate: VoteCertificate | undefined;
    } & SenderStatus)
  /** New-view: the primary starts a view. */
  | { readonly type: "new-view"; readonly newView: NewView }
  | { readonly type: "fetch"; readonly names: readonly RecordName[] }
  | { readonly type: "records"; readonly wires: readonly Uint8Array[] }
  | { readonly type: "sync"; readonly after: number }
  | { readonly type: "range"; readonly range: BatchChain }
  /**
   * Requests batches up to `until`, even without payload, and a retransmission of everything in flight. Sent by a
   * writer that is recovering or has caught up.
   */
  | { readonly type: "nudge"; readonly until: number };

/** Codes of the messages. Beyond 23 they take two bytes, which distinguishes these messages from all others. */
const codes = {
  hello: 0x40,
  request: 0x41,
  propose: 0x42,
  vote: 0x43,
  certificate: 0x44,
  "view-change": 0x45,
  "new-view": 0x46,
  fetch: 0x47,
  records: 0x48,
  sync: 0x49,
  range: 0x4a,
  nudge: 0x4b,
} as const;

function orNull<T>(value: T | undefined, write: (value: T) => Value): Value {
  return value === undefined ? null : write(value);
}

function messageValues(message: PbftMessage): readonly Value[] {
  switch (message.type) {
    case "hello":
      return [
        fromHex(message.group),
        message.epoch,
        message.view,
        [message.tip.view, message.tip.index, fromHex(message.tip.digest)],
        orNull(message.certificate, certificateValue),
        orNull(message.recipientNewest, voteValue),
        message.accepted,
        message.clockMs,
      ];
    case "request":
      return [message.wire];
    case "propose":
      return [message.batch, voteValue(message.vote), message.accepted, message.clockMs];
    case "vote":
      return [voteValue(message.vote), message.accepted, message.clockMs];
    case "certificate":
      return [certificateValue(message.certificate)];
    case "view-change":
      return [
        viewChangeValue(message.change),
        orNull(message.certificate, certificateValue),
        message.accepted,
        message.clockMs,
      ];
    case "new-view":
      return [newViewValue(message.newView)];
    case "fetch":
      return [message.names.map(({ place: position, digest: name }) => [position, fromHex(name)])];
    case "records":
      return [message.wires];
    case "sync":
      return [message.after];
    case "range":
      return [chainValue(message.range)];
    case "nudge":
      return [message.until];
  }
}

/** Encodes a message as one frame. */
export function encodePbftMessage(message: PbftMessage): Uint8Array {
  const frame = encode([codes[message.type], ...messageValues(message)]);
  assert(isPbftMessage(frame), "peers recognise the message");
  return frame;
}

const nameShape: Shape<RecordName> = (value, what) => {
  const [position, name] = fields(2)(value, what);
  return { place: natural()(position, `${what}.position`), digest: digest(name, `${what}.digest`) };
};

const clockShape = natural(2 ** 48 - 1);

function readStatus(
  accepted: Value | undefined,
  clockMs: Value | undefined,
  what: string,
): SenderStatus {
  return {
    accepted: natural()(accepted, `${what}.accepted`),
    clockMs: clockShape(clockMs, `${what}.clockMs`),
  };
}

const partWire = bytes(limits.payloadBytesMax + 512);

const shapes: Readonly<Record<number, Shape<PbftMessage>>> = {
  [codes.hello]: (value, what) => {
    const [, group, epoch, view, tip, certificate, newest, accepted, clockMs] = messageFields(9)(
      value,
      what,
    );
    const [tipView, index, batch] = fields(3)(tip, `${what}.tip`);
    return {
      type: "hello",
      group: digest(group, `${what}.group`),
      epoch: natural()(epoch, `${what}.epoch`),
      view: natural(2 ** 32 - 1)(view, `${what}.view`),
      tip: {
        view: natural(2 ** 32 - 1)(tipView, `${what}.tip.view`),
        index: natural()(index, `${what}.tip.index`),
        digest: digest(batch, `${what}.tip.digest`),
      },
      certificate: optional(certificateShape)(certificate, `${what}.certificate`) ?? undefined,
      recipientNewest: optional(voteShape)(newest, `${what}.recipientNewest`) ?? undefined,
      ...readStatus(accepted, clockMs, what),
    };
  },
  [codes.request]: (value, what) => ({
    type: "request",
    wire: requestWire(messageFields(2)(value, what)[1], what),
  }),
  [codes.propose]: (value, what) => {
    const [, batch, vote, accepted, clockMs] = messageFields(5)(value, what);
    return {
      type: "propose",
      batch: batchWire(batch, `${what}.batch`),
      vote: voteShape(vote, `${what}.vote`),
      ...readStatus(accepted, clockMs, what),
    };
  },
  [codes.vote]: (value, what) => {
    const [, vote, accepted, clockMs] = messageFields(4)(value, what);
    return {
      type: "vote",
      vote: voteShape(vote, `${what}.vote`),
      ...readStatus(accepted, clockMs, what),
    };
  },
  [codes.certificate]: (value, what) => ({
    type: "certificate",
    certificate: certificateShape(messageFields(2)(value, what)[1], what),
  }),
  [codes["view-change"]]: (value, what) => {
    const [, change, certificate, accepted, clockMs] = messageFields(5)(value, what);
    return {
      type: "view-change",
      change: viewChangeShape(change, `${what}.change`),
      certificate: optional(certificateShape)(certificate, `${what}.certificate`) ?? undefined,
      ...readStatus(accepted, clockMs, what),
    };
  },
  [codes["new-view"]]: (value, what) => ({
    type: "new-view",
    newView: newViewShape(messageFields(2)(value, what)[1], what),
  }),
  [codes.fetch]: (value, what) => ({
    type: "fetch",
    names: list(nameShape, limits.fetchRefsMax)(messageFields(2)(value, what)[1], what),
  }),
  [codes.records]: (value, what) => ({
    type: "records",
    wires: list(partWire, limits.fetchRefsMax)(messageFields(2)(value, what)[1], what),
  }),
  [codes.sync]: (value, what) => ({
    type: "sync",
    after: natural()(messageFields(2)(value, what)[1], what),
  }),
  [codes.range]: (value, what) => ({
    type: "range",
    range: chainShape(messageFields(2)(value, what)[1], what),
  }),
  [codes.nudge]: (value, what) => ({
    type: "nudge",
    until: natural()(messageFields(2)(value, what)[1], what),
  }),
};

const messageShape: Shape<PbftMessage> = (value, what) => {
  require(Array.isArray(value) && typeof value[0] === "number", `${what} has a type`);
  const shape = shapes[value[0]];
  require(shape !== undefined, `${what} is of a known type`);
  return shape(value, what);
};

/** Bound: the fixed set of message codes. */
const knownCodes: ReadonlySet<number> = new Set(Object.values(codes));
assert(knownCodes.size === Object.keys(codes).length, "every message has a code of its own");
assert(Math.min(...knownCodes) > 23 && Math.max(...knownCodes) < 256, "every code takes two bytes");
assert(Object.keys(shapes).length === knownCodes.size, "every message can be read");

/** Whether a frame holds such a message: a short array that begins with one of the codes. */
export function isPbftMessage([head = 0, size, code = -1]: Uint8Array): boolean {
  return head > 0x80 && head < 0x98 && size === 0x18 && knownCodes.has(code);
}

/** Reads one frame from a peer. Error codes: MALFORMED_*, NOT_CANONICAL. */
export function decodePbftMessage(frame: Uint8Array): Result<PbftMessage> {
  return read(frame, messageShape, "message");
}
