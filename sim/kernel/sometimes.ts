/**
 * Rare states that at least one seed in a hundred must reach ("sometimes" assertions). A campaign that never exercises
 * them proves nothing. The texts also appear under `reached` in the JSON output of `smalti simulate`.
 */
const rareStates = [
  "evidence: equivocation",
  "evidence: invalid-block",
  "a host that may not sign after a restart",
  "a damaged disk was refused",
  "started again after a disk error",
  "restored from an old backup",
  "started twice",
  "the power failed again during a start",
  "a writer too few",
  "wrong content refused",
  "a source refused: BAD_SIGNATURE",
  "a source refused: NO_QUORUM",
  "a source refused: BROKEN_CHAIN",
  "a register read through the order",
  "a register create ended: conflict",
  "stopped: STORAGE_WRITE_FAILED",
  "stopped: STORAGE_GUARD_FAILED",
  "stopped: STORAGE_LOG_CORRUPT",
  "disconnected: NO_HELLO",
  "epochs: a writer joins",
  "epochs: a writer is replaced",
  "epochs: another rule",
  "epochs: a state is lost",
  "epochs: every state is lost",
  "epochs: two ends at once",
  "epochs: a crash at a step of the disk",
  "epochs: a learner says it is ready, and is not there",
  "epochs: a writer says again what it said an epoch ago",
  "epochs: one administrator of three wants all the power",
  "epochs: the committee is lost, and the network founded anew",
  "epochs: the network is founded anew while its committee lives",
  "registers: nobody stays",
  "registers: two epochs close to one another",
  "registers: two values for one time",
  "registers: a write that is kept for later",
] as const;

/** Returns the rare states that fewer than one in a hundred of `seeds` reached. */
export function neverReached(reached: ReadonlyMap<string, number>, seeds: number): string[] {
  const seedsMin = Math.floor(seeds / 100);
  return rareStates.filter((state) => (reached.get(state) ?? 0) < seedsMin);
}
