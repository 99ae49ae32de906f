import type { FastifyInstance } from "fastify";
import { isDigest } from "../../../../core/base/index.ts";
import {
  commitsEndpoint,
  type FollowerPosition,
  findingsRoute,
  genesisEndpoint,
  type HeadProof,
  type HeadReply,
  type HeightRow,
  type HeightsPage,
  headEndpoint,
  heightAtEndpoint,
  heightsEndpoint,
  policyEndpoint,
  statusEndpoint,
  updateStatusEndpoint,
} from "../../../shared/api/index.ts";
import { FairLimiter } from "../../../shared/async/index.ts";
import { clientOf, runFairly, waitForFairShare } from "../limits/fair-share.ts";
import { Waiters } from "../limits/waiters.ts";
import { parseNatural, refuseCode, sendBytes } from "../responses.ts";
import type { GatewayHost } from "./host-api.ts";
import { updateStatus } from "./receipt.ts";
import { refusedReleaseRoute } from "./refused-release-route.ts";

/** Serves the genesis, the status, the head and the commits of a host, and the outcome of updates. */
export function hostRoutes(server: FastifyInstance, currentHost: () => GatewayHost): void {
  server.get(genesisEndpoint.route, (_, reply) =>
    reply.type("application/json").send(currentHost().genesisText),
  );
  server.get(statusEndpoint.route, async (request, reply) => {
    const { health: mode } = request.query as { health?: unknown };
    const host = currentHost();
    return reply
      .header("cache-control", "no-store")
      .send(
        mode === undefined ? host.status() : await host.health.report({ probes: mode === "probe" }),
      );
  });
  server.get(findingsRoute.route, async (_, reply) =>
    reply.header("cache-control", "no-store").send(await currentHost().health.findings()),
  );
  headRoute(server, currentHost);
  followRoute(server, currentHost);
  refusedReleaseRoute(server, currentHost);
  historyRoutes(server, currentHost);
  const waiters = new Waiters();
  server.get(updateStatusEndpoint.route, async (request, reply) => {
    const { id } = request.params as { id: string };
    if (!isDigest(id))
      return refuseCode(reply, "BAD_REQUEST", "an update ID must be 64 hex digits");
    return waiters.run(request, reply, async (wait) => {
      await currentHost().settled(id, wait);
      if (wait.ms > 0) await waitForFairShare(request);
      return reply.header("cache-control", "no-store").send(updateStatus(currentHost(), id));
    });
  });
}

function headRoute(server: FastifyInstance, currentHost: () => GatewayHost): void {
  const waiters = new Waiters();
  server.get(headEndpoint.route, async (request, reply) => {
    const query = request.query as { height?: string; after?: string };
    return waiters.run(request, reply, async (wait) => {
      const after = parseNatural(query.after);
      if (after !== undefined) {
        await currentHost().nextHead(after, wait);
        await waitForFairShare(request);
      }
      const height = parseNatural(query.height);
      const proof = headProof(currentHost(), height);
      if (proof === undefined)
        return refuseCode(
          reply,
          "NOT_FOUND",
          height === undefined
            ? "nothing has been published yet, as far as this host knows"
            : `this host does not serve height ${height}`,
        );
      const { evidence } = currentHost();
      return reply.header("cache-control", "no-store").send({
        ...proof,
        host: evidence.key,
        convicted: evidence.avoided(),
      } satisfies HeadReply);
    });
  });
}

/** Returns the proof of the newest served state, or of the one at `height`. */
function headProof(host: GatewayHost, height: number | undefined): HeadProof | undefined {
  const { head, served, servedHeight, archive } = host;
  if (head === undefined || served === undefined) return undefined;
  if (height === undefined) return archive.newestProof(served);
  return height > servedHeight ? undefined : archive.proof(height, head);
}

function followRoute(server: FastifyInstance, currentHost: () => GatewayHost): void {
  const waiters = new Waiters();
  const headerRequests = new FairLimiter(1);
  server.get(commitsEndpoint.route, async (request, reply) => {
    const query = request.query as Readonly<Record<string, string | undefined>>;
    const commit = parseNatural(query["after"]);
    const size = parseNatural(query["size"] ?? "0");
    const leaseS =
      query["lease"] === undefined ? Number.MAX_SAFE_INTEGER : parseNatural(query["lease"]);
    if (commit === undefined || size === undefined || leaseS === undefined)
      return refuseCode(reply, "BAD_REQUEST", "after, size and lease must be numbers");
    const { by: followerName, tell: mode } = query;
    if (mode === "headers")
      return sendBytes(
        reply,
        await runFairly(request, headerRequests, () => currentHost().commitHeaders(commit)),
      );
    const client = clientOf(request);
    if (
      followerName !== undefined &&
      !currentHost().neighbours.admitFollower(followerName.slice(0, 64), client)
    )
      return refuseCode(
        reply,
        "NO_PLACE",
        "this host has no free follower slot; follow another host",
      );
    const isLazy = mode === "progress";
    const bytesMax = parseNatural(query["bytes"]);
    return waiters.run(request, reply, async (wait) => {
      return sendBytes(
        reply,
        await currentHost().follow(
          { commit, size, leaseS, isLazy, bytesMax, client, ...parseEpochPosition(query) },
          wait,
        ),
      );
    });
  });
}

function parseEpochPosition({
  group,
  epoch,
  known,
}: Readonly<Record<string, string | undefined>>): Pick<
  FollowerPosition,
  "group" | "epoch" | "known"
> {
  const isGroup = group !== undefined && isDigest(group);
  return {
    group: isGroup ? group : undefined,
    epoch: parseNatural(epoch),
    known: parseNatural(known),
  };
}

/** The number of heights that one request may scan. The response says where to continue. */
const heightsScannedMax = 10_000;

/** Returns the newest heights below `below`, of one tree or of all. There may be more below `next`. */
function heightsBelow(
  host: GatewayHost,
  below: number,
  { tree, limit }: { readonly tree: string | undefined; readonly limit: number },
): HeightsPage {
  const heights: HeightRow[] = [];
  let scanned = 0;
  for (const record of host.archive.heights(below)) {
    if (heights.length >= limit || scanned++ >= heightsScannedMax)
      return { heights, next: record.height + 1 };
    if (tree !== undefined && record.tree !== tree) continue;
    const { height, tsMs, tree: treeName, by: update, changesBytes } = record;
    heights.push({ height, tsMs, tree: treeName, update, changesBytes });
  }
  return { heights };
}

function historyRoutes(server: FastifyInstance, currentHost: () => GatewayHost): void {
  server.get(heightsEndpoint.route, (request, reply) => {
    const query = request.query as { tree?: string; below?: string; limit?: string };
    const limit = Math.min(parseNatural(query.limit) ?? 50, 1000);
    const below = parseNatural(query.below) ?? currentHost().servedHeight + 1;
    const page = heightsBelow(currentHost(), below, { tree: query.tree, limit });
    return reply.header("cache-control", "no-store").send(page);
  });
  server.get(heightAtEndpoint.route, async (request, reply) => {
    const tsMs = parseNatural((request.query as { ms?: string }).ms);
    if (tsMs === undefined)
      return refuseCode(reply, "BAD_REQUEST", "ms must be a time in POSIX milliseconds");
    const height = await currentHost().heightAt(tsMs);
    return reply.header("cache-control", "no-store").send({ height });
  });
  server.get(policyEndpoint.route, (_, reply) => {
    const { version, administrators, publishers } = currentHost().policy;
    return reply.header("cache-control", "no-store").send({ version, administrators, publishers });
  });
}
