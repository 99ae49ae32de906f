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
/** A handler that gets the publish desk, and the digests in the URL. */
type DeskHandler = (
  at: { readonly desk: Desk; readonly id: Digest; readonly digest: Digest },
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

/** Serves publishers. Hosts that are not writers answer NOT_A_WRITER. */
export function publishRoutes(server: FastifyInstance, now: () => PublishingServices): void {
  const on = (handle: DeskHandler): Handler => withDesk(() => now().desk, handle);
  const records = { bodyLimit: limits.messageBytesMax };
  server.post(
    base,
    records,
    on(async ({ desk }, request, reply) => {
      const opened = await desk.open(bodyOf(request));
      const writer = now().fetches.name;
      return answer(reply, opened.ok ? ok({ ...opened.value, writer }) : opened);
    }),
  );
  server.post("/.smalti/v1/fetches", records, async (request, reply) =>
    answer(reply, await now().fetches.fetch(bodyOf(request))),
  );
  server.post(
    "/.smalti/v1/policy",
    records,
    on(async (at, request, reply) => answer(reply, await at.desk.policy(bodyOf(request)))),
  );
  server.get(
    `${base}/:id/missing`,
    on(async ({ desk: d, id }, _, reply) => {
      const missing = await d.missing(id, limits.bulkDigestsMax);
      return missing.ok ? reply.send({ missing: missing.value }) : answer(reply, missing);
    }),
  );
  server.post(
    `${base}/:id/submit`,
    on(async ({ desk: d, id }, _, reply) => answer(reply, await d.submit(id))),
  );
  server.get("/.smalti/v1/pending", (_, reply) =>
    reply.header("cache-control", "no-store").send({ pending: now().approvals.rows() }),
  );
  server.get("/.smalti/v1/waiting", async (_, reply) =>
    reply.header("cache-control", "no-store").send(await now().waiting.report()),
  );
  timelineRoute(server, () => now().ways);
  server.post("/.smalti/v1/approvals", records, (request, reply) =>
    answer(reply, now().approvals.approve(bodyOf(request))),
  );
  contentRoutes(server, on);
}

function timelineRoute(server: FastifyInstance, now: () => Ways): void {
  // Each request reads many batches.
  const searches = new FairLimiter(1);
  server.get(`${base}/:id/way`, async (request, reply) => {
    const { id } = request.params as { id: string };
    if (!isDigest(id)) return refuseCode(reply, "BAD_REQUEST", "an id must be 64 hex digits");
    return answer(reply, await runFairly(request, searches, () => now().of(id)));
  });
}

function contentRoutes(server: FastifyInstance, on: (handle: DeskHandler) => Handler): void {
  server.put(
    `${base}/:id/changes`,
    on(async ({ desk, id }, request, reply) =>
      answer(reply, await desk.putChanges(id, request.raw)),
    ),
  );
  server.post(
    `${base}/:id/blobs`,
    on(async ({ desk, id }, request, reply) => answer(reply, await desk.putBlobs(id, request.raw))),
  );
  server.get(
    `${base}/:id/blobs/:digest`,
    on(async ({ desk, id, digest }, _, reply) => {
      const offset = await desk.offset(id, digest);
      return offset.ok ? reply.send({ offset: offset.value }) : answer(reply, offset);
    }),
  );
  server.put(
    `${base}/:id/blobs/:digest`,
    on(async ({ desk, id, digest }, request, reply) => {
      const offset = Number((request.query as { offset?: string }).offset ?? 0);
      if (!Number.isSafeInteger(offset) || offset < 0) {
        return refuseCode(reply, "BAD_REQUEST", "offset must be a number of bytes");
      }
      const base = baseOf(request.query as Record<string, string>);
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

function baseOf({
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

function withDesk(now: () => Desk | undefined, handle: DeskHandler): Handler {
  return async (request, reply) => {
    const desk = now();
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
