import { statfs } from "node:fs/promises";
import type { IncomingHttpHeaders } from "node:http";
import { isIP } from "node:net";
import Fastify, { type FastifyInstance, type FastifyReply } from "fastify";
import { fail, fromBase64, isDigest, limits, type Result } from "../../../core/base/index.ts";
import { leaseOf } from "../../../core/crypto/index.ts";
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
  server.get(healthRoute.route, (_, reply) => reply.send({ ok: true }));
  server.get(livenessRoute.route, (_, reply) => reply.send({ ok: true }));
  server.get(readinessRoute.route, (_, reply) => {
    const reason = notReadyReason(current());
    return reply
      .code(reason === undefined ? 200 : 503)
      .send(reason === undefined ? { ok: true } : { ok: false, why: reason });
  });
  server.get(versionRoute.route, (_, reply) => reply.send({ version }));
  server.get(adminStatusRoute.route, (_, reply) => reply.send(current().gateway.status()));
  server.get(metricsRoute.route, async (_, reply) => {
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

/**
 * Returns why the host is not ready. A writer is ready if it signs, has links with a quorum and is not far behind. A
 * reader is ready if it follows a source.
 */
function notReadyReason({ storage: { network }, role, writer, reader }: Epoch): string | undefined {
  if (reader?.upgradeRequired !== undefined) return reader.problem;
  if (reader !== undefined)
    return reader.upstream === undefined
      ? (reader.problem ?? "no source has responded yet")
      : undefined;
  const { submitFault } = writer ?? {};
  if (submitFault !== undefined) return submitFault.detail;
  const links = writer?.vitals.peers.length ?? 0;
  if (links < network.quorum - 1)
    return `links with ${links} of the ${network.quorum - 1} writers needed`;
  return role.state.commit.index < (writer?.vitals.quorumCommit ?? 0) - limits.commitLagMax
    ? "catching up"
    : undefined;
}

async function updateDiskMetrics({ host: { metrics, home } }: Epoch): Promise<void> {
  const { bavail, blocks, bsize } = await statfs(home.dataDirectory);
  metrics.diskFree.set(bavail * bsize);
  metrics.diskSize.set(blocks * bsize);
}

function updateMetrics({ storage, role, writer, reader }: Epoch): void {
  const { metrics, heads, network } = storage;
  const { state } = role;
  metrics.height.set(heads.servedHeight);
  metrics.protocol.set(state.protocol);
  metrics.upgradeRequired.set(reader?.upgradeRequired === undefined ? 0 : 1);
  metrics.commit.set(state.commit.index);
  metrics.messages.set(state.messages);
  metrics.pendingUpdates.set(state.pending.size);
  metrics.logSize.set(heads.newest?.due.size ?? 0);
  metrics.confirmed.set(
    heads.newest === undefined ? 0 : leaseOf(heads.newest.note, network.quorum),
  );
  const vitals = writer?.vitals;
  // A writer whose release has become too old must not keep the value from its last epoch.
  if (reader?.upgradeRequired !== undefined) metrics.signing.reset();
  if (vitals === undefined) return;
  const isOut = ({ about, opinion }: (typeof vitals.opinions)[number]): boolean =>
    opinion !== "ok" || state.convicted.has(about);
  metrics.writersOut.set(vitals.opinions.filter(isOut).length);
  metrics.writersOutMax.set(network.writers.length - network.quorum);
  metrics.round.set(vitals.round);
  metrics.quorumCommit.set(vitals.quorumCommit);
  metrics.signing.set({ role: "writer" }, vitals.isSigning ? 1 : 0);
  metrics.peers.set(vitals.peers.length);
  metrics.pendingBytes.set(vitals.pendingBytes);
  metrics.waitingBlocks.set(vitals.own["waitingBlocks"] ?? 0);
  metrics.graphBlocks.set(vitals.own["graphBlocks"] ?? 0);
  metrics.view.set(vitals.own["view"] ?? 0);
  metrics.backlog.set(vitals.backlog);
  metrics.linkBytes.set(writer?.sentBytes ?? 0);
}
