import { limits } from "../../src/core/base/index.ts";
import type { Fail } from "../kernel/checks.ts";
import { Usage, type UsageCheck } from "../kernel/usage.ts";
import type { Stress } from "./stress.ts";
import type { World } from "./world.ts";

/** Starts to measure the honest hosts of a world with one committee. */
export function measureUsage(world: World, { bulkBytes }: Stress, fail: Fail<UsageCheck>): Usage {
  const { scheduler, http, plan } = world;
  // Each Byzantine writer may fill two messages in every round that hosts keep, and each writer its quota of suspended ones.
  const rounds = limits.gcRounds + limits.roundsAheadMax;
  const byzantineBytes = plan.corrupt.size * 2 * rounds * limits.payloadBytesMax;
  const usage = new Usage({
    scheduler,
    http,
    hosts: () => world.hosts,
    peers: plan.n - 1,
    payloadBytes: () => bulkBytes,
    retainedBytesMax: () => byzantineBytes + plan.n * (limits.suspendedBytesMax + bulkBytes),
    fail,
  });
  for (const writer of world.honestWriters) {
    const { id, outgoing } = writer;
    writer.outgoing = (frame, peer) => {
      usage.onSent(id, `w${peer}`, frame);
      return outgoing(frame, peer);
    };
    writer.incoming = (input) => {
      if (input.type === "peer-up") usage.onLink(id);
      if (input.type !== "message") return input;
      return { ...input, frame: usage.onFrame(`w${input.peer}`, id, input.frame) };
    };
  }
  return usage;
}
