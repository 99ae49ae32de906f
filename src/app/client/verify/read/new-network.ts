import { setTimeout as sleep } from "node:timers/promises";
import { CodedError } from "../../../../core/base/index.ts";
import type { VerifiedHead } from "../../../../core/proof/index.ts";
import { call, statusEndpoint } from "../../../shared/api/index.ts";
import { fanOut, OrderedSelector } from "../../../shared/http/index.ts";
import { internalsOf, type MirrorClient } from "./mirror-client.ts";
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
      const age = await networkAge(client);
      if (age === "new") return undefined;
      if (age === "unknown" || delayMs === undefined) throw error;
      await sleep(delayMs);
      return attempt(later);
    });
  return attempt(retriesMs);
}

type Age = "new" | "used" | "unconfirmed" | "unknown";

/** Whether nothing is published yet. */
export async function isNewNetwork(client: MirrorClient): Promise<boolean> {
  return (await networkAge(client)) === "new";
}

async function networkAge(client: MirrorClient): Promise<Age> {
  const { heads, trust } = internalsOf(client);
  if (await heads.hasSeenState()) return "used";
  const { faults, writers } = trust.network;
  const age = await reportedAge(client.servers, faults.f);
  const committee = writers.map(({ http }) => http.replace(/\/+$/, ""));
  return age === "unconfirmed" ? reportedAge(committee, faults.f) : age;
}

/** A network is new if a quorum of the servers report that, or more than can be faulty while none objects. */
async function reportedAge(servers: readonly string[], f: number): Promise<Age> {
  const faultyMax = Math.max(
    servers.length - quorumOf(servers.length),
    Math.min(f, servers.length - 1),
  );
  const enough = Math.max(quorumOf(servers.length), faultyMax + 1);
  let objections = 0;
  const result = await fanOut<string, void>({
    selector: new OrderedSelector(servers, { atOnce: servers.length, enough }),
    cutsStragglers: true,
    request: async (server, { signal }) => {
      const { height, isBehind } = await call(server, statusEndpoint, {}, { signal });
      if (height === 0 && !isBehind) return;
      objections++;
      throw new CodedError("NO_SERVER", "the network is not new");
    },
    isFinal: () => objections > faultyMax,
  }).catch(() => undefined);
  if (result === undefined || (objections > 0 && !result.isEnough)) return "used";
  if (result.responses.size === 0) return "unknown";
  return result.responses.size > faultyMax ? "new" : "unconfirmed";
}
