import type { Digest } from "../../../core/base/index.ts";
import type { Trust } from "../../../core/proof/index.ts";
import { call, updateStatusEndpoint } from "../../shared/api/index.ts";
import { requestQuorum } from "../verify/index.ts";
import { agreementThreshold } from "./receipts.ts";

/**
 * Fetches the reason why the writers refused an administrators' change. A receipt has only its code, so `f + 1` servers,
 * or all that were given, must report the same text. Returns `undefined` if they do not.
 */
export async function fetchRefusalCause(
  trust: Trust,
  servers: readonly string[],
  id: Digest,
): Promise<string | undefined> {
  const statuses = await requestQuorum(servers, (server, signal) =>
    call(server, updateStatusEndpoint, { id, waitS: 2 }, { timeoutMs: 5000, signal }),
  );
  const causes = statuses.flatMap(({ cause }) => cause ?? []);
  const enough = agreementThreshold(trust, servers);
  return causes.find((cause) => causes.filter((other) => other === cause).length >= enough);
}
