import { isLink, parseLink, writableTarget } from "../../app/client/links/index.ts";
import { advanceTrust, type CommonOptions, loadTrust } from "../lib/context.ts";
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

/** Like {@link repositoryTarget}, for an update. The server of a link may be the only one that knows the present writers. */
export async function targetToUpdate<Flags extends CommonOptions>(
  argument: string,
  given: Flags,
): Promise<readonly [target: string, flags: Flags]> {
  const [target, flags] = await repositoryTarget(argument, given);
  if (flags.linked !== undefined) await advanceTrust(await loadTrust(flags), flags);
  return [target, flags];
}
