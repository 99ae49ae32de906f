import { call, statusEndpoint } from "../../../shared/api/index.ts";
import { requestQuorum } from "./any-server.ts";
import { quorumOf } from "./server-pool.ts";

/** Whether more servers than can be faulty report that nothing is published yet, and none reports otherwise. */
export async function isNewNetwork(servers: readonly string[]): Promise<boolean> {
  const statuses = await requestQuorum(servers, (server, signal) =>
    call(server, statusEndpoint, {}, { signal }),
  );
  const faultyMax = servers.length - quorumOf(servers.length);
  return (
    statuses.length > faultyMax &&
    statuses.every(({ height, isBehind }) => height === 0 && !isBehind)
  );
}
