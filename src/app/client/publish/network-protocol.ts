import { protocolVersions } from "../../../core/base/index.ts";
import type { Trust } from "../../../core/proof/index.ts";
import { call, epochEndpoint, readProtocolStatus } from "../../shared/api/index.ts";
import { requestQuorum } from "../verify/index.ts";

const timeoutMs = 5000;

/**
 * Returns the protocol version of the network. No checkpoint proves it, so this takes the highest of the f+1 lowest
 * that the servers report: a dishonest one cannot turn a newer rule off while an honest one responds.
 */
export async function fetchProtocol(
  { network }: Trust,
  servers: readonly string[],
): Promise<number> {
  const founding = network.genesis.protocol ?? protocolVersions.oldest;
  if (founding >= protocolVersions.newest) return founding;
  const versions = await requestQuorum(servers, async (server, signal) => {
    return readProtocolStatus(await call(server, epochEndpoint, {}, { timeoutMs, signal })).version;
  });
  const lowest = versions.toSorted((a, b) => a - b).slice(0, network.faults.f + 1);
  return Math.max(founding, ...lowest);
}
