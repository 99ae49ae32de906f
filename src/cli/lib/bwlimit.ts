import { type Command, Option } from "commander";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import { createBandwidth, parseRate, withBandwidth } from "../../app/shared/http/index.ts";

/** The option `--bwlimit`. The command's action must be wrapped in {@link withBwlimit}. */
export function bwlimitOption(): Option {
  return new Option(
    "--bwlimit <rate>",
    "limit the transfer rate in each direction: KiB/s, or with K, M or G; 0 for no limit",
  ).argParser((text: string): number => {
    const rate = parseRate(text);
    if (rate !== undefined) return rate;
    throw new ConfigError(
      "USAGE",
      `--bwlimit takes 0, or a rate of at least 0.5K such as 500K or 1.5M, not ${text}`,
    );
  });
}

/** Returns an action that runs within the command's `--bwlimit`. */
export function withBwlimit<Args extends unknown[]>(
  action: (...args: Args) => Promise<void>,
): (this: Command, ...args: Args) => Promise<void> {
  return function (...args) {
    const { bwlimit = 0 } = this.opts<{ bwlimit?: number }>();
    return withBandwidth(createBandwidth(bwlimit, bwlimit), () => action(...args));
  };
}
