import { Readable } from "node:stream";
import { setTimeout as sleep } from "node:timers/promises";
import type { FastifyInstance } from "fastify";
import { eventsRoute } from "../../../shared/api/index.ts";
import { Waiters } from "../limits/waiters.ts";
import { parseNatural } from "../responses.ts";
import type { GatewayHost } from "./host-api.ts";

/** After this long without a new height, the host checks for other events, milliseconds. */
const pollMs = 2000;
/** Minimum interval between two checks, milliseconds. */
const minIntervalMs = 200;
/** The number of missed heights that a client gets at most when it reconnects. */
const missedMax = 1000;
/** Checks without an event after which the client gets a heartbeat: proxies close idle connections. */
const pollsPerHeartbeat = 10;

/** Streams new heights, convictions and epochs as server-sent events (`EventSource`). */
export function eventRoutes(server: FastifyInstance, currentHost: () => Host): void {
  const waiters = new Waiters();
  server.get(eventsRoute.route, (request, reply) => {
    const stop = new AbortController();
    // A stream ends if another one needs its slot. Its client reconnects automatically.
    const release = waiters.enter(request.ip, () => stop.abort());
    reply.raw.on("close", () => {
      release();
      stop.abort();
    });
    const { after } = request.query as { after?: string };
    const last = parseNatural(String(request.headers["last-event-id"] ?? after));
    // Otherwise nginx holds events back until its buffer is full.
    reply.header("x-accel-buffering", "no");
    return reply
      .header("cache-control", "no-store")
      .type("text/event-stream")
      .send(Readable.from(streamEvents(currentHost, last, stop.signal), { objectMode: false }));
  });
}

type Host = Pick<GatewayHost, "archive" | "network" | "servedHeight" | "evidence" | "nextHead">;

/** What a client has been sent so far. */
interface StreamCursor {
  height: number;
  epoch: number | undefined;
  /** Bound: the hosts that are avoided now. */
  convictions: ReadonlySet<string>;
}

/**
 * Yields an event for each height after `last`, or for the newest height if `last` is undefined. A stream begins with
 * the current epoch and the convicted hosts, so a client that reconnects misses nothing.
 */
async function* streamEvents(
  currentHost: () => Host,
  last: number | undefined,
  signal: AbortSignal,
): AsyncGenerator<string> {
  const { servedHeight } = currentHost();
  const height = Math.max(last ?? servedHeight - 1, servedHeight - missedMax);
  const cursor: StreamCursor = { height, epoch: undefined, convictions: new Set() };
  for (let idlePolls = 1; !signal.aborted; idlePolls++) {
    for (const event of newEvents(currentHost(), cursor)) {
      idlePolls = 0;
      yield event;
      if (signal.aborted) return;
    }
    if (idlePolls % pollsPerHeartbeat === 0) yield ":\n\n";
    const nextHead = currentHost().nextHead(cursor.height, { ms: pollMs, signal });
    // At the end of an epoch `nextHead` resolves immediately, so the sleep prevents a busy loop.
    await Promise.all([nextHead, sleep(minIntervalMs)]);
  }
}

/** Yields the events that the client has not been sent yet. */
function* newEvents(host: Host, cursor: StreamCursor): Generator<string> {
  if (host.network.epoch !== cursor.epoch) {
    cursor.epoch = host.network.epoch;
    yield eventText("epoch", { epoch: cursor.epoch });
  }
  const [sent, avoided] = [cursor.convictions, [...host.evidence.avoided()]];
  cursor.convictions = new Set(avoided.map(({ evidence }) => evidence));
  for (const { key, evidence } of avoided)
    if (!sent.has(evidence)) yield eventText("conviction", { key, evidence });
  // After a refounding, the network continues from an earlier height.
  cursor.height = Math.min(cursor.height, host.servedHeight);
  while (cursor.height < host.servedHeight) {
    const height = ++cursor.height;
    const { tsMs, tree } = host.archive.height(height) ?? {};
    if (tsMs !== undefined) yield `id: ${height}\n${eventText("height", { height, tsMs, tree })}`;
  }
}

const eventText = (name: string, data: object): string =>
  `event: ${name}\ndata: ${JSON.stringify(data)}\n\n`;
