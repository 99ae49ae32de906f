import {
  type Author,
  assert,
  Author as authorOf,
  type Digest,
  fromHex,
  limits,
  type Result,
} from "../base/index.ts";
import {
  bytes,
  digest,
  encode,
  list,
  messageFields,
  natural,
  read,
  require,
  type Shape,
} from "../codec/index.ts";

/** A frame that a writer broadcasts, in transit through relays. */
export interface RelayedFrame {
  readonly from: Author;
  readonly frame: Uint8Array;
  /** The writers to which the recipient relays it. */
  readonly to: readonly Author[];
}

/** A message of the relay protocol between writers. */
export type RelayMessage =
  /** The sender accepts notices, and relays frames. */
  | { readonly type: "relays" }
  /** The sender broadcast a frame with this digest. Another writer will relay it. */
  | { readonly type: "notice"; readonly digest: Digest }
  | ({ readonly type: "relayed" } & RelayedFrame)
  /** Requests an announced frame that did not arrive. */
  | { readonly type: "wanted"; readonly digest: Digest };

/** Message types on the wire. Hosts that do not know numbers from 128 on ignore them. */
const codes = { relays: 128, notice: 129, relayed: 130, wanted: 131 } as const;

/** Longest frame that is relayed: the largest block or request. */
export const relayedBytesMax: number = limits.payloadBytesMax + 2 * limits.headerBytesMax;
assert(relayedBytesMax < limits.frameBytesMax / 2, "a relayed frame fits a frame");

/** Encodes a message as one frame. */
export function encodeRelayMessage(message: RelayMessage): Uint8Array {
  switch (message.type) {
    case "relays":
      return encode([codes.relays]);
    case "notice":
    case "wanted":
      return encode([codes[message.type], fromHex(message.digest)]);
    case "relayed":
      assert(message.frame.length <= relayedBytesMax, "peers accept this length");
      return encode([codes.relayed, message.from, message.frame, [...message.to]]);
  }
}

/** Whether a frame is a {@link RelayMessage}: an array whose first item is one of the codes. */
export function isRelayMessage([head = 0, size, kind = 0]: Uint8Array): boolean {
  return (
    head > 0x80 && head < 0x98 && size === 0x18 && kind >= codes.relays && kind <= codes.wanted
  );
}

const authorShape: Shape<Author> = (value, what) =>
  authorOf(natural(limits.committeeWritersMax - 1)(value, what));

const messageShape: Shape<RelayMessage> = (value, what) => {
  require(Array.isArray(value), `${what} is an array`);
  switch (value[0]) {
    case codes.relays:
      messageFields(1)(value, what);
      return { type: "relays" };
    case codes.notice:
      return { type: "notice", digest: digest(messageFields(2)(value, what)[1], what) };
    case codes.wanted:
      return { type: "wanted", digest: digest(messageFields(2)(value, what)[1], what) };
    default: {
      require(value[0] === codes.relayed, `${what} is of a known type`);
      const [, from, frame, recipients] = messageFields(4)(value, what);
      const to = list(authorShape, limits.committeeWritersMax)(recipients, `${what}.to`);
      require(new Set(to).size === to.length, `${what}.to names each writer once`);
      return {
        type: "relayed",
        from: authorShape(from, `${what}.from`),
        frame: bytes(relayedBytesMax)(frame, `${what}.frame`),
        to,
      };
    }
  }
};

/** Decodes a frame for which {@link isRelayMessage} holds. Error codes: MALFORMED_*, NOT_CANONICAL. */
export function decodeRelayMessage(wire: Uint8Array): Result<RelayMessage> {
  return read(wire, messageShape, "message");
}
