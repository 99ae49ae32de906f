import { once } from "node:events";
import { type IncomingMessage, type ServerResponse, request as send } from "node:http";
import type { Writable } from "node:stream";
import { setTimeout as sleep } from "node:timers/promises";
import { defaultPorts } from "../../src/app/host/node/index.ts";
import type { Obstruction, tactics } from "../walk/obstructions.ts";
import { type Life, life } from "./events.ts";
import type { MemorySocket } from "./sockets.ts";

type Tactic = (typeof tactics)[number];

/** Marks the requests by which the host gets the honest response from its own gateway. */
const honestHeader = "x-honest";
/** A slow transfer moves `bytes` every `ms` milliseconds. */
const paces = { slow: { bytes: 10_000, ms: 100 }, trickle: { bytes: 1, ms: 500 } };

let current: Obstruction | undefined;
/** The responses that are held up. */
const held = new Set<ServerResponse>();

/** Sets the obstruction for the next requests. */
export function obstruct(obstruction: Obstruction | undefined): void {
  current = obstruction;
  if (obstruction === undefined) held.clear();
}

/** Whether a process still waits for a response that is held up. */
export function isHeldUp(process: Life): boolean {
  return [...held].some(({ socket }) => (socket as MemorySocket | null)?.peer === process);
}

function routeOf({ method, url = "", headers }: IncomingMessage): string {
  const path = url.startsWith("/.smalti/") ? url.replace(/\?.*/, "") : "/FILE";
  const isStream = "transfer-encoding" in headers;
  return `${method} ${path.replace(/\/[0-9a-f]{64}\b|\/\d+\b/g, "/N")}${isStream ? " (stream)" : ""}`;
}

async function copy(
  from: AsyncIterable<Buffer>,
  to: Writable,
  pace?: { readonly bytes: number; readonly ms: number },
): Promise<void> {
  for await (const piece of from)
    for (let at = 0; at < piece.length; at += pace?.bytes ?? piece.length) {
      if (to.destroyed) return;
      const slice = piece.subarray(at, at + (pace?.bytes ?? piece.length));
      await new Promise((written) => to.write(slice, written));
      if (pace !== undefined) await sleep((pace.ms * slice.length) / pace.bytes);
    }
  to.end();
}

async function* withWrongEnd(pieces: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  let last: Buffer | undefined;
  for await (const piece of pieces) {
    if (last !== undefined) yield last;
    last = Buffer.from(piece);
  }
  if (last !== undefined) yield last.fill(255 - (last.at(-1) ?? 0), last.length - 1);
}

async function holdUp(
  tactic: Tactic,
  origin: string,
  request: IncomingMessage,
  response: ServerResponse,
): Promise<void> {
  if (tactic === "silent") return;
  if (tactic === "lies" && routeOf(request) === "POST /.smalti/v1/uploads (stream)") {
    await once(request.resume(), "end");
    return void response.end(JSON.stringify({ state: "ordered" }));
  }
  const headers = { ...request.headers, [honestHeader]: "yes" };
  const honest = send(origin + request.url, { method: request.method, headers });
  honest.on("error", () => response.destroy());
  response.once("close", () => honest.destroy());
  copy(request, honest, tactic === "readsSlowly" ? paces.slow : undefined).catch(() => undefined);
  const [reply] = (await once(honest, "response")) as [IncomingMessage];
  response.writeHead(reply.statusCode ?? 500, reply.headers).flushHeaders();
  if (tactic === "lies") return copy(withWrongEnd(reply), response);
  const pace = { readsSlowly: undefined, sendsSlowly: paces.slow, trickles: paces.trickle };
  await copy(reply, response, pace[tactic]);
}

const { openGateway } = defaultPorts;
const openObstructingGateway: typeof openGateway = async (...args) => {
  const { name } = life();
  const gateway = await openGateway(...args);
  const { server } = gateway.server;
  const listeners = server.listeners("request");
  server.removeAllListeners("request").on("request", (request, response) => {
    const isOpen = current?.host === name && !(honestHeader in request.headers);
    const tactic = isOpen ? current?.tacticFor(routeOf(request)) : undefined;
    if (tactic === undefined) {
      for (const listener of listeners) listener.call(server, request, response);
      return;
    }
    held.add(response);
    response.once("close", () => held.delete(response));
    holdUp(tactic, `http://127.0.0.1:${gateway.port}`, request, response).catch(() =>
      response.destroy(),
    );
  });
  return gateway;
};
Object.assign(defaultPorts, { openGateway: openObstructingGateway });
