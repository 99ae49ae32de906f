import { posix } from "node:path";
import { type Digest, limits } from "../../../core/base/index.ts";
import { isTreeName } from "../../../core/mirror/index.ts";
import type { VerifiedHead } from "../../../core/proof/index.ts";
import { parsePin, snapshotsTree } from "../../shared/api/index.ts";
import { ConfigError, formatLink } from "../../shared/genesis/index.ts";
import { AbsentError, type MirrorClient } from "../verify/index.ts";
import { selectState, VerifiedView, type ViewOptions } from "../view/index.ts";
import type { Link, Mount } from "./parse-link.ts";

/** What a link names in the certified state. */
interface LinkTarget {
  readonly head: VerifiedHead;
  /** Empty for the list of trees. */
  readonly tree: string;
  /** The path in the tree, with symbolic links resolved as a mirror resolves them for a browser. */
  readonly path: string;
}

/** How a link is resolved. */
export interface TargetOptions extends ViewOptions {
  /** Whether the caller applies the link's waiting period itself, and needs only the newest state for now. */
  readonly skipsDelay?: boolean;
}

/** As many as a host follows. */
const symlinksMax = 8;

/** Verifies the state that a link names, by default the newest, and finds its path. Throws USAGE, NOT_FOUND. */
export async function resolveTarget(
  client: MirrorClient,
  { link, mount }: { readonly link: Link; readonly mount: Mount },
  { height, ignoreTakedowns, skipsDelay }: TargetOptions,
): Promise<VerifiedView> {
  refuseUnstatedPrefix(link, mount);
  const [first = "", ...rest] = mount.names;
  const isPinned = first.startsWith("@");
  const named = (isPinned ? rest : mount.names).join("/");
  const pin = isPinned ? await resolvePin(client, first.slice(1)) : { height };
  const state = await selectState(client, named, skipsDelay && "periodMs" in pin ? {} : pin);
  const { head } = state;
  if ((height ?? head.height) !== head.height)
    throw new ConfigError(
      "USAGE",
      `the link names height ${head.height}, but --height is ${height}; remove one of them`,
    );
  if (link.mounts.length > 1) await refuseAmbiguousPrefix(client, head, mount);
  const [tree = "", ...names] = named.split("/");
  const path = await followSymlinks(client, { head, tree, path: names.join("/") });
  const target = path === "" ? tree : `${tree}/${path}`;
  return new VerifiedView(client, { ...state, target, requested: named, ignoreTakedowns });
}

/** Returns the `TREE[/PATH]` that a link names for an update. It need not exist yet. Throws USAGE. */
export function writableTarget(
  link: Link,
  mount: Mount & { readonly network: { readonly group: Digest } },
): string {
  refuseUnstatedPrefix({ ...link, identity: mount.network.group }, mount);
  const [tree = ""] = mount.names;
  if (isTreeName(tree)) return mount.names.filter(Boolean).join("/");
  throw new ConfigError("USAGE", "the link must name a tree, and no height or snapshot");
}

/**
 * A link with an identity must mean the same file whatever its mirror says. No state can rule out that the prefix is a
 * tree: the tree may have been removed, or the mirror may show a height before its creation.
 */
function refuseUnstatedPrefix({ identity, mounts }: Link, { mirror, prefix, names }: Mount): void {
  if (identity === undefined || mounts.length === 1 || !prefix.some(isTreeName)) return;
  const stated = formatLink({ mirror, identity, target: names.join("/") });
  throw new ConfigError(
    "USAGE",
    `the link is ambiguous: the server claims /${prefix.join("/")} as a part of its address, but that could name a tree; if the mirror really is at ${mirror}, use the link '${stated}'`,
  );
}

/** A mirror that claims `/a` as its prefix would turn the file `b/c` of tree `a` into the file `c` of tree `b`. */
async function refuseAmbiguousPrefix(
  client: MirrorClient,
  head: VerifiedHead,
  { mirror, prefix }: Mount,
): Promise<void> {
  for (const name of prefix.filter(isTreeName))
    if ((await client.rootOf(head, name)) !== undefined)
      throw new ConfigError(
        "USAGE",
        `the link is ambiguous: ${name} is a tree, but the server claims it as a part of its address; if the mirror really is at ${mirror}, end the link with #smalti=ID&base=${new URL(mirror).pathname}`,
      );
}

async function resolvePin(
  client: MirrorClient,
  text: string,
): Promise<{ readonly height: number } | { readonly periodMs: number }> {
  const pin = parsePin(text);
  if (pin === undefined)
    throw new ConfigError(
      "USAGE",
      `@${text} in the link is not a height, a time, a waiting period such as -7d, or the name of a snapshot`,
    );
  if (pin.kind === "height" || pin.kind === "delay") return pin;
  const height = await (pin.kind === "time"
    ? client.heightAt(pin.tsMs)
    : snapshotHeight(client, pin.name));
  if (height === 0) throw new AbsentError(`no height matches @${text}`);
  return { height };
}

/** Returns 0 if the snapshot's file holds no height. */
async function snapshotHeight(client: MirrorClient, name: string): Promise<number> {
  const head = await client.newestHead();
  const entry = await client.entry(head, snapshotsTree, name);
  if (entry.kind !== "file" || entry.size > limits.nameBytesMax) return 0;
  const bytes = await client.small(entry.digest, `/@${head.height}/${snapshotsTree}/${name}`);
  return Number(/^\s*\d{1,15}\s*$/.exec(Buffer.from(bytes).toString())?.[0] ?? 0);
}

async function followSymlinks(client: MirrorClient, target: LinkTarget): Promise<string> {
  let { path } = target;
  for (let followed = 0; followed <= symlinksMax; followed++) {
    const next = await followFirstSymlink(client, { ...target, path });
    if (next === undefined) return path;
    path = next;
  }
  throw new AbsentError(
    `${target.tree}/${target.path} leads through more than ${symlinksMax} symbolic links`,
  );
}

/** Returns `undefined` if the path has no symbolic link. */
async function followFirstSymlink(
  client: MirrorClient,
  { head, tree, path }: LinkTarget,
): Promise<string | undefined> {
  const names = path.split("/").filter(Boolean);
  for (let depth = 1; depth <= names.length; depth++) {
    const reached = names.slice(0, depth).join("/");
    const entry = await client.entry(head, tree, reached);
    if (entry.kind !== "link") continue;
    const next = posix.join(reached, "..", entry.target, ...names.slice(depth), ".");
    if (entry.target.startsWith("/") || /^\.\.(\/|$)/.test(next))
      throw new AbsentError(`${tree}/${reached} is a symbolic link that leaves its tree`);
    return next === "." ? "" : next;
  }
  return undefined;
}
