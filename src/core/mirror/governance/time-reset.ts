import { stateKeys } from "../keys.ts";
import type { Ledger } from "../ledger.ts";
import { encodeTimeReset, timeResets } from "../time-resets.ts";
import type { PendingUpdates } from "../update/pending-updates.ts";

const mapValues = <K, V>(map: ReadonlyMap<K, V>, change: (value: V) => V): ReadonlyMap<K, V> =>
  new Map([...map].map(([key, value]) => [key, change(value)]));

/**
 * Logs that order time has gone back from `earlierMs`, and moves back what began or was to end by that time. Dates that
 * users chose stay: the ends of grants, embargoes and proposals. An embargo that is still encrypted waits for its end.
 */
export function recordTimeReset(ledger: Ledger, pending: PendingUpdates, earlierMs: number): void {
  const { tsMs, commit, stages, signings, embargoes } = ledger.state;
  const start = (ms: number): number => Math.min(ms, tsMs);
  // It keeps the time that it had left.
  const deadline = (ms: number): number => tsMs + Math.max(0, ms - earlierMs);
  for (const update of pending.all.values()) {
    const wait = update.signatureWait;
    pending.set({
      ...update,
      acceptedMs: start(update.acceptedMs),
      ...(wait?.kind === "deadline" && {
        signatureWait: { ...wait, untilMs: deadline(wait.untilMs) },
      }),
    });
  }
  ledger.state = {
    ...ledger.state,
    stages: mapValues(stages, (stage) => ({
      ...stage,
      lastMs: start(stage.lastMs),
      floorMs: start(stage.floorMs),
      ...(stage.expiresMs !== undefined && { expiresMs: deadline(stage.expiresMs) }),
    })),
    embargoes: mapValues(embargoes, (embargo) =>
      embargo.phase === "due" && embargo.untilMs > tsMs
        ? { ...embargo, phase: "sealed" as const }
        : embargo,
    ),
    signings: mapValues(signings, (signing) => ({ ...signing, sinceMs: start(signing.sinceMs) })),
  };
  ledger.raiseHeight({ by: commit.digest, tree: "", changes: undefined, changesBytes: 0 });
  const key = stateKeys.timeReset(timeResets((other) => ledger.get(other)).length);
  ledger.writes.set(key, encodeTimeReset({ height: ledger.state.height, tsMs }));
}
