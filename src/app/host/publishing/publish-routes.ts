import type { FastifyInstance, FastifyReply, FastifyRequest } from "fastify";
import { type Digest, isDigest, limits, ok } from "../../../core/base/index.ts";
import type { Splice } from "../../../io/ports/index.ts";
import { FairLimiter } from "../../shared/async/index.ts";
import { lent } from "../../shared/http/index.ts";
import { answer, bodyOf, refuseCode, runFairly } from "../gateway/index.ts";
import type { ApprovalDesk } from "./approval-desk.ts";
import type { FetchDesk } from "./fetch-desk.ts";
import type { Desk } from "./publish-desk.ts";
import type { WaitingDesk } from "./waiting.ts";
import type { Ways } from "./ways.ts";

type Handler = (request: FastifyRequest, reply: FastifyReply) => Promise<FastifyReply>;
/** A handler that receives the upload service, and the digests in the URL. */
type UploadHandler = (
  target: { readonly desk: Desk; readonly id: Digest; readonly digest: Digest },
  request: FastifyRequest,
  reply: FastifyReply,
) => Promise<FastifyReply>;

const base = "/.smalti/v1/updates";

/** The services behind the routes for publishers. */
export interface PublishingServices {
  /** Only writers have one. */
  readonly desk: Desk | undefined;
  readonly fetches: FetchDesk;
  readonly approvals: ApprovalDesk;
  readonly waiting: WaitingDesk;
  readonly ways: Ways;
}

/** Serves publishers. Hosts that are not writers respond with NOT_A_WRITER. */
export function publishRoutes(server: FastifyInstance, current: () => PublishingServices): void {
  const withUploads = (handle: UploadHandler): Handler =>
    requireWriter(() => current().desk, handle);
  const recordOptions = { bodyLimit: limits.messageBytesMax };
  server.post(
    base,
    recordOptions,
    withUploads(async ({ desk }, request, reply) => {
      const opened = await desk.open(bodyOf(request));
      const writer = current().fetches.name;
      return answer(reply, opened.ok ? ok({ ...opened.value, writer }) : opened);
    }),
  );
  server.post("/.smalti/v1/fetches", recordOptions, async (request, reply) =>
    answer(reply, await current().fetches.fetch(bodyOf(request))),
  );
  server.post(
    "/.smalti/v1/policy",
    recordOptions,
    withUploads(async (target, request, reply) =>
      answer(reply, await target.desk.policy(bodyOf(request))),
    ),
  );
  server.get(
    `${base}/:id/missing`,
    withUploads(async ({ desk, id }, _, reply) => {
      const missing = await desk.missing(id, limits.bulkDigestsMax);
      return missing.ok ? reply.send({ missing: missing.value }) : answer(reply, missing);
    }),
  );
  server.post(
    `${base}/:id/submit`,
    withUploads(async ({ desk, id }, _, reply) => answer(reply, await desk.submit(id))),
  );
  server.get("/.smalti/v1/pending", (_, reply) =>
    reply.header("cache-control", "no-store").send({ pending: current().approvals.rows() }),
  );
  server.get("/.smalti/v1/waiting", async (_, reply) =>
    reply.header("cache-control", "no-store").send(await current().waiting.report()),
  );
  timelineRoute(server, () => current().ways);
  server.post("/.smalti/v1/approvals", recordOptions, (request, reply) =>
    answer(reply, current().approvals.approve(bodyOf(request))),
  );
  contentRoutes(server, withUploads);
}

function timelineRoute(server: FastifyInstance, current: () => Ways): void {
  // Each request reads many batches.
  const searches = new FairLimiter(1);
  server.get(`${base}/:id/way`, async (request, reply) => {
    const { id } = request.params as { id: string };
    if (!isDigest(id)) return refuseCode(reply, "BAD_REQUEST", "an id must be 64 hex digits");
    return answer(reply, await runFairly(request, searches, () => current().of(id)));
  });
}

function contentRoutes(
  server: FastifyInstance,
  withUploads: (handle: UploadHandler) => Handler,
): void {
  server.put(
    `${base}/:id/changes`,
    withUploads(async ({ desk, id }, request, reply) =>
      answer(reply, await desk.putChanges(id, request.raw)),
    ),
  );
  server.post(
    `${base}/:id/blobs`,
    withUploads(async ({ desk, id }, request, reply) =>
      answer(reply, await desk.putBlobs(id, request.raw)),
    ),
  );
  server.get(
    `${base}/:id/blobs/:digest`,
    withUploads(async ({ desk, id, digest }, _, reply) => {
      const offset = await desk.offset(id, digest);
      return offset.ok ? reply.send({ offset: offset.value }) : answer(reply, offset);
    }),
  );
  server.put(
    `${base}/:id/blobs/:digest`,
    withUploads(async ({ desk, id, digest }, request, reply) => {
      const offset = Number((request.query as { offset?: string }).offset ?? 0);
      if (!Number.isSafeInteger(offset) || offset < 0) {
        return refuseCode(reply, "BAD_REQUEST", "offset must be a number of bytes");
      }
      const base = parseSplice(request.query as Record<string, string>);
      if (base === "bad")
        return refuseCode(
          reply,
          "BAD_REQUEST",
          "base must be a digest, prefix and suffix numbers of bytes",
        );
      const blob = { digest, offset, ...(base === undefined ? {} : { base }) };
      return answer(reply, await desk.putLarge(id, blob, lent(request.raw)));
    }),
  );
}

function parseSplice({
  base,
  prefix,
  suffix,
}: Record<string, string | undefined>): Splice | "bad" | undefined {
  if (base === undefined) return undefined;
  const [first, last] = [Number(prefix), Number(suffix)];
  const isBytes = (count: number): boolean => Number.isSafeInteger(count) && count >= 0;
  return isDigest(base) && isBytes(first) && isBytes(last)
    ? { digest: base, prefix: first, suffix: last }
    : "bad";
}

function requireWriter(current: () => Desk | undefined, handle: UploadHandler): Handler {
  return async (request, reply) => {
    const desk = current();
    if (desk === undefined) {
      return refuseCode(reply, "NOT_A_WRITER", "this host is a reader; publish to a writer");
    }
    const { id = "", digest = "" } = request.params as { id?: string; digest?: string };
    const isBad = (text: string): boolean => text !== "" && !isDigest(text);
    if (isBad(id) || isBad(digest)) {
      return refuseCode(reply, "BAD_REQUEST", "ids and digests must be 64 hex digits");
    }
    return handle({ desk, id: id as Digest, digest: digest as Digest }, request, reply);
  };
}
