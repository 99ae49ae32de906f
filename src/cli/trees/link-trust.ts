// Decides which network a link is verified against.

import {
  findMirror,
  KnownMirrors,
  type Link,
  type LinkedMirror,
} from "../../app/client/links/index.ts";
import { isLocalIoError } from "../../app/client/verify/index.ts";
import { formatLink, type LoadedNetwork } from "../../app/shared/genesis/index.ts";
import { loadGenesis } from "../../app/shared/trust-files/index.ts";
import { CodedError } from "../../core/base/index.ts";
import { ask } from "../lib/ask.ts";
import { type CommonOptions, genesisPath, stateDirectory } from "../lib/context.ts";
import { printStderr } from "../lib/output.ts";

/**
 * Returns the mirror of a link with a network that the user trusts, and remembers it. Trust comes from the first of:
 * `--genesis`, the identity in the link, an earlier visit, the genesis in the home directory, and a question.
 */
export async function trustLink(link: Link, options: CommonOptions): Promise<LinkedMirror> {
  const given = await loadGivenGenesis(link, options);
  const own = given ?? (await loadGenesis(genesisPath(options)).catch(() => undefined));
  const store = new KnownMirrors(stateDirectory(options));
  const known = await store.find(link);
  const identity = given?.group ?? link.identity;
  const found =
    identity === undefined && known.length > 0
      ? await revisit(link, known, store)
      : await findOrRecall({ ...link, identity }, known);
  const isOwn = own?.group === found.network.group;
  if (identity === undefined && known.length === 0 && !isOwn) await confirm(found);
  await remember(found, known, store);
  return isOwn ? { ...found, network: own } : found;
}

async function loadGivenGenesis(
  { identity }: Link,
  options: CommonOptions,
): Promise<LoadedNetwork | undefined> {
  if (options.genesis === undefined && !process.env["SMALTI_GENESIS"]) return undefined;
  const file = genesisPath(options);
  const network = await loadGenesis(file);
  if (identity === undefined || identity === network.group) return network;
  throw new CodedError(
    "IDENTITY_MISMATCH",
    `the link names the network ${identity}, but ${file} defines ${network.group}; to trust the link, run this without --genesis and SMALTI_GENESIS`,
  );
}

/** If a known mirror is down, its remembered genesis still names the writers. */
function findOrRecall(link: Link, known: readonly LinkedMirror[]): Promise<LinkedMirror> {
  const recalled = known.find(({ network }) => network.group === link.identity);
  return findMirror(link).catch((error: CodedError) => {
    if (recalled === undefined || error.code !== "NO_SERVER") throw error;
    return recalled;
  });
}

/** Requires that a mirror still serves the network that it served before. */
async function revisit(
  link: Link,
  known: readonly LinkedMirror[],
  store: KnownMirrors,
): Promise<LinkedMirror> {
  const [identity, ...others] = new Set(known.map(({ network }) => network.group));
  if (others.length > 0)
    throw new CodedError(
      "IDENTITY_UNKNOWN",
      `${link.origin} has served several networks along this path; use a link that ends with #smalti=ID`,
    );
  const files = known.map(({ mirror }) => store.fileOf(mirror)).join(" and ");
  return findOrRecall({ ...link, identity }, known).catch((error: CodedError) => {
    if (error.code !== "IDENTITY_MISMATCH") throw error;
    throw new CodedError(
      "IDENTITY_CHANGED",
      `THE IDENTITY OF THIS MIRROR'S NETWORK HAS CHANGED. An attacker may be impersonating the mirror.\n${error.message}\nIf the publisher confirms the change, remove ${files}`,
    );
  });
}

async function confirm({ mirror, names, network }: LinkedMirror): Promise<void> {
  const { group: identity, genesis } = network;
  const facts = `the link has no identity, and ${mirror} is not a known mirror. It claims to serve the network ${JSON.stringify(genesis.name)} with the identity\n  ${identity}`;
  const link = formatLink({ mirror, identity, target: names.join("/") });
  const advice = `If the publisher confirms this identity, use the link '${link}'`;
  if (!process.stdin.isTTY || !process.stderr.isTTY)
    throw new CodedError("IDENTITY_UNKNOWN", `${facts}\nThere is no terminal to ask on. ${advice}`);
  printStderr(`smalti: ${facts}`);
  const answer = await ask("Trust this network, and remember it (yes/no/[identity])?");
  if (!["yes", "y", identity].includes(answer))
    throw new CodedError("IDENTITY_UNKNOWN", `the network was not accepted. ${advice}`);
}

/** Never replaces a record: one link from a stranger must not change what links without an identity mean. */
async function remember(
  found: LinkedMirror,
  known: readonly LinkedMirror[],
  store: KnownMirrors,
): Promise<void> {
  const file = store.fileOf(found.mirror);
  const earlier = known.find(({ mirror }) => mirror === found.mirror)?.network.group;
  if (earlier === found.network.group) return;
  if (earlier !== undefined)
    return printStderr(
      `smalti: ${found.mirror} served another network before, ${earlier}; links without an identity fail until you remove ${file}`,
    );
  await store.add(found).catch((error: unknown) => {
    if (!isLocalIoError(error)) throw error;
    printStderr(
      `smalti: cannot remember this mirror's network in ${file} (${error.code}); choose another directory with --state`,
    );
  });
}
