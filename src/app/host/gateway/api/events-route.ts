import { Readable } from "node:stream";
import { setTimeout as sleep } from "node:timers/promises";
import type { FastifyInstance } from "fastify";
import { natural } from "../answers.ts";
import { Waiters } from "../limits/waiters.ts";
import type { GatewayHost } from "./host-api.ts";

/** After so long without a new height, the host looks for other news, milliseconds. */
const lookEveryMs = 2000;
/** Least time between two looks, milliseconds. */
const leastMs = 200;
/** Heights that a client gets at most when it comes back. */
const missedMax = 1000;
/** Looks without news after which the client gets a sign of life: proxies close connections that are silent. */
const quietLooks = 10;

/** Streams new heights, convictions and epochs, as browsers read them (`EventSource`). */
export function eventsRoute(server: FastifyInstance, now: () => Host): void {
  const waiters = new Waiters();
  server.get("/.smalti/v1/events", (request, reply) => {
    const stop = new AbortController();
    // A stream ends if another one needs its place. Its client comes back by itself.
    const leave = waiters.enter(request.ip, () => stop.abort());
    reply.raw.on("close", () => {
      leave();
      stop.abort();
    });
    const { after } = request.query as { after?: string };
    const last = natural(String(request.headers["last-event-id"] ?? after));
    return reply
      .header("cache-control", "no-store")
      .type("text/event-stream")
      .send(Readable.from(eventsOf(now, last, stop.signal), { objectMode: false }));
  });
}

type Host = Pick<GatewayHost, "archive" | "network" | "servedHeight" | "evidence" | "nextHead">;

/** What a client was told so far. */
interface Told {
  height: number;
  epoch: number | undefined;
  readonly convictions: Set<string>;
}

/**
 * Yields an event for each height after `last`, or for the newest one without it. A stream begins with the present epoch
 * and the hosts that are convicted, so a client that comes back misses none.
 */
async function* eventsOf(
  now: () => Host,
  last: number | undefined,
  signal: AbortSignal,
): AsyncGenerator<string> {
  const { servedHeight } = now();
  const height = Math.max(last ?? servedHeight - 1, servedHeight - missedMax);
  const told: Told = { height, epoch: undefined, convictions: new Set() };
  for (let quiet = 1; !signal.aborted; quiet++) {
    for (const news of newsAt(now(), told)) {
      quiet = 0;
      yield news;
      if (signal.aborted) return;
    }
    if (quiet % quietLooks === 0) yield ":\n\n";
    const news = now().nextHead(told.height, { ms: lookEveryMs, signal });
    // At the end of an epoch, the host says at once that there is nothing new.
    await Promise.all([news, sleep(leastMs)]);
  }
}

/** Yields what the client does not know yet. */
function* newsAt(host: Host, told: Told): Generator<string> {
  if (host.network.epoch !== told.epoch) {
    told.epoch = host.network.epoch;
    yield eventText("epoch", { epoch: told.epoch });
  }
  for (const { key, evidence } of host.evidence.convicted()) {
    if (told.convictions.has(evidence)) continue;
    told.convictions.add(evidence);
    yield eventText("conviction", { key, evidence });
  }
  // After a refounding, the network goes on from an earlier height.
  told.height = Math.min(told.height, host.servedHeight);
  while (told.height < host.servedHeight) {
    const height = ++told.height;
    const { tsMs, tree } = host.archive.height(height) ?? {};
    if (tsMs !== undefined) yield `id: ${height}\n${eventText("height", { height, tsMs, tree })}`;
  }
}

const eventText = (name: string, data: object): string =>
  `event: ${name}\ndata: ${JSON.stringify(data)}\n\n`;
