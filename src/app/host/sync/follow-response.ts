import { fields, optional, type Shape, text, type Value } from "../../../core/codec/index.ts";
import { lineageOf, type Network } from "../../../core/committee/index.ts";
import type { BatchRange, Protocol } from "../../../core/consensus/index.ts";
import type { FollowedEpoch } from "../../shared/api/index.ts";

/** A source's response to a follower: certified batches, and a checkpoint note if there is a new one. */
export interface FollowResponse {
  readonly range: BatchRange;
  readonly note: string | null;
}

/** Names the epoch of the requested batches, and the last epoch of that group that the host has verified. */
export function followedEpoch({ group, epoch }: Network, newest: Network): FollowedEpoch {
  const known = lineageOf(newest).findLast((other) => other.group === group)?.epoch ?? epoch;
  return { group, epoch, known };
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
  if (Array.isArray(value)) return value.map(detached);
  if (!(value instanceof Uint8Array)) return value;
  const copy = new Uint8Array(value);
  // A `Buffer` is decoded further without copies, but costs ten times as much as a short array.
  return copy.length > 64 ? Buffer.from(copy.buffer) : copy;
}
