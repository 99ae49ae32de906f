import type { Command } from "commander";
import { splitEndpoint } from "../../app/host/config/index.ts";
import type { CeremonyOptions, CeremonyPeer } from "../../app/host/setup/index.ts";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import { isPublicKey, limits, type PublicKey } from "../../core/base/index.ts";
import { secondsFlag } from "../lib/context.ts";
import { printStderr } from "../lib/output.ts";
import { futureTime } from "../lib/time-flag.ts";
import { endpointFlag } from "../lib/value-flags.ts";

/** Options of a ceremony: a command that several operators run at the same time, to agree on a value. */
export interface CeremonyFlags {
  readonly with: readonly CeremonyPeer[];
  readonly at: number;
  readonly listen: string;
  readonly round: number;
}

const atFlag = futureTime("--at", { withinMs: 86_400_000, within: "day" });

/** Adds the ceremony options. `others` is the help text of `--with`. */
export function withCeremony(
  command: Command,
  { others, isNeeded }: { readonly others: string; readonly isNeeded: boolean },
): Command {
  const option = (isNeeded ? command.requiredOption : command.option).bind(command);
  option("--with <key@url...>", others, participantFlag);
  option("--at <time>", "start time of the ceremony, such as 2027-01-05T14:00Z", atFlag);
  option(
    "--listen <host:port>",
    "address on which to listen for the other participants",
    endpointFlag,
  );
  return command.option(
    "--round <time>",
    "duration of one round of the ceremony, in seconds or with a unit",
    secondsFlag,
    5,
  );
}

function participantFlag(
  text: string,
  previous: readonly CeremonyPeer[] = [],
): readonly CeremonyPeer[] {
  const at = text.indexOf("@");
  const key = text.slice(0, at);
  const http = text.slice(at + 1).replace(/\/+$/, "");
  if (isPublicKey(key) && /^https?:/.test(http) && URL.canParse(http))
    return [...previous, { key, http }];
  throw new ConfigError("USAGE", `--with takes KEY@http://HOST:PORT, not ${text}`);
}

/** Validates the options, and returns the ceremony's settings for the participant with the key `own`. Throws USAGE. */
export function ceremonySettings(
  flags: CeremonyFlags,
  own: PublicKey,
): Pick<CeremonyOptions, "others" | "listen" | "startMs" | "roundMs" | "onProblem"> {
  const { with: others, at: startMs, listen, round } = flags;
  if (!(round >= 1 && round <= 3600))
    throw new ConfigError("USAGE", "--round takes a duration from 1s to 1h, such as 20s");
  const keys = [own, ...others.map(({ key }) => key)];
  if (new Set(keys).size !== keys.length || keys.length > limits.committeeWritersMax)
    throw new ConfigError(
      "USAGE",
      `--with must list each other participant once, and at most ${limits.committeeWritersMax - 1} of them`,
    );
  printStderr(
    `waiting for ${others.length} other participants until ${new Date(startMs).toISOString()}`,
  );
  return {
    others,
    listen: splitEndpoint(listen),
    startMs,
    roundMs: round * 1000,
    onProblem: ({ message }) => printStderr(`smalti: ${message}`),
  };
}
