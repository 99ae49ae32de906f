/** Maximum number of rounds while waiting for two consecutive rounds to agree. */
const roundsMax = 5;

/**
 * Calls `collect` until two consecutive rounds have the same key, and returns the last round. Every report of a round
 * is made after its request was sent, so if `isSettled`, all these reports were true at the moment between the two
 * rounds. Reports from different moments could show a phantom deadlock.
 */
export async function collectUntilStable<Reports>(
  collect: () => Promise<Reports>,
  keyOf: (reports: Reports) => string,
): Promise<{ readonly latest: Reports; readonly isSettled: boolean }> {
  let latest = await collect();
  let isSettled = false;
  for (let round = 1; round < roundsMax && !isSettled; round++) {
    const before = keyOf(latest);
    latest = await collect();
    isSettled = keyOf(latest) === before;
  }
  return { latest, isSettled };
}
