import { limits } from "../base/index.ts";
import type { FrameRelay } from "../broadcast/index.ts";
import type { ConsensusVitals } from "../consensus/index.ts";
import type { Accountability } from "./accountability.ts";
import type { WriterVitals } from "./effects.ts";
import type { Peers } from "./peers.ts";
import type { Replica } from "./replica.ts";

/** Plans remembered for each peer, and for the operator. */
const plansPerSourceMax = 4;

/** Returns the vitals of a writer, for status pages and metrics. */
export function collectVitals(
  consensus: ConsensusVitals,
  sources: {
    readonly n: number;
    readonly replica: Replica;
    readonly peers: Peers;
    readonly spreading: FrameRelay;
    readonly accountability: Accountability | undefined;
  },
): WriterVitals {
  const { n, replica, peers, spreading, accountability } = sources;
  return {
    ...consensus,
    backlog: replica.backlog,
    bounds: {
      ...consensus.bounds,
      proofs: {
        size: accountability?.proofs.verdicts.length ?? 0,
        most: n * limits.evidencePerHostMax + limits.pendingReaderProofsMax,
      },
      plans: {
        size: accountability?.splitting.plans.length ?? 0,
        most: plansPerSourceMax * (n + 1),
      },
      relayedBytes: spreading.bounds,
      backlogBytes: { size: replica.backlogBytes, most: 2 * limits.commitBytesMax },
    },
    peers: [...peers.ready],
    opinions: accountability?.views ?? [],
  };
}
