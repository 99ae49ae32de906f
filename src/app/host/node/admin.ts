import type { IncomingHttpHeaders } from "node:http";
import { isIP } from "node:net";
import Fastify, { type FastifyInstance, type FastifyReply } from "fastify";
import { fail, fromBase64, isDigest, limits, type Result } from "../../../core/base/index.ts";
import { opinions } from "../../../core/opinion/index.ts";
import {
  addresseeHeader,
  adminStatusRoute,
  applyTakedownsEndpoint,
  type BlobStoreReport,
  blobStoreEndpoint,
  collectGarbageEndpoint,
  healthRoute,
  joinSplitEndpoint,
  livenessRoute,
  metricsRoute,
  migrateBlobsEndpoint,
  proposeSplitEndpoint,
  readinessRoute,
  resumeEpochEndpoint,
  setOpinionEndpoint,
  versionRoute,
} from "../../shared/api/index.ts";
import { kindOfSymptom, symptomFinding } from "../../shared/health/index.ts";
import type { SplitService } from "../committee/index.ts";
import { splitEndpoint, version } from "../config/index.ts";
import { fsckRoutes } from "../fsck/index.ts";
import { listenOn, withoutSchemas } from "../gateway/index.ts";
import type { HostStore } from "../store/index.ts";
import type { Epoch } from "./epoch.ts";
import {
  accountabilityFeature,
  epochsFeature,
  retentionFeature,
  splitsFeature,
  takedownFeature,
} from "./features.ts";
import type { HostContext } from "./host-context.ts";
import type { LastFindings } from "./update-metrics.ts";
import { updateDiskMetrics, updateFindings, updateMetrics } from "./update-metrics.ts";

/** The report of a host without a bucket. */
const onDisk: Pick<BlobStoreReport, "in"> = { in: "disk" };

function sendResult(reply: FastifyReply, result: Result<unknown>): FastifyReply {
  if (result.ok) return reply.send({ ok: true, ...(result.value as object | undefined) });
  if (reply.statusCode < 400) reply.code(400);
  return reply.send({ code: result.error.code, message: result.error.detail });
}

/** Opens the admin port: health, readiness, metrics and the operator's requests. It must never be public. */
export async function openAdmin(
  { config, metrics, nodeKey }: Pick<HostContext, "config" | "metrics" | "nodeKey">,
  current: () => Epoch,
): Promise<{ readonly server: FastifyInstance; readonly port: number }> {
  const { host: address, port } = splitEndpoint(config.admin.listen);
  const server = Fastify({
    ...withoutSchemas,
    bodyLimit: limits.requestBytesMax,
    forceCloseConnections: true,
  });
  server.addHook("onRequest", async (request, reply) => {
    const reason = browserRequestFault(request, [...config.admin.hosts, address]);
    return reason === undefined
      ? undefined
      : sendResult(reply.code(403), fail("FOREIGN_PAGE", reason));
  });
  server.addHook("onRequest", async (request, reply) => {
    const addressee = request.headers[addresseeHeader] ?? nodeKey.publicKey;
    if (addressee === nodeKey.publicKey) return undefined;
    const reason = `another host, ${config.moniker}, listens on this admin port; start the one that you mean, with an [admin] listen of its own`;
    return sendResult(reply.code(409), fail("OTHER_HOST", reason));
  });
  const lastSeen: LastFindings = { findings: [] };
  server.get(healthRoute.route, (_, reply) => reply.send({ ok: true }));
  server.get(livenessRoute.route, (_, reply) => reply.send({ ok: true }));
  server.get(readinessRoute.route, async (_, reply) => {
    const { moniker, health } = await current().gateway.health.report({ isPrivate: true });
    const why = health.symptoms.find((one) => kindOfSymptom(one).isUnready)?.evidence;
    const findings = health.symptoms.map((one) => symptomFinding(moniker, one));
    return reply.code(why === undefined ? 200 : 503).send({ ok: why === undefined, why, findings });
  });
  server.get(versionRoute.route, (_, reply) => reply.send({ version }));
  server.get(adminStatusRoute.route, async (request, reply) => {
    const { gateway } = current();
    return reply.send(
      "health" in (request.query as object)
        ? await gateway.health.report({ isPrivate: true })
        : gateway.status(),
    );
  });
  server.get(metricsRoute.route, async (_, reply) => {
    await updateFindings(current(), lastSeen);
    updateMetrics(current());
    metrics.convicted.set(current().gateway.use(accountabilityFeature).evidence.convictedCount);
    await updateDiskMetrics(current());
    return reply.type(metrics.registry.contentType).send(await metrics.registry.metrics());
  });
  server.post(setOpinionEndpoint.route, (request, reply) => {
    const { about, opinion } = (request.body ?? {}) as { about?: unknown; opinion?: unknown };
    const validOpinion = opinions.find((candidate) => candidate === opinion);
    if (typeof about !== "string" || (validOpinion === undefined && opinion !== "auto"))
      return reply.code(400).send({
        code: "BAD_REQUEST",
        message: `expected about: a writer, and opinion: ${opinions.join(", ")} or auto`,
      });
    return sendResult(
      reply,
      current().gateway.use(accountabilityFeature).evidence.setOpinion(about, validOpinion),
    );
  });
  removalRoutes(server, current);
  fsckRoutes(server, () => {
    const { host, storage } = current();
    const { store, content, fetcher, takedowns, sources } = storage;
    const holding = content.retainer.mirroredTrees.served;
    return { directory: host.home.dataDirectory, store, holding, fetcher, takedowns, sources };
  });
  blobRoutes(server, () => current().storage.store);
  decisionRoutes(server, current);
  return { server, port: await listenOn(server, { host: address, port }) };
}

/** Routes that remove content: garbage collection and takedowns. */
function removalRoutes(server: FastifyInstance, current: () => Epoch): void {
  server.post(collectGarbageEndpoint.route, async (request) => {
    const { dry, acceptLoss } = (request.body ?? {}) as { dry?: unknown; acceptLoss?: unknown };
    const options = { isDry: dry === true };
    const { collector } = current().gateway.use(retentionFeature);
    if (acceptLoss === true && dry !== true) collector.acceptLoss();
    const report = await collector.run(options);
    const erased = await current().gateway.use(takedownFeature).enforcer.eraseNow(options);
    return { ...report, erased };
  });
  server.post(applyTakedownsEndpoint.route, async () => {
    await current().storage.takedowns.choices.reload();
    await current().gateway.use(takedownFeature).enforcer.apply();
    return { ok: true };
  });
}

/** Routes for the operator's decisions on a refounding or a split. */
function decisionRoutes(server: FastifyInstance, current: () => Epoch): void {
  const splits = (): SplitService => current().gateway.use(splitsFeature);
  server.post(resumeEpochEndpoint.route, async (_, reply) => {
    const { gateway, storage } = current();
    const resumed = await gateway.use(epochsFeature).refounding.resume();
    await storage.store.state.flushed();
    return sendResult(reply, resumed);
  });
  server.post(proposeSplitEndpoint.route, async (request, reply) => {
    const { with: name } = (request.body ?? {}) as { with?: unknown };
    if (name !== undefined && typeof name !== "string")
      return sendResult(reply, fail("BAD_REQUEST", "expected with: the name of a writer"));
    return sendResult(reply, await splits().propose(name));
  });
  server.post(joinSplitEndpoint.route, async (request, reply) => {
    const { plan, wire } = (request.body ?? {}) as { plan?: unknown; wire?: unknown };
    const bytes = typeof wire === "string" ? fromBase64(wire) : undefined;
    if (bytes !== undefined) return sendResult(reply, await splits().join(bytes));
    if (isDigest(plan)) return sendResult(reply, await splits().join(plan));
    return sendResult(
      reply,
      fail("BAD_REQUEST", "expected plan: an id, or wire: a plan in base64"),
    );
  });
}

/** Routes that report where the host's content is stored, and move it to the disk or to the bucket. */
function blobRoutes(server: FastifyInstance, current: () => HostStore): void {
  server.get(blobStoreEndpoint.route, (_, reply) =>
    reply.send(current().blobs.cold?.report() ?? onDisk),
  );
  server.post(migrateBlobsEndpoint.route, async (request, reply) => {
    const { in: target } = (request.body ?? {}) as { in?: unknown };
    const { blobs, state } = current();
    const { cold } = blobs;
    if (target !== "disk" && target !== "s3")
      return sendResult(reply, fail("BAD_REQUEST", "expected in: disk or s3"));
    if (cold === undefined && target === "disk") return reply.send(onDisk);
    if (cold === undefined)
      return sendResult(
        reply,
        fail("NO_BUCKET", "this host has no bucket; name one in [blobs] s3 and restart the host"),
      );
    const fault = target === "disk" && (await cold.checkRoom().catch((error: Error) => error));
    if (fault) return sendResult(reply, fail("DISK_FULL", fault.message));
    cold.target = target;
    await state.flushed();
    return reply.send(cold.report());
  });
}

/**
 * Returns why a request may come from a web page instead of the operator; `undefined` if it does not. Pages in a browser
 * that reaches this port can send requests to it too:
 *
 * - A page of another origin cannot hide that: the browser sends `Origin` or `Sec-Fetch-Site`.
 * - An attacker can point a name of its own at this machine (DNS rebinding). For the browser, that page then has the
 *   origin of this port and may read the responses. The browser adds neither header to its `GET`s: the origin is the same,
 *   and `Sec-Fetch-Site` is only for URLs with TLS or on localhost. What the page cannot avoid is its name in `Host`, and
 *   `Accept-Language`: browsers add it to every request, and a script can change its value but not remove it.
 *
 * So a read request without `Accept-Language` may use any name: scrapers and health checks send none. A command needs
 * a known name regardless, so that a browser that omitted the header would let a page read metrics, but not act.
 */
export function browserRequestFault(
  { method, headers }: { readonly method: string; readonly headers: IncomingHttpHeaders },
  names: readonly string[],
): string | undefined {
  const { host, origin, "sec-fetch-site": site } = headers;
  if (origin !== undefined || (site !== undefined && site !== "none" && site !== "same-origin"))
    return "web pages may not use the admin port";
  // Every browser sends `Host`. A health check over HTTP/1.0 need not.
  if (host === undefined) return undefined;
  const isReading = method === "GET" || method === "HEAD";
  if (isReading && headers["accept-language"] === undefined) return undefined;
  const name = host.replace(/:\d*$/, "").toLowerCase();
  const isAddress = isIP(name.replace(/^\[(.*)\]$/, "$1")) > 0;
  if (
    isAddress ||
    name === "localhost" ||
    names.some((candidate) => candidate.toLowerCase() === name)
  )
    return undefined;
  return `the admin port does not answer browsers and commands under the name ${JSON.stringify(name)}; use an IP address or localhost, or add the name to [admin] hosts`;
}
