import { Readable } from "node:stream";
import type { FastifyInstance, FastifyReply, FastifyRequest } from "fastify";
import { isPublicKey, limits } from "../../../../core/base/index.ts";
import { encode, read } from "../../../../core/codec/index.ts";
import {
  messageCount,
  type Segment,
  segmentShape,
  segmentValue,
} from "../../../../core/consensus/index.ts";
import { messageKinds } from "../../../../core/mirror/index.ts";
import { answer, bodyOf, isLoopback, natural, refuseCode } from "../answers.ts";
import { Waiters } from "../limits/waiters.ts";
import type { GatewayHost } from "./host-api.ts";

/** Takes messages for the broadcast, and serves those that are ordered. */
export function messageRoutes(server: FastifyInstance, now: () => GatewayHost): void {
  placeRoute(server, now);
  const waiters = new Waiters();
  server.post("/.smalti/v1/log", { bodyLimit: limits.appendBytesMax }, async (request, reply) => {
    if (!mayAppend(now(), request)) return refuseAppend(reply);
    const segment = read(bodyOf(request), segmentShape, "segment");
    if (!segment.ok) return answer(reply, segment);
    if (segment.value.kind !== messageKinds.application)
      return refuseCode(reply, "BAD_REQUEST", "the log accepts only application messages");
    if (messageCount(segment.value) === 0)
      return refuseCode(reply, "BAD_REQUEST", "the segment has no message");
    return answer(reply, await now().append(segment.value));
  });
  server.post(
    "/.smalti/v1/log/once",
    { bodyLimit: limits.messageBytesMax },
    async (request, reply) => {
      if (!mayAppend(now(), request)) return refuseAppend(reply);
      return answer(reply, await now().appendOnce(bodyOf(request)));
    },
  );
  server.get("/.smalti/v1/log", async (request, reply) => {
    const { from } = request.query as { from?: string };
    const start = natural(from ?? "0");
    if (start === undefined) return refuseCode(reply, "BAD_REQUEST", "from must be an index");
    const stop = new AbortController();
    // The stream ends if another one needs its place. The client then resumes from its last index.
    const leave = waiters.enter(request.ip, () => stop.abort());
    reply.raw.on("close", () => {
      leave();
      stop.abort();
    });
    const frames = await now().tail(start, stop.signal);
    if (!frames.ok) return answer(reply, frames);
    return reply.type("application/octet-stream").send(Readable.from(tailBytes(frames.value)));
  });
}

/** Serves where numbered records of the broadcast are, so that a client need not believe the writer that took them. */
function placeRoute(server: FastifyInstance, now: () => GatewayHost): void {
  server.get("/.smalti/v1/log/once/:client/:sequence", async (request, reply) => {
    const { client, sequence } = request.params as { client: string; sequence: string };
    const number = natural(sequence);
    if (!isPublicKey(client) || number === undefined)
      return refuseCode(reply, "BAD_REQUEST", "name the client's public key and a sequence number");
    const place = await now().appended(client, number);
    if (place === undefined)
      return refuseCode(reply, "NOT_FOUND", "no record of this number is ordered or remembered");
    return reply.header("cache-control", "no-store").send(place);
  });
}

function mayAppend(host: GatewayHost, request: FastifyRequest): boolean {
  return host.appendBy === "anybody" || (host.appendBy === "loopback" && isLoopback(request));
}

function refuseAppend(reply: FastifyReply): unknown {
  const why = "this host does not accept messages from this address (config: [log] append)";
  return refuseCode(reply, "NOT_PERMITTED", why);
}

/** Yields frames: length u32 · CBOR [first index, segments]. */
async function* tailBytes(
  frames: AsyncIterable<{ readonly first: number; readonly segments: readonly Segment[] }>,
): AsyncGenerator<Buffer> {
  for await (const { first, segments } of frames) {
    const bytes = encode([first, segments.map(segmentValue)]);
    const head = Buffer.alloc(4);
    head.writeUInt32BE(bytes.length, 0);
    yield Buffer.concat([head, bytes]);
  }
}
