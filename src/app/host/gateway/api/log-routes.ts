import type { FastifyInstance, FastifyReply } from "fastify";
import { bigEndian } from "../../../../core/base/index.ts";
import { consistencyProof } from "../../../../core/crypto/index.ts";
import { MissingNodeError, parseTreePath } from "../../../../core/mirror/index.ts";
import { type PathProof, writeConsistency, writePathProof } from "../../../../core/proof/index.ts";
import {
  checkpointEndpoint,
  consistencyEndpoint,
  logCheckpointRoute,
  logTileRoute,
  pastCheckpointEndpoint,
  proofEndpoint,
  tileEndpoint,
} from "../../../shared/api/index.ts";
import { type Refusal, refusalIfDropped, refuse } from "../refuse.ts";
import { parseNatural, refuseCode } from "../responses.ts";
import type { GatewayHost } from "./host-api.ts";

/** Hashes in a full tile, and entries in a full bundle (C2SP tlog-tiles). */
const tileWidth = 256;
const immutable = "public, max-age=31536000, immutable";

/** Serves the transparency log as files (C2SP tlog-tiles), and proofs that can be verified offline. */
export function logRoutes(server: FastifyInstance, currentHost: () => GatewayHost): void {
  server.get(checkpointEndpoint.route, (_, reply) => {
    const { head } = currentHost();
    if (head === undefined) return refuseCode(reply, "NOT_FOUND", "no checkpoint is certified yet");
    return sendNote(reply, head.note, "max-age=5");
  });
  server.get(pastCheckpointEndpoint.route, (request, reply) => {
    const size = parseNatural((request.params as { size: string }).size);
    const note = size === undefined ? undefined : currentHost().archive.checkpoint(size);
    if (note === undefined)
      return refuseCode(reply, "NOT_FOUND", "this host has no checkpoint of that size");
    return sendNote(reply, note, immutable);
  });
  // The same log for standard transparency-log tools, which expect a signature by the log's own key.
  server.get(logCheckpointRoute.route, (_, reply) => {
    const note = currentHost().signedCheckpoint();
    if (note !== undefined) return sendNote(reply, note, "max-age=5");
    const detail = "the log has no key of its own; create one with: smalti key sign NAME --log";
    return refuseCode(reply, "NOT_FOUND", detail);
  });
  for (const { route } of [tileEndpoint, logTileRoute]) tileRoute(server, route, currentHost);
  proofRoutes(server, currentHost);
}

function tileRoute(server: FastifyInstance, route: string, currentHost: () => GatewayHost): void {
  server.get(route, (request, reply) => {
    const tile = parseTilePath((request.params as { "*": string })["*"]);
    if (tile === undefined)
      return refuseCode(reply, "BAD_REQUEST", "a tile is LEVEL/INDEX[.p/WIDTH] (C2SP tlog-tiles)");
    const bytes = readTile(currentHost(), tile);
    if (bytes === undefined)
      return refuseCode(reply, "NOT_FOUND", "that tile is beyond the end of the certified log");
    return reply
      .header("cache-control", immutable)
      .type("application/octet-stream")
      .send(Buffer.concat(bytes));
  });
}

function sendNote(reply: FastifyReply, note: string, cacheControl: string): FastifyReply {
  return reply.header("cache-control", cacheControl).type("text/plain; charset=utf-8").send(note);
}

interface Tile {
  readonly level: number | "entries";
  readonly index: number;
  readonly width: number;
}

const tilePath = /^(entries|\d|[1-5]\d|6[0-3])\/((?:x\d{3}\/){0,4}\d{3})(?:\.p\/([1-9]\d{0,2}))?$/;

/** Parses the path of a tile. The index `x001/x234/067` is 1 234 067. */
function parseTilePath(path: string): Tile | undefined {
  const [, level, index = "", width = String(tileWidth)] = tilePath.exec(path) ?? [];
  if (level === undefined) return undefined;
  // The path of a full tile has no width. Partial ones have 1…255 (C2SP tlog-tiles).
  if (/\.p\//.test(path) && Number(width) >= tileWidth) return undefined;
  const parts = index.split("/");
  if (parts.length > 1 && parts[0] === "x000") return undefined;
  return {
    level: level === "entries" ? level : Number(level),
    index: Number(parts.map((part) => part.slice(-3)).join("")),
    width: Number(width),
  };
}

function readTile(host: GatewayHost, { level, index, width }: Tile): Uint8Array[] | undefined {
  const size = host.head?.due.size ?? 0;
  const first = index * tileWidth;
  const complete = Math.floor(size / tileWidth ** (level === "entries" ? 0 : level));
  if (first + width > complete) return undefined;
  const positions = Array.from({ length: width }, (_, i) => first + i);
  if (level !== "entries")
    return positions.map((position) => host.archive.hashes(8 * level, position));
  return positions.flatMap((position) => {
    const leaf = host.archive.leaf(position) ?? new Uint8Array(0);
    return [bigEndian(leaf.length, 2), leaf];
  });
}

/** Returns the proof of a path at the height that `text` names, or why this host cannot give it. */
function provePath(host: GatewayHost, text: string, path: string): PathProof | Refusal {
  const { head, served, servedHeight, archive } = host;
  const height = parseNatural(text);
  const message = `this host does not serve height ${text}`;
  const notFound = { status: 404, code: "NOT_FOUND", message };
  if (text === "latest" && served) return archive.newestPathProof(path, served) ?? notFound;
  if (height === undefined || height > servedHeight || head === undefined) return notFound;
  try {
    return archive.pathProof(height, path, head) ?? notFound;
  } catch (error) {
    const refusal = error instanceof MissingNodeError && refusalIfDropped(archive, height);
    if (!refusal) throw error;
    return refusal;
  }
}

function proofRoutes(server: FastifyInstance, currentHost: () => GatewayHost): void {
  server.get(proofEndpoint.route, (request, reply) => {
    const { height: text, "*": path } = request.params as { height: string; "*": string };
    const names = parseTreePath(path.replace(/\/$/, ""));
    if (!names.ok) return refuseCode(reply, names.error.code, names.error.detail);
    const proof = provePath(currentHost(), text, names.value.join("/"));
    if ("code" in proof) return refuse(reply, proof.status, proof.code, proof.message);
    return reply
      .header("cache-control", "no-cache")
      .type("text/plain; charset=utf-8")
      .send(writePathProof(proof));
  });
  server.get(consistencyEndpoint.route, (request, reply) => {
    const query = request.query as { to?: string };
    const from = parseNatural((request.params as { from: string }).from);
    const { head, archive } = currentHost();
    const to = query.to === undefined ? head?.due.size : parseNatural(query.to);
    if (from === undefined || to === undefined || from === 0 || from > to)
      return refuseCode(
        reply,
        "BAD_REQUEST",
        "a consistency proof needs two sizes: the first above 0, the second no smaller",
      );
    const older = archive.checkpoint(from);
    const newer = archive.checkpoint(to);
    if (older === undefined || newer === undefined)
      return refuseCode(
        reply,
        "NOT_FOUND",
        "this host has no certified checkpoints of these sizes",
      );
    const hashes = consistencyProof(from, to, archive.hashes);
    return reply
      .header("cache-control", "no-cache")
      .type("text/plain; charset=utf-8")
      .send(writeConsistency({ older, newer, hashes }));
  });
}
