import type { FastifyInstance } from "fastify";
import { isDigest, isPublicKey, limits } from "../../../core/base/index.ts";
import {
  auditReportEndpoint,
  evidenceEndpoint,
  evidenceListEndpoint,
  type MirrorsReport,
  mirrorListRoute,
  mirrorsEndpoint,
  type NeighbourReport,
  opinionsEndpoint,
  type PossessionChallenge,
  pardonEndpoint,
  possessionEndpoint,
  submitEvidenceEndpoint,
} from "../../shared/api/index.ts";
import { FairLimiter } from "../../shared/async/index.ts";
import { bodyOf, refuseCode, runFairly, sendResult } from "../gateway/index.ts";
import type { AuditReports } from "./audit-reports.ts";
import type { EvidenceService } from "./evidence-service.ts";
import type { MirrorList } from "./mirror-list.ts";
import type { PossessionService } from "./possession-service.ts";

/** Possession proofs that are computed at the same time, and likewise submitted proofs that are verified and stored. */
const proofsAtOnce = 8;

interface AccountabilityServices {
  readonly evidence: EvidenceService;
  readonly possession: PossessionService;
  readonly audits: AuditReports;
  readonly mirrors: MirrorList;
  readonly neighbours: { report(): NeighbourReport };
}

/** Serves opinions and proofs of misbehaviour. Clients need not trust them: proofs verify by themselves. */
export function accountabilityRoutes(
  server: FastifyInstance,
  current: () => AccountabilityServices,
): void {
  mirrorRoutes(server, current);
  server.get(opinionsEndpoint.route, async (_, reply) =>
    reply.header("cache-control", "no-store").send(await current().evidence.report()),
  );
  server.get(evidenceListEndpoint.route, async (_, reply) =>
    reply
      .header("cache-control", "no-store")
      .send({ evidence: await current().evidence.evidence() }),
  );
  server.get(evidenceEndpoint.route, (request, reply) => {
    const { id } = request.params as { id: string };
    if (!isDigest(id)) return refuseCode(reply, "NOT_FOUND", "this host has no such evidence");
    const wire = current().evidence.proof(id);
    if (!wire.ok) return refuseCode(reply, wire.error.code, wire.error.detail);
    return reply
      .header("cache-control", "public, max-age=31536000, immutable")
      .type("application/cbor")
      .send(Buffer.from(wire.value));
  });
  const submissions = new FairLimiter(proofsAtOnce);
  server.post(
    submitEvidenceEndpoint.route,
    { bodyLimit: limits.evidenceBytesMax },
    async (request, reply) => {
      const submit = () => current().evidence.submit(bodyOf(request));
      return sendResult(reply, await runFairly(request, submissions, submit));
    },
  );
  server.post(pardonEndpoint.route, async (request, reply) =>
    sendResult(reply, current().evidence.pardon(bodyOf(request))),
  );
  const limiter = new FairLimiter(proofsAtOnce);
  server.get(possessionEndpoint.route, async (request, reply) => {
    const { digest } = request.params as { digest: string };
    const challenge = parseChallenge(request.query as Record<string, unknown>);
    if (!isDigest(digest) || challenge === undefined)
      return refuseCode(reply, "BAD_REQUEST", "digest and nonce must be 64 hex digits each");
    const proof = await runFairly(request, limiter, () =>
      current().possession.respond(digest, challenge),
    );
    return sendResult(reply, proof);
  });
  server.get(auditReportEndpoint.route, async (request, reply) => {
    const { writer } = request.params as { writer: string };
    const report = isPublicKey(writer) ? await current().audits.get(writer) : undefined;
    if (report === undefined)
      return refuseCode(reply, "NOT_FOUND", "this host has no audit report of that writer");
    return reply
      .header("cache-control", "no-store")
      .type("application/cbor")
      .send(Buffer.from(report));
  });
}

/** Lists the hosts that serve this network. */
function mirrorRoutes(server: FastifyInstance, current: () => AccountabilityServices): void {
  server.get(mirrorsEndpoint.route, async (_, reply) => {
    await current().mirrors.refresh();
    const known = current()
      .neighbours.report()
      .neighbours.filter(({ isMet }) => isMet);
    return reply.header("cache-control", "max-age=30").send({
      mirrors: current().mirrors.rows(),
      known,
      static: current().mirrors.staticRows(),
    } satisfies MirrorsReport);
  });
  // One URL per line, the format of apt's mirror lists. Mirrors with a known problem are left out.
  server.get(mirrorListRoute.route, (_, reply) => {
    void current().mirrors.refresh();
    const healthy = current()
      .mirrors.rows()
      .filter(({ problem }) => problem === undefined);
    return reply
      .header("cache-control", "max-age=30")
      .type("text/plain; charset=utf-8")
      .send(healthy.map(({ url }) => `${url}/\n`).join(""));
  });
}

/** Parses `?nonce=HEX`, and the optional `bytes=START-END` and `at=HEIGHT/TREE/PATH`. */
function parseChallenge({
  nonce,
  bytes,
  at,
}: Record<string, unknown>): PossessionChallenge | undefined {
  if (!isDigest(nonce)) return undefined;
  const [, start, end] = /^(\d{1,15})-(\d{1,15})$/.exec(String(bytes)) ?? [];
  const [, height, path] = /^(\d{1,15})\/(.+)$/s.exec(String(at)) ?? [];
  return {
    nonce,
    part: start === undefined ? undefined : [Number(start), Number(end)],
    at: path === undefined ? undefined : { height: Number(height), path },
  };
}
