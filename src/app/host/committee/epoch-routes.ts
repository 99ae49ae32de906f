import type { FastifyInstance } from "fastify";
import { isDigest, limits, ok } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";
import {
  contestEndpoint,
  epochEndpoint,
  hopsEndpoint,
  protocolsEndpoint,
  pushHopsEndpoint,
  refoundEndpoint,
  refoundingBaseEndpoint,
  refoundingKeysEndpoint,
  reportReadyEndpoint,
  snapshotOfferEndpoint,
  snapshotPieceEndpoint,
  submitChangeEndpoint,
} from "../../shared/api/index.ts";
import { bodyOf, outflow, parseNatural, refuseCode, sendResult } from "../gateway/index.ts";
import { type HopGate, hopsResponse } from "../sync/index.ts";
import type { MembershipService } from "./membership-service.ts";
import type { ProtocolAnnouncer } from "./protocol-announcer.ts";
import type { RefoundingService } from "./refounding-service.ts";
import type { SnapshotService } from "./snapshot-service.ts";

interface EpochServices {
  readonly network: Pick<Network, "group">;
  readonly store: { readonly state: StateStore };
  readonly hops: HopGate;
  readonly changes: MembershipService;
  readonly protocols: ProtocolAnnouncer;
  readonly snapshots: SnapshotService;
  readonly refounding: RefoundingService;
}

/**
 * Serves the current and the next configuration, and the hops (epoch-change proofs). Accepts changes of the committee.
 */
export function epochRoutes(server: FastifyInstance, current: () => EpochServices): void {
  server.get(hopsEndpoint.route, (request, reply) => {
    const {
      group = current().network.group,
      from = "0",
      limit,
    } = request.query as Record<string, string>;
    const epoch = parseNatural(from);
    const count = limit === undefined ? limits.hopsAtOnce : parseNatural(limit);
    if (!isDigest(group) || epoch === undefined || count === undefined)
      return refuseCode(
        reply,
        "BAD_REQUEST",
        "group must be 64 hex digits, and from and limit numbers",
      );
    return reply
      .header("cache-control", "no-store")
      .type("application/cbor")
      .send(Buffer.from(hopsResponse(current().store.state, { group, from: epoch, limit: count })));
  });
  server.post(
    pushHopsEndpoint.route,
    { bodyLimit: 2 * limits.hopBytesMax },
    async (request, reply) => {
      const { hops } = current();
      const taken = await hops.take(bodyOf(request));
      return sendResult(reply, taken.ok ? ok({ epoch: hops.newest.epoch }) : taken);
    },
  );
  server.get(epochEndpoint.route, (_, reply) =>
    reply.header("cache-control", "no-store").send(current().changes.report()),
  );
  server.get(protocolsEndpoint.route, (_, reply) =>
    reply.header("cache-control", "no-store").send(current().protocols.announcements),
  );
  snapshotRoutes(server, current);
  refoundingRoutes(server, current);
  const options = { bodyLimit: limits.messageBytesMax };
  server.post(submitChangeEndpoint.route, options, (request, reply) =>
    sendResult(reply, current().changes.submitChange(bodyOf(request))),
  );
  server.post(reportReadyEndpoint.route, options, (request, reply) => {
    const result = current().changes.submitReady(bodyOf(request));
    return sendResult(reply, result.ok ? { ok: true, value: { ok: true } } : result);
  });
}

/** Serves the snapshot with which an epoch began: its proof, its list of pieces, and the pieces. */
function snapshotRoutes(server: FastifyInstance, current: () => EpochServices): void {
  server.get(snapshotOfferEndpoint.route, async (_, reply) => {
    const offer = await current().snapshots.offer();
    if (offer === undefined)
      return refuseCode(reply, "NOT_FOUND", "this host has no state snapshot");
    return reply
      .header("cache-control", "no-store")
      .type("application/cbor")
      .send(Buffer.from(offer));
  });
  server.get(snapshotPieceEndpoint.route, async (request, reply) => {
    const { digest } = request.params as { digest: string };
    const bytes = parseNatural((request.query as { bytes?: string }).bytes);
    if (!isDigest(digest) || bytes === undefined || bytes > limits.snapshotListBytesMax)
      return refuseCode(reply, "BAD_REQUEST", "name a piece by its digest and length in bytes");
    const piece = await outflow.queueRead(() => current().snapshots.piece(digest, bytes));
    if (!piece.ok) return sendResult(reply, piece);
    reply.header("cache-control", "public, max-age=31536000, immutable");
    reply.type("application/octet-stream");
    return reply.send(Buffer.from(piece.value));
  });
}

/** Serves what administrators need to refound a network whose committee is lost, and accepts their documents. */
function refoundingRoutes(server: FastifyInstance, current: () => EpochServices): void {
  server.get(refoundingBaseEndpoint.route, (_, reply) => {
    const base = current().refounding.base();
    if (base === undefined)
      return refuseCode(reply, "NOT_FOUND", "this host has no certified checkpoint");
    return reply
      .header("cache-control", "no-store")
      .type("application/cbor")
      .send(Buffer.from(base));
  });
  server.post(refoundingKeysEndpoint.route, { bodyLimit: 256 }, async (request, reply) => {
    const offer = await current().refounding.offerKeys(bodyOf(request));
    if (!offer.ok) return sendResult(reply, offer);
    return reply.type("application/cbor").send(Buffer.from(offer.value));
  });
  const options = { bodyLimit: 2 * limits.hopBytesMax };
  server.post(refoundEndpoint.route, options, async (request, reply) =>
    sendResult(reply, await current().refounding.accept(bodyOf(request))),
  );
  server.post(contestEndpoint.route, options, (request, reply) =>
    sendResult(reply, current().refounding.contest(bodyOf(request))),
  );
}
