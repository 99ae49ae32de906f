import type { FastifyInstance, FastifyReply } from "fastify";
import { type Digest, isDigest, limits, type Result } from "../../../core/base/index.ts";
import type { PartReader } from "../content/index.ts";
import { partBytes } from "../content/index.ts";
import {
  answer,
  bodyOf,
  isLoopback,
  type NeighbourReport,
  originOf,
  refuseCode,
  sendThroughBuffer,
} from "../gateway/index.ts";

/** Largest exchange, with as many records as it may have, in bytes. */
const exchangeBytesMax = 1024 + limits.mirrorRecordsAtOnce * (limits.mirrorRecordBytesMax + 8);

/** Largest list of wanted pieces of an update, one bit each, in bytes. */
const bitsMax = 65_536;

/** What hosts of the network exchange outside the order. */
export interface NeighbourHost {
  /** Answers an exchange. Faults: MALFORMED_*, BAD_SIGNATURE. */
  answer(message: Uint8Array): Result<Uint8Array>;
  /** Whether the follower with this name has a place, or gets one now. `origin` is where its requests come from. */
  takes(name: string, origin: string): boolean;
  /**
   * Returns which pieces of an update `by.asker` can fetch from here now: one bit for each, in the order of the change
   * list. `undefined` if that list is not here.
   */
  offers(
    changes: Digest,
    by: { readonly asker: string; readonly origin: string },
    wanted: Uint8Array,
  ): Promise<Uint8Array | undefined>;
  /** Returns what reads bytes of a blob that is stored or still arriving. `undefined` if they are not here yet. */
  part(digest: Digest, start: number, end: number): PartReader | undefined;
  /** Returns the SHA-256 of each chunk of a blob that is still arriving, or of a stored one if they are at hand. */
  chunksOf(digest: Digest): Uint8Array | undefined;
  /** Returns which hosts this one knows, and which it follows. */
  report(): NeighbourReport;
}

/** Serves what hosts exchange outside the order: progress, known hosts, and content that is still arriving. */
export function neighbourRoutes(server: FastifyInstance, now: () => NeighbourHost): void {
  const short = { bodyLimit: exchangeBytesMax };
  server.post("/.smalti/v1/exchange", short, (request, reply): FastifyReply => {
    const said = now().answer(bodyOf(request));
    if (!said.ok) return answer(reply, said);
    return reply
      .header("cache-control", "no-store")
      .type("application/cbor")
      .send(Buffer.from(said.value));
  });
  server.post("/.smalti/v1/offers/:changes", { bodyLimit: bitsMax }, async (request, reply) => {
    const { changes } = request.params as { changes: string };
    const { by = request.ip } = request.query as { by?: string };
    const asker = by.slice(0, 64);
    // All hosts of a test network share the loopback address, so each name counts as an origin.
    const origin = isLoopback(request) ? asker : originOf(request.ip);
    const offered = isDigest(changes)
      ? await now().offers(changes, { asker, origin }, bodyOf(request))
      : undefined;
    if (offered === undefined) return refuseCode(reply, "NOT_FOUND", "no such change list is here");
    return reply
      .header("cache-control", "no-store")
      .type("application/octet-stream")
      .send(Buffer.from(offered));
  });
  server.get("/.smalti/v1/blobs/:digest/part", async (request, reply) => {
    const { digest } = request.params as { digest: string };
    const { bytes } = request.query as { bytes?: string };
    const [, start, end] = /^(\d{1,15})-(\d{1,15})$/.exec(String(bytes)) ?? [];
    const [from, to] = [Number(start), Number(end)];
    if (!isDigest(digest) || !(from < to) || to - from > partBytes)
      return refuseCode(reply, "BAD_REQUEST", `bytes must be START-END, up to ${partBytes}`);
    const part = now().part(digest, from, to);
    if (part === undefined) return refuseCode(reply, "NOT_FOUND", "these bytes are not here yet");
    reply.header("cache-control", "no-store").type("application/octet-stream");
    return sendThroughBuffer(request, reply.header("content-length", to - from), part);
  });
  server.get("/.smalti/neighbours.json", (_, reply) =>
    reply.header("cache-control", "no-store").send(now().report()),
  );
}
