import { limits, type Prng } from "../../src/core/base/index.ts";

/** Other values for some limits. */
export type LimitOverrides = { readonly [Name in keyof typeof limits]?: number };

const kib = 1024;

/**
 * Groups of limits that depend on one another, with values that a world reaches within seconds. They cover what ordering,
 * catching up and the log read. The limits of HTTP, uploads and content belong to code that only the walk runs.
 */
const groups: readonly ((random: Prng) => LimitOverrides)[] = [
  (random) => {
    const gcRounds = 18 + random.below(8);
    return { gcRounds, roundsAheadMax: gcRounds + 1 + random.below(20) };
  },
  (random) => {
    const payloadBytesMax = (32 * kib) << random.below(2);
    return {
      payloadBytesMax,
      protocolMessageBytesMax: payloadBytesMax / 2,
      evidenceBytesMax: payloadBytesMax / 2,
      appendBytesMax: payloadBytesMax / 2,
      messageBytesMax: payloadBytesMax / 4,
      pendingPayloadBytesMax: 16 * payloadBytesMax,
      suspendedBytesMax: (2 + random.below(6)) * payloadBytesMax,
      fetchBytesMax: 4 * payloadBytesMax,
      commitBytesMax: (16 << random.below(2)) * payloadBytesMax,
      peerQueueBytesMax: 128 * payloadBytesMax,
    };
  },
  (random) => ({ suspendedBlocksMax: 4 + random.below(20) }),
  (random) => ({ commitBlocksMax: 20 + random.below(20) }),
  (random) => ({ commitLagMax: 35 + random.below(30) }),
  (random) => ({
    syncBytesMax: (16 * kib) << random.below(4),
    syncCommitsMax: 120 + random.below(200),
  }),
  (random) => ({ fetchRefsMax: 4 << random.below(3), inventoryRefsMax: 64 }),
  (random) => ({ cosignaturesPendingMax: 4 << random.below(3) }),
  (random) => ({ evidencePerHostMax: 1 + random.below(3), peerFaultsMax: 8 + random.below(8) }),
  (random) => ({ hopsAtOnce: 1 + random.below(2), epochEndingMs: 2000 + 1000 * random.below(4) }),
  (random) => ({ snapshotPieceBytes: 256 << random.below(5) }),
  (random) => ({ segmentBytesMax: (64 * kib) << random.below(4) }),
  (random) => ({ appendersMax: 1 + random.below(4) }),
];

/** Draws the limits of a seed. Unless `areAllSmall`, a quarter of the seeds keep all real ones, and the others a few. */
export function drawLimits(random: Prng, { areAllSmall = false } = {}): LimitOverrides {
  if (areAllSmall) return Object.assign({}, ...groups.map((group) => group(random)));
  if (random.chance(0.25)) return {};
  return Object.assign({}, ...groups.map((group) => (random.chance(0.8) ? group(random) : {})));
}

/** Runs a world with other limits. They apply to the whole thread, so its worlds must run one after the other. */
export async function withLimits<T>(overrides: LimitOverrides, run: () => Promise<T>): Promise<T> {
  const usual = { ...limits };
  Object.assign(limits, overrides);
  try {
    return await run();
  } finally {
    Object.assign(limits, usual);
  }
}
