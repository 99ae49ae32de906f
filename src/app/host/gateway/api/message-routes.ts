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
import {
  appendEndpoint,
  appendedEndpoint,
  appendOnceEndpoint,
  tailRoute,
} from "../../../shared/api/index.ts";
import { boundPieces } from "../limits/large-responses.ts";
import { Waiters } from "../limits/waiters.ts";
import { bodyOf, isLoopback, parseNatural, refuseCode, sendResult } from "../responses.ts";
import type { GatewayHost } from "./host-api.ts";

/** Chained records that may wait for their predecessors. Each has at most 64 KiB. */
const waitingRecordsMax = 256;

/** Accepts messages for the broadcast, and serves those that are ordered. */
export function messageRoutes(server: FastifyInstance, currentHost: () => GatewayHost): void {
  recordPositionRoute(server, currentHost);
  const waiters = new Waiters();
  const chainedRecords = new Waiters(waitingRecordsMax);
  const options = { bodyLimit: limits.appendBytesMax };
  server.post(appendEndpoint.route, options, async (request, reply) => {
    if (!mayAppend(currentHost(), request)) return refuseAppend(reply);
    const segment = read(bodyOf(request), segmentShape, "segment");
    if (!segment.ok) return sendResult(reply, segment);
    if (segment.value.kind !== messageKinds.application)
      return refuseCode(reply, "BAD_REQUEST", "the log accepts only application messages");
    if (messageCount(segment.value) === 0)
      return refuseCode(reply, "BAD_REQUEST", "the segment has no message");
    return sendResult(reply, await currentHost().append(segment.value));
  });
  server.post(
    appendOnceEndpoint.route,
    { bodyLimit: limits.messageBytesMax },
    async (request, reply) => {
      if (!mayAppend(currentHost(), request)) return refuseAppend(reply);
      const position = await chainedRecords.run(request, reply, (wait) =>
        currentHost().appendOnce(bodyOf(request), wait),
      );
      return sendResult(reply, position);
    },
  );
  server.get(tailRoute.route, async (request, reply) => {
    const { from } = request.query as { from?: string };
    const start = parseNatural(from ?? "0");
    if (start === undefined) return refuseCode(reply, "BAD_REQUEST", "from must be an index");
    const stop = new AbortController();
    // The stream ends if another one needs its slot. The client then resumes from its last index.
    const release = waiters.enter(request.ip, () => stop.abort());
    reply.raw.on("close", () => {
      release();
      stop.abort();
    });
    const frames = await currentHost().tail(start, stop.signal);
    if (!frames.ok) return sendResult(reply, frames);
    reply.header("cache-control", "no-store").header("x-accel-buffering", "no");
    return reply
      .type("application/octet-stream")
      .send(Readable.from(boundPieces(request, encodeFrames(frames.value))));
  });
}

/** Serves the positions of numbered records, so that a client need not trust the writer that accepted them. */
function recordPositionRoute(server: FastifyInstance, currentHost: () => GatewayHost): void {
  const waiters = new Waiters();
  server.get(appendedEndpoint.route, async (request, reply) => {
    const { client, sequence } = request.params as { client: string; sequence: string };
    const number = parseNatural(sequence);
    if (!isPublicKey(client) || number === undefined)
      return refuseCode(
        reply,
        "BAD_REQUEST",
        "the path must contain the client's public key and a sequence number",
      );
    const position = await waiters.run(request, reply, (wait) =>
      currentHost().appended(client, number, wait),
    );
    if (position === undefined)
      return refuseCode(
        reply,
        "NOT_FOUND",
        "no record with this sequence number is ordered, or it is no longer remembered",
      );
    return reply.header("cache-control", "no-store").send(position);
  });
}

function mayAppend(host: GatewayHost, request: FastifyRequest): boolean {
  return host.appendBy === "anybody" || (host.appendBy === "loopback" && isLoopback(request));
}

function refuseAppend(reply: FastifyReply): unknown {
  const message = "this host does not accept messages from this address (config: [log] append)";
  return refuseCode(reply, "NOT_PERMITTED", message);
}

/** Yields frames: length u32 · CBOR [first index, segments]. */
async function* encodeFrames(
  frames: AsyncIterable<{ readonly first: number; readonly segments: readonly Segment[] }>,
): AsyncGenerator<Buffer> {
  for await (const { first, segments } of frames) {
    const bytes = encode([first, segments.map(segmentValue)]);
    const header = Buffer.alloc(4);
    header.writeUInt32BE(bytes.length, 0);
    yield Buffer.concat([header, bytes]);
  }
}
