import { PeerBackoff, TrialSchedule } from "../../../shared/http/index.ts";

/** What the requests outside a `ServerPool` have learned. */
interface ServerMemory {
  readonly slow: PeerBackoff;
  readonly trials: TrialSchedule;
}

export function createServerMemory(): ServerMemory {
  const slow = new PeerBackoff({ firstMs: 60_000, longestMs: 600_000 });
  return { slow, trials: new TrialSchedule() };
}

/** All operations of a process share it, like their connections. */
export const serverMemory: ServerMemory = createServerMemory();

/** Makes this process try a server last for a while. */
export function rememberSlow(server: string): void {
  if (!serverMemory.slow.has(server)) serverMemory.slow.recordFailure(server);
}

/** Moves the servers that were slow lately to the end. */
export function slowLast(servers: readonly string[]): readonly string[] {
  const { slow } = serverMemory;
  return servers.toSorted((a, b) => Number(slow.has(a)) - Number(slow.has(b)));
}
