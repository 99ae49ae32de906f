import type { FastifyInstance, FastifyReply } from "fastify";
import { type Digest, isDigest, limits, type Result } from "../../../../core/base/index.ts";
import { originOf } from "../../../../io/dial/index.ts";
import {
  exchangeEndpoint,
  type NeighbourReport,
  neighboursEndpoint,
  offerBytesMax,
  offersEndpoint,
  partBytesMax,
  partRoute,
} from "../../../shared/api/index.ts";
import { sendThroughBuffer } from "../files/stream-response.ts";
import { bodyOf, isLoopback, refuseCode, sendResult } from "../responses.ts";

/** Size limit of a gossip message with the maximum number of mirror records, bytes. */
const exchangeBytesMax = 1024 + limits.mirrorRecordsAtOnce * (limits.mirrorRecordBytesMax + 8);

/** What the hosts of a network exchange outside consensus. */
export interface NeighbourHost {
  /** Responds to a gossip message. Error codes: MALFORMED_*, BAD_SIGNATURE. */
  respond(message: Uint8Array): Result<Uint8Array>;
  /**
   * Whether the follower with this name has a follower slot, or gets one now. `origin` is where its requests come from.
   */
  admitFollower(name: string, origin: string): boolean;
  /**
   * Returns a bitmap of the pieces of an update that the requester can fetch from this host now, in the order of the
   * change list. `undefined` if that list is not stored.
   */
  offers(
    changes: Digest,
    requester: { readonly requester: string; readonly origin: string },
    wanted: Uint8Array,
  ): Promise<Uint8Array | undefined>;
  /**
   * Returns a reader for bytes of a blob that is stored or still arriving. `undefined` if they have not arrived yet.
   */
  part(
    digest: Digest,
    start: number,
    end: number,
  ): ((buffer: Buffer) => AsyncGenerator<Uint8Array>) | undefined;
  /** Returns the SHA-256 of each chunk of a blob that is still arriving, or of a stored one if that list is cached. */
  chunksOf(digest: Digest): Uint8Array | undefined;
  /** Returns which hosts this one knows, and which it follows. */
  report(): NeighbourReport;
}

/** Serves what hosts exchange outside consensus: progress, known hosts, and content that is still arriving. */
export function neighbourRoutes(server: FastifyInstance, currentHost: () => NeighbourHost): void {
  const options = { bodyLimit: exchangeBytesMax };
  server.post(exchangeEndpoint.route, options, (request, reply): FastifyReply => {
    const response = currentHost().respond(bodyOf(request));
    if (!response.ok) return sendResult(reply, response);
    return reply
      .header("cache-control", "no-store")
      .type("application/cbor")
      .send(Buffer.from(response.value));
  });
  server.post(offersEndpoint.route, { bodyLimit: offerBytesMax }, async (request, reply) => {
    const { changes } = request.params as { changes: string };
    const { by = request.ip } = request.query as { by?: string };
    const requester = by.slice(0, 64);
    // All hosts of a test network share the loopback address, so each name counts as an origin.
    const origin = isLoopback(request) ? requester : originOf(request.ip);
    const offered = isDigest(changes)
      ? await currentHost().offers(changes, { requester, origin }, bodyOf(request))
      : undefined;
    if (offered === undefined)
      return refuseCode(reply, "NOT_FOUND", "this host does not have that change list");
    return reply
      .header("cache-control", "no-store")
      .type("application/octet-stream")
      .send(Buffer.from(offered));
  });
  server.get(partRoute.route, async (request, reply) => {
    const { digest } = request.params as { digest: string };
    const { bytes } = request.query as { bytes?: string };
    const [, start, end] = /^(\d{1,15})-(\d{1,15})$/.exec(String(bytes)) ?? [];
    const from = Number(start);
    const to = Number(end);
    if (!isDigest(digest) || !(from < to) || to - from > partBytesMax)
      return refuseCode(
        reply,
        "BAD_REQUEST",
        `bytes must be START-END, and span at most ${partBytesMax} bytes`,
      );
    const part = currentHost().part(digest, from, to);
    if (part === undefined)
      return refuseCode(reply, "NOT_FOUND", "this host does not have that byte range yet");
    reply.header("cache-control", "no-store").type("application/octet-stream");
    return sendThroughBuffer(request, reply.header("content-length", to - from), part);
  });
  server.get(neighboursEndpoint.route, (_, reply) =>
    reply.header("cache-control", "no-store").send(currentHost().report()),
  );
}
