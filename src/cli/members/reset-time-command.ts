import type { Command } from "commander";
import { readClocks } from "../../app/client/verify/index.ts";
import { CodedError, limits } from "../../core/base/index.ts";
import { loadNewestTrust, proposeChange, type SignerOptions, withSigners } from "./change.ts";

/** `smalti epoch reset-time`: undoes what a clock that was ahead has done to the network's time. */
export function resetTimeCommand(epoch: Command): void {
  withSigners(
    epoch
      .command("reset-time")
      .description(
        "set the network's time back to the writers' clocks, after those were ahead; ends the epoch",
      ),
  ).action(resetTime);
}

async function resetTime(options: SignerOptions): Promise<void> {
  const { agreed } = await readClocks(await loadNewestTrust(options));
  if (agreed === undefined)
    throw new CodedError("NO_QUORUM", "too few writers agree on the time; see: smalti clock");
  if (Math.max(-agreed.fromMs, agreed.toMs) > limits.clockAheadMs)
    throw new CodedError(
      "CLOCK_WRONG",
      "the clocks of the writers differ from that of this machine; correct them first, see: smalti clock",
    );
  await proposeChange({ kind: "reset-time", timeMs: Date.now() }, options);
}
