import type { FastifyInstance, FastifyReply, FastifyRequest } from "fastify";
import { type Digest, isDigest, limits, ok } from "../../../core/base/index.ts";
import type { Splice } from "../../../io/ports/index.ts";
import {
  approveEndpoint,
  changePolicyEndpoint,
  decodeCopies,
  earlyFetchEndpoint,
  missingBlobsEndpoint,
  openUpdateEndpoint,
  pendingEndpoint,
  relayEndpoint,
  storedContentEndpoint,
  submitUpdateEndpoint,
  timelineEndpoint,
  uploadBlobsEndpoint,
  uploadChangesEndpoint,
  uploadEndpoint,
  uploadLargeRoute,
  uploadOffsetEndpoint,
  waitingEndpoint,
} from "../../shared/api/index.ts";
import { FairLimiter } from "../../shared/async/index.ts";
import { BlobStreamReader, borrowPieces } from "../../shared/http/index.ts";
import { bodyOf, refuseCode, runFairly, sendResult } from "../gateway/index.ts";
import { isOutdatedClient } from "../repository-guard/index.ts";
import type { ApprovalService } from "./approval-service.ts";
import type { PrefetchService } from "./prefetch-service.ts";
import { chainHostsMax } from "./relay-sender.ts";
import type { RelayService } from "./relay-service.ts";
import type { StoredContentReports } from "./stored-content.ts";
import { receiveUpload, type StreamedUploadDeps } from "./streamed-upload.ts";
import type { TimelineService } from "./timeline-service.ts";
import type { UploadService } from "./upload-service.ts";
import type { WaitingService } from "./waiting-service.ts";

type Handler = (request: FastifyRequest, reply: FastifyReply) => Promise<FastifyReply>;
/** A handler that receives the upload service, and the digests in the URL. */
type UploadHandler = (
  target: { readonly uploads: UploadService; readonly id: Digest; readonly digest: Digest },
  request: FastifyRequest,
  reply: FastifyReply,
) => Promise<FastifyReply>;

/** The services behind the routes for publishers. */
export interface PublishingServices extends Pick<StreamedUploadDeps, "blobs" | "intake"> {
  /** Only writers have one. */
  readonly uploads: UploadService | undefined;
  readonly prefetch: PrefetchService;
  readonly relays: RelayService;
  readonly stored: StoredContentReports;
  readonly approvals: ApprovalService;
  readonly waiting: WaitingService;
  readonly timelines: TimelineService;
}

/** Serves publishers. Hosts that are not writers respond with NOT_A_WRITER. */
export function publishRoutes(server: FastifyInstance, current: () => PublishingServices): void {
  const withUploads = (handle: UploadHandler): Handler =>
    requireWriter(() => current().uploads, handle);
  const recordOptions = { bodyLimit: limits.messageBytesMax };
  server.post(
    openUpdateEndpoint.route,
    recordOptions,
    withUploads(async ({ uploads }, request, reply) => {
      const isOutdated = isOutdatedClient(request.headers);
      const opened = await uploads.open(bodyOf(request), { isOutdated });
      const writer = current().prefetch.name;
      return sendResult(reply, opened.ok ? ok({ ...opened.value, writer }) : opened);
    }),
  );
  server.post(earlyFetchEndpoint.route, recordOptions, async (request, reply) =>
    sendResult(reply, await current().prefetch.fetch(bodyOf(request))),
  );
  server.post(
    changePolicyEndpoint.route,
    recordOptions,
    withUploads(async (target, request, reply) =>
      sendResult(reply, await target.uploads.submitPolicy(bodyOf(request))),
    ),
  );
  server.get(
    missingBlobsEndpoint.route,
    withUploads(async ({ uploads, id }, _, reply) => {
      const missing = await uploads.missing(id, limits.bulkDigestsMax);
      return missing.ok ? reply.send({ missing: missing.value }) : sendResult(reply, missing);
    }),
  );
  server.post(
    submitUpdateEndpoint.route,
    withUploads(async ({ uploads, id }, _, reply) => sendResult(reply, await uploads.submit(id))),
  );
  server.get(pendingEndpoint.route, (request, reply) =>
    reply
      .header("cache-control", "no-store")
      .send({ pending: current().approvals.rows((request.query as { tree?: unknown }).tree) }),
  );
  server.get(waitingEndpoint.route, async (_, reply) =>
    reply.header("cache-control", "no-store").send(await current().waiting.report()),
  );
  timelineRoute(server, () => current().timelines);
  server.post(approveEndpoint.route, recordOptions, async (request, reply) =>
    sendResult(reply, await current().approvals.approve(bodyOf(request))),
  );
  contentRoutes(server, withUploads);
  streamRoutes(server, current, withUploads);
}

function streamRoutes(
  server: FastifyInstance,
  current: () => PublishingServices,
  withUploads: (handle: UploadHandler) => Handler,
): void {
  server.post(
    uploadEndpoint.route,
    withUploads(async ({ uploads }, request, reply) => {
      const stream = new BlobStreamReader(request.raw);
      const isCheckWanted = (request.query as { check?: unknown }).check === "1";
      const isOutdated = isOutdatedClient(request.headers);
      const deps = { ...current(), uploads, isCheckWanted, isOutdated };
      const result = await receiveUpload(stream, deps);
      void stream.discard();
      return sendResult(reply, result);
    }),
  );
  server.post(relayEndpoint.route, async (request, reply) => {
    const { via: tags = "" } = request.query as { via?: unknown };
    const via = tags === "" ? [] : String(tags).split("-");
    if (via.length > chainHostsMax || !via.every((tag) => /^[0-9a-f]{8}$/.test(tag)))
      return refuseCode(reply, "BAD_REQUEST", `via must list up to ${chainHostsMax} host tags`);
    const stream = new BlobStreamReader(request.raw);
    const abort = (): void => void request.raw.destroy();
    const result = await current().relays.receive({ stream, via, abort });
    void stream.discard();
    return sendResult(reply, result);
  });
  server.get(storedContentEndpoint.route, async (request, reply) => {
    const { id } = request.params as { id: string };
    const report = isDigest(id) ? await current().stored.report(id) : undefined;
    if (report === undefined) return refuseCode(reply, "NOT_FOUND", "no such update is pending");
    return sendResult(reply, ok(report));
  });
}

function timelineRoute(server: FastifyInstance, current: () => TimelineService): void {
  // Each request reads many batches.
  const searches = new FairLimiter(1);
  server.get(timelineEndpoint.route, async (request, reply) => {
    const { id } = request.params as { id: string };
    if (!isDigest(id)) return refuseCode(reply, "BAD_REQUEST", "an id must be 64 hex digits");
    return sendResult(reply, await runFairly(request, searches, () => current().timeline(id)));
  });
}

function contentRoutes(
  server: FastifyInstance,
  withUploads: (handle: UploadHandler) => Handler,
): void {
  server.put(
    uploadChangesEndpoint.route,
    withUploads(async ({ uploads, id }, request, reply) =>
      sendResult(reply, await uploads.putChanges(id, request.raw)),
    ),
  );
  server.post(
    uploadBlobsEndpoint.route,
    withUploads(async ({ uploads, id }, request, reply) =>
      sendResult(reply, await uploads.putBlobs(id, request.raw)),
    ),
  );
  server.get(
    uploadOffsetEndpoint.route,
    withUploads(async ({ uploads, id, digest }, _, reply) => {
      const offset = await uploads.offset(id, digest);
      return offset.ok ? reply.send({ offset: offset.value }) : sendResult(reply, offset);
    }),
  );
  server.put(
    uploadLargeRoute.route,
    withUploads(async ({ uploads, id, digest }, request, reply) => {
      const offset = Number((request.query as { offset?: string }).offset ?? 0);
      if (!Number.isSafeInteger(offset) || offset < 0) {
        return refuseCode(reply, "BAD_REQUEST", "offset must be a number of bytes");
      }
      const base = parseSplice(request.query as Record<string, string>);
      if (base === "bad")
        return refuseCode(
          reply,
          "BAD_REQUEST",
          "base must be a digest, prefix and suffix numbers of bytes, and copies ascending ranges",
        );
      const blob = { digest, offset, ...(base === undefined ? {} : { base }) };
      return sendResult(reply, await uploads.putLarge(id, blob, borrowPieces(request.raw)));
    }),
  );
}

function parseSplice({
  base,
  prefix,
  suffix,
  copies: text,
}: Record<string, string | undefined>): Splice | "bad" | undefined {
  if (base === undefined) return undefined;
  const first = Number(prefix);
  const last = Number(suffix);
  const isBytes = (count: number): boolean => Number.isSafeInteger(count) && count >= 0;
  const copies = decodeCopies(text);
  if (text !== undefined && copies === undefined) return "bad";
  return isDigest(base) && isBytes(first) && isBytes(last)
    ? { digest: base, prefix: first, suffix: last, ...(copies && { copies }) }
    : "bad";
}

function requireWriter(current: () => UploadService | undefined, handle: UploadHandler): Handler {
  return async (request, reply) => {
    const uploads = current();
    if (uploads === undefined) {
      return refuseCode(reply, "NOT_A_WRITER", "this host is a reader; publish to a writer");
    }
    const { id = "", digest = "" } = request.params as { id?: string; digest?: string };
    const isBad = (text: string): boolean => text !== "" && !isDigest(text);
    if (isBad(id) || isBad(digest)) {
      return refuseCode(reply, "BAD_REQUEST", "ids and digests must be 64 hex digits");
    }
    return handle({ uploads, id: id as Digest, digest: digest as Digest }, request, reply);
  };
}
