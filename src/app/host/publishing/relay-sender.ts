import { sha256 } from "../../../core/crypto/index.ts";
import { call, callStreaming, relayEndpoint } from "../../shared/api/index.ts";
import { discardBody, frameOf, ServerError, type SsrfGuard } from "../../shared/http/index.ts";
import type { Log } from "../telemetry/index.ts";
import type { Arrivals } from "./arrivals.ts";

/** Hosts that one chain tries. The others fetch the content once the update is ordered. */
export const chainHostsMax = 32;
/** How long a host may take to accept a ticket, and how long the stream to it may be idle, milliseconds. */
const timeoutMs = { offer: 2000, idle: 120_000 };

/** Returns the tag that stands for a host in the list of those that a chain has tried. */
export function chainTag(url: string): string {
  return sha256(Buffer.from(url)).slice(0, 8);
}

/** One stream to pass on. */
export interface Forwarding {
  readonly ticket: Uint8Array;
  /** Tags of the hosts that the chain has tried, this one included. */
  readonly via: readonly string[];
  /** Hosts that may want the content, the preferred one first. */
  readonly candidates: readonly string[];
  readonly content: () => ReturnType<Arrivals["read"]>;
  readonly ssrfGuard: SsrfGuard;
  readonly signal: AbortSignal;
  readonly log: Pick<Log, "debug">;
}

/**
 * Streams arriving content to the first candidate that accepts it, which passes it on in turn. So every host sends one
 * copy, and all lines work at once. Never rejects: hosts behind a broken link fetch the content after ordering.
 */
export async function forward(forwarding: Forwarding): Promise<void> {
  const { ticket, content, ssrfGuard, signal, log } = forwarding;
  const next = await findNextHost(forwarding);
  if (next === undefined) return;
  const { host, via } = next;
  async function* body(): AsyncGenerator<Uint8Array> {
    yield frameOf(ticket);
    yield* content();
  }
  try {
    const options = { body: body(), timeoutMs: timeoutMs.idle, ssrfGuard, signal };
    discardBody((await callStreaming(host, relayEndpoint, { via }, options)).body);
  } catch (error) {
    log.debug({ host, reason: String(error) }, "relay: the stream to the next host failed");
  }
}

/** Sends content that fits in memory to all candidates at once, in one request each. Never rejects. */
export async function pushToAll(pushing: Omit<Forwarding, "via" | "ssrfGuard">): Promise<void> {
  const { ticket, candidates, content, signal, log } = pushing;
  const onError = (error: unknown): void =>
    log.debug({ reason: String(error) }, "relay: a push to a writer failed");
  const pieces = [frameOf(ticket)];
  try {
    for await (const piece of content()) pieces.push(Buffer.from(piece));
  } catch (error) {
    return onError(error);
  }
  const options = { body: Buffer.concat(pieces), timeoutMs: timeoutMs.offer, signal };
  await Promise.all(
    candidates.map((host) => call(host, relayEndpoint, { via: [] }, options).catch(onError)),
  );
}

/** Offers the ticket to one candidate after another. Returns the one that accepts it, and all that were tried. */
async function findNextHost(
  forwarding: Forwarding,
): Promise<{ readonly host: string; readonly via: readonly string[] } | undefined> {
  const { ticket, candidates, ssrfGuard, signal, log } = forwarding;
  const via = [...forwarding.via];
  const untried = candidates.filter((host) => !via.includes(chainTag(host)));
  for (const host of untried.slice(0, chainHostsMax - via.length)) {
    via.push(chainTag(host));
    try {
      const offer = { body: frameOf(ticket), timeoutMs: timeoutMs.offer, ssrfGuard, signal };
      await call(host, relayEndpoint, { via }, offer);
      return { host, via };
    } catch (error) {
      log.debug({ host, reason: String(error) }, "relay: a host refused the content");
      // The update is ordered, so the remaining hosts are fetching it too.
      if (error instanceof ServerError && error.code === "TOO_LATE") return undefined;
    }
  }
  return undefined;
}
