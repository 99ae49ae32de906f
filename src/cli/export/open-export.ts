// Checks the arguments of `export`, and opens its client.

import { isLink } from "../../app/client/links/index.ts";
import { checkTree, parseDelayedTarget } from "../../app/client/view/index.ts";
import {
  checkWebRoot,
  linkedSource,
  type WebRootExportOptions,
} from "../../app/client/web-root/index.ts";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import type { metadataNames } from "../../app/shared/static-layout/index.ts";
import { isPlainTreeName } from "../../core/mirror/index.ts";
import { readUserText } from "../../io/files/index.ts";
import {
  type CommonOptions,
  genesisPath,
  homeDirectory,
  openClient,
  stateDirectory,
} from "../lib/context.ts";
import { openLinkTarget } from "../trees/open-target.ts";

type MetadataName = (typeof metadataNames)[number];

/** The options of `smalti export`. */
export interface ExportFlags extends CommonOptions {
  readonly tree?: readonly string[];
  readonly follow?: boolean;
  readonly external?: string;
  /** Seconds. */
  readonly keepDeleted: number;
  readonly maxDelete: number;
  readonly hook?: string;
  readonly trace?: string;
  readonly metadataName?: MetadataName;
  readonly checksum?: boolean;
  readonly trustCopy?: boolean;
}

type Source = Pick<WebRootExportOptions, "client" | "genesis" | "periodMs" | "trees">;

const usage = (message: string): ConfigError => new ConfigError("USAGE", message);

/** Returns what to export. Throws USAGE. */
export function openExport(
  directory: string,
  link: string | undefined,
  flags: ExportFlags,
): Promise<Source> {
  if (directory === "" || isLink(directory) || directory.startsWith("@-"))
    throw usage("name the directory first: smalti export DIR [LINK]");
  checkWebRoot(directory, { state: stateDirectory(flags), home: homeDirectory(flags) });
  for (const tree of flags.tree ?? []) checkExportable(tree);
  return openSource(link, flags);
}

function checkExportable(tree: string): void {
  if (isLink(tree) || tree.startsWith("@-"))
    throw usage("--tree takes every argument up to the next option, so put the link before it");
  checkTree(tree);
  if (!isPlainTreeName(tree))
    throw usage(`${tree} is a temporary tree; export the one that it is released to`);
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
  const { client } = await openClient(flags);
  return {
    client,
    trees: flags.tree,
    genesis: await readUserText(genesisPath(flags)),
  };
}

async function openLink(link: string, flags: ExportFlags): Promise<Source> {
  if (!isLink(link))
    throw usage(
      `${JSON.stringify(link)} is not a download link; to choose trees: smalti export DIR --tree NAME`,
    );
  const { view, linked } = await openLinkTarget(link, { ...flags, skipsDelay: true });
  const source = linkedSource(view, linked, { trees: flags.tree });
  for (const tree of source.trees ?? []) checkExportable(tree);
  return source;
}
