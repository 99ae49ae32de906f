import { StaleError } from "./high-water.ts";

/** Formats a duration in the largest unit of which it has at least two. */
function ageText(seconds: number): string {
  const units = [
    ["days", 86_400],
    ["hours", 3600],
    ["minutes", 60],
  ] as const;
  const [name, length] = units.find(([, one]) => seconds >= 2 * one) ?? ["s", 1];
  return `${Math.round(seconds / length)} ${name}`;
}

/**
 * Checks that a quorum of writers vouched for a state within the last `maxAgeS` seconds. `seenS` is the newest time at
 * which a quorum signed anything, as far as the client knows: the present cannot be earlier, so a clock that says so is
 * wrong. `nowMs` is the time, by default that of this machine. `why` ends the message of a state that is too old. Throws {@link StaleError}.
 */
export function checkAge(
  { height, leaseS }: { readonly height: number; readonly leaseS: number },
  {
    maxAgeS,
    seenS,
    nowMs = Date.now(),
    why = "",
  }: {
    readonly maxAgeS: number;
    readonly seenS: number;
    readonly nowMs?: number | undefined;
    readonly why?: string;
  },
): void {
  if (maxAgeS === Number.POSITIVE_INFINITY) return;
  const [nowS, leastS] = [Math.floor(nowMs / 1000), Math.max(leaseS, seenS)];
  const behindS = leastS - nowS;
  // A clock may be a little off, but not so much that it changes the answer.
  if (behindS > Math.max(5, maxAgeS / 10))
    throw new StaleError(
      "CLOCK_WRONG",
      `the clock of this machine is wrong: it is at least ${ageText(behindS)} behind the time at which a quorum of the writers signed, so nobody can say how old height ${height} is; set the clock, or accept any age with: --max-age none`,
    );
  const ageS = Math.max(nowS, leastS) - leaseS;
  if (ageS > maxAgeS)
    throw new StaleError(
      "STALE",
      `the newest state is height ${height}, and the writers last vouched for it ${ageText(ageS)} ago (allowed: ${ageText(maxAgeS)}): the network has stopped, these servers withhold newer states, or this machine's clock is wrong${why}`,
    );
}
