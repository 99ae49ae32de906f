// Checks the arguments of `export`, opens its client, and locks its directory.

import { createHash } from "node:crypto";
import { existsSync, mkdirSync, readFileSync, realpathSync, statSync } from "node:fs";
import { basename, dirname, join, resolve } from "node:path";
import * as v from "valibot";
import { isLink } from "../../app/client/links/index.ts";
import type { MirrorClient } from "../../app/client/verify/index.ts";
import { parseDelayedTarget } from "../../app/client/view/index.ts";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import { parseJsonObject } from "../../app/shared/http/index.ts";
import { metadataNames } from "../../app/shared/static-layout/index.ts";
import { CodedError } from "../../core/base/index.ts";
import { isPlainTreeName } from "../../core/mirror/index.ts";
import { type Lock, readUserText, tryLock } from "../../io/files/index.ts";
import {
  type CommonOptions,
  checkTree,
  genesisPath,
  homeDirectory,
  openClient,
  stateDirectory,
} from "../lib/context.ts";
import { printStderr } from "../lib/output.ts";
import { openLinkTarget } from "../trees/open-target.ts";

type MetadataName = (typeof metadataNames)[number];

/** The options of `smalti export`. */
export interface ExportFlags extends CommonOptions {
  readonly tree?: readonly string[];
  readonly follow?: boolean;
  /** Seconds. */
  readonly keepDeleted: number;
  readonly maxDelete: number;
  readonly hook?: string;
  readonly trace?: string;
  readonly metadataName?: MetadataName;
  readonly checksum?: boolean;
  readonly trustCopy?: boolean;
}

interface Source {
  readonly client: MirrorClient;
  readonly network: string;
  /** The text of the genesis file. */
  readonly genesis: string;
  /** The waiting period, if there is one. */
  readonly periodMs?: number | undefined;
  readonly trees: readonly string[] | undefined;
}

/** What to export, and where to. */
export interface OpenedExport extends Source {
  readonly directory: string;
  readonly stateDirectory: string;
  readonly metadataName: MetadataName;
  readonly earlierTrees: readonly string[] | undefined;
  readonly lock: Lock;
}

const usage = (message: string): ConfigError => new ConfigError("USAGE", message);

/** Throws USAGE and EXPORT_RUNNING. */
export async function openExport(
  argument: string,
  link: string | undefined,
  flags: ExportFlags,
): Promise<OpenedExport> {
  const directory = checkDirectory(argument, flags);
  const metadataName = chooseMetadataName(directory, flags.metadataName);
  for (const tree of flags.tree ?? []) checkExportable(tree);
  const source = await openSource(link, flags);
  if (source.periodMs !== undefined) refuseProofs(join(directory, metadataName), flags);
  const id = createHash("sha256").update(directory).digest("hex").slice(0, 32);
  const state = resolve(stateDirectory(flags), "exports", id);
  // The web root comes first, so that a parent of both is not private.
  mkdirSync(directory, { recursive: true });
  mkdirSync(state, { recursive: true, mode: 0o700 });
  const lock = await tryLock(`export-${id}`);
  if (lock === undefined)
    throw new CodedError(
      "EXPORT_RUNNING",
      `another export is writing ${directory}; stop it, or wait until it ends`,
    );
  const earlierTrees = readExportedTrees(join(directory, metadataName, "head"));
  for (const tree of earlierTrees ?? [])
    if (source.trees?.includes(tree) === false)
      printStderr(
        `warning: ${join(directory, tree)} loses its proofs, updates and takedowns; to keep them, add --tree ${tree}`,
      );
  return { ...source, directory, metadataName, earlierTrees, lock, stateDirectory: state };
}

/** Returns the trees that a head file lists, or `undefined` if there is no such file. */
function readExportedTrees(head: string): readonly string[] | undefined {
  if (!existsSync(head)) return undefined;
  const schema = v.object({ static: v.object({ trees: v.array(v.string()) }) });
  const parsed = v.safeParse(schema, parseJsonObject(readFileSync(head, "utf8")));
  return parsed.success ? parsed.output.static.trees.filter(isPlainTreeName) : [];
}

/** Resolves the links in the part of a path that exists. */
function realPath(path: string): string {
  return existsSync(path)
    ? realpathSync.native(path)
    : join(realPath(dirname(path)), basename(path));
}

function checkDirectory(argument: string, flags: ExportFlags): string {
  if (argument === "" || isLink(argument) || argument.startsWith("@-"))
    throw usage("name the directory first: smalti export DIR [LINK]");
  const directory = realPath(resolve(argument));
  if (statSync(directory, { throwIfNoEntry: false })?.isDirectory() === false)
    throw usage(`${directory} is not a directory; name the web root`);
  for (const [flag, path] of Object.entries({
    state: stateDirectory(flags),
    home: homeDirectory(flags),
  }))
    if (join(realPath(resolve(path)), "/").startsWith(join(directory, "/")))
      throw usage(
        `${directory} contains the private directory ${path}, which must not be served; choose another web root, or another --${flag}`,
      );
  return directory;
}

/** With both directories, clients could find the one that is no longer renewed. */
function chooseMetadataName(directory: string, requested: MetadataName | undefined): MetadataName {
  const existing = metadataNames.filter((name) => existsSync(join(directory, name, "head")));
  const chosen = requested ?? existing[0] ?? metadataNames[0];
  const other = existing.find((name) => name !== chosen);
  if (other !== undefined)
    throw usage(
      `${join(directory, other)} has the proofs of an earlier export; rename it to ${chosen}, or remove it`,
    );
  return chosen;
}

function checkExportable(tree: string): void {
  if (isLink(tree) || tree.startsWith("@-"))
    throw usage("--tree takes every argument up to the next option, so put the link before it");
  checkTree(tree);
  if (!isPlainTreeName(tree))
    throw usage(`${tree} is a temporary tree; export the one that it is released to`);
}

/** Nothing in a delayed export may claim that it is current. */
function refuseProofs(metadata: string, { trace, metadataName }: ExportFlags): void {
  if (trace !== undefined || metadataName !== undefined)
    throw usage(
      "an export with a waiting period has no trace files or proofs; remove --trace and --metadata-name",
    );
  if (existsSync(metadata))
    throw usage(
      `${metadata} has the proofs of an export without a waiting period; choose a new directory`,
    );
}

async function openSource(argument: string | undefined, flags: ExportFlags): Promise<Source> {
  if (argument === undefined) return openGenesis(flags);
  const delayed = parseDelayedTarget(argument);
  if (delayed === undefined) return openLink(argument, flags);
  const trees = treesWith(delayed.target.replace(/\/$/, ""), flags);
  return { ...(await openGenesis(flags)), trees, periodMs: delayed.periodMs };
}

function treesWith(target: string, flags: ExportFlags): Source["trees"] {
  if (target === "") return flags.tree;
  checkExportable(target);
  return [target, ...(flags.tree ?? [])];
}

async function openGenesis(flags: ExportFlags): Promise<Source> {
  const { client, trust } = await openClient(flags);
  return {
    client,
    network: trust.network.group,
    trees: flags.tree,
    genesis: await readUserText(genesisPath(flags)),
  };
}

async function openLink(link: string, flags: ExportFlags): Promise<Source> {
  if (!isLink(link))
    throw usage(
      `${JSON.stringify(link)} is not a download link; to choose trees: smalti export DIR --tree NAME`,
    );
  const { view, trust, linked } = await openLinkTarget(link, flags);
  const { client, target } = view;
  const [first = ""] = linked.names;
  const periodMs = parseDelayedTarget(first)?.periodMs;
  if (target.includes("/") || (first.startsWith("@") && periodMs === undefined))
    throw usage(
      "export writes whole trees at the newest height; use the link of a tree, or: smalti get LINK",
    );
  const trees = treesWith(target, flags);
  return { client, trees, periodMs, network: trust.network.group, genesis: linked.text };
}
