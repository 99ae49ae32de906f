import { followResponseShape } from "../../src/app/host/sync/index.ts";
import { commitsEndpoint } from "../../src/app/shared/api/index.ts";
import { concatBytes, type Prng } from "../../src/core/base/index.ts";
import { arrayHead, encode, read } from "../../src/core/codec/index.ts";
import type { Protocol } from "../../src/core/consensus/index.ts";
import type { HttpServer } from "../kernel/http.ts";

/** Flips a bit in the first byte string of this length, at any depth. */
function withFirstAltered(range: Uint8Array, length: number): Uint8Array {
  const bytes = Buffer.from(range);
  const head = Buffer.from([0x58, length]);
  const offset = bytes.indexOf(head) + head.length;
  bytes[offset] = (bytes[offset] ?? 0) ^ 1;
  return bytes;
}

/**
 * Returns what makes a server lie about batches. It alters the first digest of a range, which names the batch that the
 * range continues, or its first signature. Otherwise it leaves the range to `falsify`.
 */
export function rangeLiar(
  protocol: Protocol,
  random: Prng,
  falsify: (range: Uint8Array, victim: string) => Uint8Array,
): (honest: HttpServer) => HttpServer {
  const alter = (body: Uint8Array, victim: string): Uint8Array => {
    const response = read(body, followResponseShape(protocol), "response");
    // A lie without batches would only make the victim turn to another source.
    if (!response.ok || protocol.isEmptyRange(response.value.range)) return body;
    const range = encode(protocol.rangeValue(response.value.range));
    const length = [32, 64][random.below(4)];
    const lie = length === undefined ? falsify(range, victim) : withFirstAltered(range, length);
    return concatBytes([arrayHead(2), lie, encode(response.value.note)]);
  };
  return (honest) => async (request) => {
    const reply = await honest(request);
    const hasRange =
      request.route === commitsEndpoint.route && reply !== "silence" && "body" in reply;
    return hasRange ? { body: alter(reply.body, request.from) } : reply;
  };
}
