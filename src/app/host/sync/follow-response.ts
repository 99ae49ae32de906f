import { fields, optional, type Shape, text, type Value } from "../../../core/codec/index.ts";
import type { BatchRange, Protocol } from "../../../core/consensus/index.ts";

/** A source's response to a follower: certified batches, and a checkpoint note if there is a new one. */
export interface FollowResponse {
  readonly range: BatchRange;
  readonly note: string | null;
}

/** Returns the shape that decodes a response. It verifies nothing. */
export function followResponseShape(protocol: Protocol): Shape<FollowResponse> {
  return (value, what) => {
    const [range, note] = fields(2)(detached(value ?? null), what);
    return {
      range: protocol.rangeShape(range, `${what}.range`),
      note: optional(text(65536))(note, `${what}.note`),
    };
  };
}

/** Decoded bytes are views. One that the host keeps would keep the whole response, with any padding, in memory. */
function detached(value: Value): Value {
  if (value instanceof Uint8Array) return Buffer.from(new Uint8Array(value).buffer);
  return Array.isArray(value) ? value.map(detached) : value;
}
