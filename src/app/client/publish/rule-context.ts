import { limits, protocolVersions, type RuleContext } from "../../../core/base/index.ts";
import type { Trust } from "../../../core/proof/index.ts";
import { call, readProtocolStatus, statusReleaseEndpoint } from "../../shared/api/index.ts";
import { requestQuorum } from "../verify/index.ts";
import { agreementThreshold } from "./receipts.ts";

/**
 * Returns the rules that the network applies now, for checks ahead of a submission. No proof covers the protocol version
 * or the budget of a commit, so a lower one counts only if so many servers report it that one of them is honest.
 */
export async function fetchRuleContext(
  trust: Trust,
  servers: readonly string[],
): Promise<RuleContext & { readonly commitChanges: number }> {
  const responses = await requestQuorum(servers, (server, signal) =>
    call(server, statusReleaseEndpoint, {}, { signal }),
  );
  const statuses = responses.map(readProtocolStatus);
  const confirmed = (values: number[]): number | undefined =>
    values.sort((a, b) => a - b)[agreementThreshold(trust, servers) - 1];
  const budgets = statuses.map(({ commitChanges = limits.changesMax }) => commitChanges);
  return {
    protocol: confirmed(statuses.map(({ version }) => version)) ?? protocolVersions.newest,
    commitChanges: confirmed(budgets) ?? limits.changesMax,
    tsMs: Date.now(),
  };
}
