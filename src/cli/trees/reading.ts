import { type Command, Option } from "commander";
import type { MirrorClient } from "../../app/client/verify/index.ts";
import { selectState } from "../../app/client/view/index.ts";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import { type Leaf, sameLeaf } from "../../core/mirror/index.ts";
import type { VerifiedHead } from "../../core/proof/index.ts";
import { type CommonOptions, secondsFlag, withOutput, withTrust } from "../lib/context.ts";
import { logWitnessOption } from "../lib/log-witness-flag.ts";

/** Options of commands that read trees. */
export interface ReadOptions extends CommonOptions {
  readonly height?: number;
  readonly ignoreTakedowns?: boolean;
}

export function heightFlag(text: string): number {
  if (!/^\d{1,15}$/.test(text))
    throw new ConfigError("USAGE", `a height must be a whole number, not ${text}`);
  return Number(text);
}

/** The option that refuses a stale state. `defaultAge` is a duration such as `24h`. */
export function maxAgeOption(defaultAge: string): Option {
  return new Option(
    "--max-age <time>",
    "fail if the writers have not confirmed the newest state within this time, such as 15m or 7d; none disables the check",
  )
    .argParser(secondsFlag)
    .default(secondsFlag(defaultAge), defaultAge);
}

export function withReadOptions(command: Command): Command {
  return withOutput(withTrust(command))
    .option(
      "--height <h>",
      "read this earlier height (version of the published state) instead of the newest",
      heightFlag,
    )
    .addOption(maxAgeOption("24h"))
    .addOption(logWitnessOption());
}

export async function fetchRequestedHead(
  client: MirrorClient,
  options: ReadOptions,
): Promise<VerifiedHead> {
  return (await selectState(client, "", options)).head;
}

/** Returns how `--checksum` and `--trust-copy` want local files checked. */
export function checkOf(flags: {
  readonly checksum?: boolean;
  readonly trustCopy?: boolean;
}): "content" | "metadata" | "none" {
  if (flags.checksum === true) return "content";
  return flags.trustCopy === true ? "none" : "metadata";
}

/** A path that is added, modified or deleted. */
export interface PathChange {
  readonly kind: "A" | "M" | "D";
  readonly path: string;
}

/** Returns how a path differs between two trees: added, modified or deleted; nothing if it is the same. */
export function diffPath(
  path: string,
  before: Leaf | undefined,
  after: Leaf | undefined,
): PathChange[] {
  if (before === undefined) return [{ kind: "A", path }];
  if (after === undefined) return [{ kind: "D", path }];
  return sameLeaf(before, after) ? [] : [{ kind: "M", path }];
}
