import { realpath } from "node:fs/promises";
import type { ServerResponse } from "node:http";
import type { FastifyInstance } from "fastify";
import { codeOf, messageOf } from "../../../core/base/index.ts";
import type { MirroredSet } from "../../../core/mirror/index.ts";
import { type FsckLine, fsckRoute } from "../../shared/api/index.ts";
import type { ContentFetcher, TakedownFilter } from "../content/index.ts";
import type { HostStore } from "../store/index.ts";
import { checkData } from "./data-check.ts";
import { pieceFetcher } from "./repair.ts";

const progressEveryMs = 1000;

/** A running host in its current epoch. Its state and blobs stay open when the epoch changes. */
interface CheckedHost {
  /** Its data directory. */
  readonly directory: string;
  readonly store: Pick<HostStore, "state" | "blobs" | "snapshots">;
  readonly sources: readonly string[];
  readonly holding: MirroredSet;
  readonly takedowns: TakedownFilter;
  readonly fetcher: Pick<ContentFetcher, "fetchAvailable">;
}

/** Adds the route by which a running host checks its data, one check at a time. Closing the server ends the check. */
export function fsckRoutes(server: FastifyInstance, current: () => CheckedHost): void {
  let running: Promise<void> | undefined;
  server.post(fsckRoute.route, async (request, reply) => {
    const { directory, repair } = (request.body ?? {}) as { directory?: unknown; repair?: unknown };
    // A copy of a home directory names the same admin port.
    if (directory !== undefined && directory !== (await realpath(current().directory)))
      return reply.code(404).send({ code: "NOT_FOUND", message: "this host has other data" });
    if (running !== undefined)
      return reply.code(409).send({ code: "BUSY", message: "this host is already being checked" });
    running = respond(reply.hijack().raw, current, repair === true).finally(() => {
      running = undefined;
    });
    return reply;
  });
  server.addHook("onClose", async () => running);
}

/** Runs a check until it ends or the client disconnects. Never rejects. */
async function respond(
  response: ServerResponse,
  current: () => CheckedHost,
  shouldRepair: boolean,
): Promise<void> {
  const stop = new AbortController();
  const { signal } = stop;
  if (response.destroyed) return;
  const closed = new Promise((resolve) => response.once("close", resolve)).then(() => stop.abort());
  const send = (line: FsckLine): void => void response.write(`${JSON.stringify(line)}\n`);
  let files = 0;
  response.writeHead(200, { "content-type": "application/x-ndjson" });
  send({ files });
  const timer = setInterval(() => response.writableNeedDrain || send({ files }), progressEveryMs);
  try {
    const { store, holding } = current();
    const report = await checkData({
      state: store.state,
      blobs: store.blobs,
      snapshots: store.snapshots,
      fetchPiece: shouldRepair ? pieceFetcher(current().sources) : undefined,
      holding,
      takedowns: { isBarred: (file) => current().takedowns.isBarred(file) },
      // A fetch ends with its epoch, and a host that stops closes this server first.
      fetch: shouldRepair
        ? (wanted) => Promise.race([current().fetcher.fetchAvailable(wanted), closed])
        : undefined,
      signal,
      onFiles: (count) => {
        files = count;
      },
    });
    send({ report });
  } catch (error) {
    send({ code: codeOf(error) || "INTERNAL", message: messageOf(error) });
  } finally {
    clearInterval(timer);
    response.end();
  }
}
