import { setTimeout as sleep } from "node:timers/promises";
import type { VerifiedHead } from "../../../../core/proof/index.ts";
import { call, statusEndpoint } from "../../../shared/api/index.ts";
import { fanOut, OrderedSelector } from "../../../shared/http/index.ts";
import type { MirrorClient } from "./mirror-client.ts";
import { NoHonestServerError, quorumOf } from "./server-pool.ts";

/** Delays between requests for the first state of servers that are about to serve one, milliseconds. */
const retriesMs = [0, 250, 1000];

/**
 * Returns the newest state; `undefined` only if nothing is published yet. A state that is merely unavailable is an
 * error, because trees and the policy would look empty.
 */
export function newestHeadIfAny(
  client: MirrorClient,
  options?: Parameters<MirrorClient["newestHead"]>[0],
): Promise<VerifiedHead | undefined> {
  const attempt = ([delayMs, ...later]: readonly number[]): Promise<VerifiedHead | undefined> =>
    client.newestHead(options).catch(async (error: unknown) => {
      if (!(error instanceof NoHonestServerError)) throw error;
      const age = await reportedAge(client.servers);
      if (age === "new") return undefined;
      if (age === "unknown" || delayMs === undefined) throw error;
      await sleep(delayMs);
      return attempt(later);
    });
  return attempt(retriesMs);
}

/** Whether nothing is published yet. A quorum must report that, or more servers than can be faulty if none objects. */
export async function isNewNetwork(servers: readonly string[]): Promise<boolean> {
  return (await reportedAge(servers)) === "new";
}

async function reportedAge(servers: readonly string[]): Promise<"new" | "used" | "unknown"> {
  const enough = quorumOf(servers.length);
  const faultyMax = servers.length - enough;
  let objections = 0;
  const result = await fanOut<string, void>({
    selector: new OrderedSelector(servers, { atOnce: servers.length, enough }),
    request: async (server, { signal }) => {
      const { height, isBehind } = await call(server, statusEndpoint, {}, { signal });
      if (height === 0 && !isBehind) return;
      objections++;
      throw new Error("the network is not new");
    },
    isFinal: () => objections > faultyMax,
  }).catch(() => undefined);
  if (result === undefined || (objections > 0 && !result.isEnough)) return "used";
  return result.responses.size > faultyMax ? "new" : "unknown";
}
