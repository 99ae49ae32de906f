import { type Command, InvalidArgumentError, Option } from "commander";
import type { MirrorClient, VerifiedHead } from "../../app/client/trees/index.ts";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import { type Leaf, sameLeaf } from "../../core/mirror/index.ts";
import { type CommonOptions, secondsFlag, withOutput, withTrust } from "../lib/context.ts";

/** Options of verbs that read trees. */
export interface ReadOptions extends CommonOptions {
  readonly height?: number;
}

export function heightFlag(text: string): number {
  if (!/^\d{1,15}$/.test(text)) throw new ConfigError("USAGE", `a height is a number, not ${text}`);
  return Number(text);
}

/** The option that refuses a state that is too old. `usual` is its default, such as `24h`. */
export function maxAgeOption(usual: string): Option {
  return new Option(
    "--max-age <time>",
    "refuse the newest state if the writers last confirmed it longer ago (90s, 15m, 24h, 7d, none)",
  )
    .argParser(secondsFlag)
    .default(secondsFlag(usual), usual);
}

export function withReadOptions(command: Command): Command {
  return withOutput(withTrust(command))
    .option("--height <h>", "read a past height instead of the newest", heightFlag)
    .addOption(maxAgeOption("24h"));
}

/** Splits `TREE/path` at the first slash. One before the tree, as in a URL, does not count. */
export function splitTarget(text: string): { readonly tree: string; readonly path: string } {
  const target = text.replace(/^\/+/, "");
  const slash = target.indexOf("/");
  return slash < 0
    ? { tree: target, path: "" }
    : { tree: target.slice(0, slash), path: target.slice(slash + 1) };
}

export async function headFor(client: MirrorClient, options: ReadOptions): Promise<VerifiedHead> {
  return options.height === undefined ? client.newestHead() : client.head(options.height);
}

/** Returns how a path differs between two trees: added, modified or deleted; nothing if it is the same. */
export function changeOf(
  path: string,
  before: Leaf | undefined,
  after: Leaf | undefined,
): { kind: "A" | "M" | "D"; path: string }[] {
  if (before === undefined) return [{ kind: "A", path }];
  if (after === undefined) return [{ kind: "D", path }];
  return sameLeaf(before, after) ? [] : [{ kind: "M", path }];
}

/** Parses `host:port` for commander. Throws InvalidArgumentError. */
export function endpointFlag(text: string): string {
  if (!/^(\[[0-9a-fA-F:]+\]|[^:\s]+):\d{1,5}$/.test(text))
    throw new InvalidArgumentError("Expected host:port, for example 127.0.0.1:8888.");
  return text;
}

/** Parses a whole number for commander. Throws InvalidArgumentError. */
export function natural(text: string): number {
  if (!/^\d{1,15}$/.test(text)) throw new InvalidArgumentError("Expected a whole number.");
  return Number(text);
}
