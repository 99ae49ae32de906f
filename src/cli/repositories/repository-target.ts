import { isLink, parseLink, writableTarget } from "../../app/client/links/index.ts";
import type { CommonOptions } from "../lib/context.ts";
import { trustLink } from "../trees/link-trust.ts";

/** Returns the `TREE[/DIR]` of an argument that may be a link, and the flags that reach its network. */
export async function repositoryTarget<Flags extends CommonOptions>(
  argument: string,
  flags: Flags,
): Promise<readonly [target: string, flags: Flags]> {
  if (!isLink(argument)) return [argument, flags];
  const link = parseLink(argument);
  const linked = await trustLink(link, flags);
  return [writableTarget(link, linked), { ...flags, linked }];
}
