import { protocolVersions, type RuleContext } from "../../../core/base/index.ts";
import type { Trust } from "../../../core/proof/index.ts";
import { call, readProtocolStatus, statusReleaseEndpoint } from "../../shared/api/index.ts";
import { requestQuorum } from "../verify/index.ts";
import { agreementThreshold } from "./receipts.ts";

/**
 * Returns the rules that the network applies now, for checks ahead of a submission. No proof covers the protocol version,
 * so an older one counts only if so many servers report it that one of them is honest.
 */
export async function fetchRuleContext(
  trust: Trust,
  servers: readonly string[],
): Promise<RuleContext> {
  const statuses = await requestQuorum(servers, (server, signal) =>
    call(server, statusReleaseEndpoint, {}, { signal }),
  );
  const versions = statuses.map((status) => readProtocolStatus(status).version);
  const protocol = versions.sort((a, b) => a - b)[agreementThreshold(trust, servers) - 1];
  return { protocol: protocol ?? protocolVersions.newest, tsMs: Date.now() };
}
