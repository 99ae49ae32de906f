import type { Command } from "commander";
import { splitEndpoint } from "../../app/host/config/index.ts";
import type { CeremonyOptions, Other } from "../../app/host/setup/index.ts";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import { isPublicKey, limits, type PublicKey } from "../../core/base/index.ts";
import { secondsFlag } from "../lib/context.ts";
import { note } from "../lib/output.ts";
import { futureTime } from "../lib/time-flag.ts";
import { endpointFlag } from "../trees/reading.ts";

/** Options of commands that several people run at the same time, to agree on something. */
export interface CeremonyFlags {
  readonly with: readonly Other[];
  readonly at: number;
  readonly listen: string;
  readonly round: number;
}

const atFlag = futureTime("--at", { withinMs: 86_400_000, within: "day" });

/** Adds these options. `others` says whose keys `--with` takes. */
export function withCeremony(
  command: Command,
  { others, isNeeded }: { readonly others: string; readonly isNeeded: boolean },
): Command {
  const option = (isNeeded ? command.requiredOption : command.option).bind(command);
  option("--with <key@url...>", others, otherFlag);
  option("--at <time>", "when it begins, such as 2027-01-05T14:00Z", atFlag);
  option("--listen <host:port>", "address for the others", endpointFlag);
  return command.option("--round <time>", "length of a round", secondsFlag, 5);
}

function otherFlag(text: string, before: readonly Other[] = []): readonly Other[] {
  const at = text.indexOf("@");
  const [key, http] = [text.slice(0, at), text.slice(at + 1).replace(/\/+$/, "")];
  if (isPublicKey(key) && /^https?:/.test(http) && URL.canParse(http))
    return [...before, { key, http }];
  throw new ConfigError("USAGE", `--with takes KEY@http://HOST:PORT, not ${text}`);
}

/** Checks the options, and says what `own` takes part in. Throws USAGE. */
export function ceremonyOf(
  flags: CeremonyFlags,
  own: PublicKey,
): Pick<CeremonyOptions, "others" | "listen" | "startMs" | "roundMs" | "onProblem"> {
  const { with: others, at: startMs, listen, round } = flags;
  if (!(round >= 1 && round <= 3600))
    throw new ConfigError("USAGE", "--round takes a second to an hour, such as 20s");
  const keys = [own, ...others.map(({ key }) => key)];
  if (new Set(keys).size !== keys.length || keys.length > limits.committeeWritersMax)
    throw new ConfigError(
      "USAGE",
      `--with names each other participant once, and at most ${limits.committeeWritersMax - 1}`,
    );
  note(`waiting for ${others.length} others until ${new Date(startMs).toISOString()}`);
  return {
    ...{ others, listen: splitEndpoint(listen), startMs, roundMs: round * 1000 },
    onProblem: ({ message }) => note(`smalti: ${message}`),
  };
}
