import { StaleError } from "./high-water.ts";

/** Formats a duration in the largest unit of which it has at least two. */
export function formatAge(seconds: number): string {
  const units = [
    ["days", 86_400],
    ["hours", 3600],
    ["minutes", 60],
  ] as const;
  const [name, length] = units.find(([, unitS]) => seconds >= 2 * unitS) ?? ["s", 1];
  return `${Math.round(seconds / length)} ${name}`;
}

/**
 * Checks that a quorum of writers confirmed a state within the last `maxAgeS` seconds. `seenS` is the latest time at
 * which a quorum is known to have signed anything; a clock that shows an earlier time is wrong. `nowMs` is the current
 * time, by default this machine's. `hint` is appended to the message for a stale state. Throws {@link StaleError}.
 */
export function checkAge(
  { height, leaseS }: { readonly height: number; readonly leaseS: number },
  {
    maxAgeS,
    seenS,
    nowMs = Date.now(),
    hint = "",
    confirmers = "the writers",
  }: {
    readonly maxAgeS: number;
    readonly seenS: number;
    readonly nowMs?: number | undefined;
    readonly hint?: string;
    readonly confirmers?: string;
  },
): void {
  if (maxAgeS === Number.POSITIVE_INFINITY) return;
  const nowS = Math.floor(nowMs / 1000);
  const earliestNowS = Math.max(leaseS, seenS);
  const behindS = earliestNowS - nowS;
  // A clock may be a little off, but not enough to change the result.
  if (behindS > Math.max(5, maxAgeS / 10))
    throw new StaleError(
      "CLOCK_WRONG",
      `a clock is wrong: a quorum of the writers signed at a time that is at least ${formatAge(behindS)} ahead of this machine, so the age of height ${height} is unknown; set the clock of this machine, or if it is right, tell the operators to run: smalti check; to accept any age: --max-age none`,
    );
  const ageS = Math.max(nowS, earliestNowS) - leaseS;
  if (ageS > maxAgeS)
    throw new StaleError(
      "STALE",
      `the newest state is height ${height}, and ${confirmers} last confirmed it ${formatAge(ageS)} ago (allowed: ${formatAge(maxAgeS)}): the network has stopped, these servers withhold newer states, or this machine's clock is wrong${hint}`,
    );
}
