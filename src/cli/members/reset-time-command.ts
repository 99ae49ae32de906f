import type { Command } from "commander";
import { readClocks } from "../../app/client/verify/index.ts";
import { parseTime } from "../../app/shared/api/index.ts";
import { CodedError } from "../../core/base/index.ts";
import { loadNewestTrust } from "../lib/newest-trust.ts";
import { proposeChange } from "../lib/propose-change.ts";
import { type SignerOptions, withSigners } from "../lib/signers.ts";

/** How far the stated time may be from the clocks, milliseconds. */
const toleranceMs = 15 * 60_000;

/** `smalti epoch reset-time`: undoes what a clock that was ahead has done to the network's time. */
export function resetTimeCommand(epoch: Command): void {
  withSigners(
    epoch
      .command("reset-time")
      .description(
        "set the network's time back to the writers' clocks, after those were ahead; ends the epoch",
      )
      .argument(
        "<time>",
        "the true time, such as 2027-01-05T14:00Z, from a clock that is not one of theirs",
      ),
  ).action(resetTime);
}

/** Clocks that are behind look like a time that is ahead, and may all be one clock. So a person must state the time. */
async function resetTime(text: string, options: SignerOptions): Promise<void> {
  const statedMs = parseTime(text);
  if (statedMs === undefined)
    throw new CodedError(
      "USAGE",
      `pass the true time with its zone, such as 2027-01-05T14:00Z, not ${text}; read it from a clock that is not one of the writers'`,
    );
  const { agreed } = await readClocks(await loadNewestTrust(options));
  if (agreed === undefined)
    throw new CodedError("NO_QUORUM", "too few writers agree on the time; see: smalti clock");
  const clocks = { "this machine": Date.now(), "the writers": Date.now() + agreed.fromMs };
  for (const [whose, ms] of Object.entries(clocks))
    if (Math.abs(ms - statedMs) > toleranceMs)
      throw new CodedError(
        "CLOCK_WRONG",
        `by the clock of ${whose}, it is ${new Date(ms).toISOString()}, not ${text}; correct that clock first, and restart a writer whose clock was behind; see: smalti clock`,
      );
  await proposeChange(
    { kind: "reset-time", timeMs: Math.floor(Math.min(...Object.values(clocks))) },
    options,
  );
}
