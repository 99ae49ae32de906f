import { basename } from "node:path";
import type { Leaf } from "../../../core/mirror/index.ts";
import { ConfigError } from "../../shared/genesis/index.ts";
import {
  type CopyOptions,
  type CopyResult,
  copyLeaves,
  progressOf,
  updateCopy,
} from "../copy/index.ts";
import { type LinkOptions, openLinkView } from "../links/index.ts";
import { checkedOptions, isWithin, refuseExcludedFile } from "../local/index.ts";
import type { MirrorClient } from "../verify/index.ts";
import { openView, type VerifiedView, type ViewOptions } from "../view/index.ts";
import { chooseDestination, type LocalPlace, refuseFormerFile } from "./choose-destination.ts";

/** What {@link download} reads, and how it treats local files. */
export interface DownloadOptions extends CopyOptions, ViewOptions, LinkOptions {
  /** A directory, or the new name of a single file. Default: the target's last name, in the working directory. */
  readonly to?: string | undefined;
}

/** What {@link download} did, and where. */
export interface DownloadResult extends CopyResult, LocalPlace {
  readonly height: number;
}

/** A download link, or a client with `TREE/PATH` or `@-7d/TREE/PATH`. */
export type DownloadSource = string | { readonly client: MirrorClient; readonly target: string };

/**
 * Downloads a file or a directory as `smalti get` does, with takedowns, waiting periods and the limit on deletions.
 * After any error, each file has its old or its new content. Throws NOT_FOUND, TAKEN_DOWN, DESTINATION_BUSY,
 * UNSAFE_TARGET, NAMES_COLLIDE, TOO_MANY_DELETIONS, and the errors of {@link MirrorClient}.
 */
export async function download(
  source: DownloadSource,
  options: DownloadOptions = {},
): Promise<DownloadResult> {
  options.signal?.throwIfAborted();
  if ("dryRun" in options && options.dryRun)
    throw new ConfigError("USAGE", "download has no dry run; leave out delete to keep local files");
  const view = await openSource(source, options);
  return downloadView(view, checkedOptions(options)).catch((error: unknown) => {
    options.signal?.throwIfAborted();
    throw error;
  });
}

async function openSource(source: DownloadSource, options: DownloadOptions): Promise<VerifiedView> {
  if (typeof source === "string") return (await openLinkView(source, options, options)).view;
  if ((options.stateDirectory ?? options.maxAgeS ?? options.logWitnesses) !== undefined)
    throw new ConfigError(
      "USAGE",
      "stateDirectory, maxAgeS and logWitnesses apply only to a link; configure the MirrorClient instead",
    );
  return openView(source.client, source.target, options);
}

/** Like {@link download}, for a target that is open. */
export async function downloadView(
  view: VerifiedView,
  options: Omit<DownloadOptions, keyof ViewOptions | "maxAgeS" | "logWitnesses">,
): Promise<DownloadResult> {
  const { client, target } = view;
  if (view.tree === "")
    throw new ConfigError("USAGE", "name a tree to download; smalti ls lists the trees");
  const entry = await view.open();
  const place = chooseDestination(view, entry, options.to);
  const { stateDirectory: state } = options;
  if (entry.kind === "directory" && options.delete && state && isWithin(state, place.directory))
    options.onWarning?.(
      `warning: ${state} is inside the copy, and deleting it allows a rollback; keep the state elsewhere, or exclude it`,
    );
  if (entry.kind === "directory" && basename(place.directory) !== view.name)
    await refuseFormerFile(view, place.directory, { ...options, root: entry.root });
  const result =
    entry.kind === "directory"
      ? await updateCopy(
          { client, target, root: entry.root, notices: await view.notices() },
          place.directory,
          options,
        )
      : await downloadLeaf(view, { ...place, leaf: entry }, options);
  return { height: view.head.height, ...place, ...result };
}

async function downloadLeaf(
  view: VerifiedView,
  { directory, name, leaf }: LocalPlace & { readonly leaf: Leaf },
  options: CopyOptions,
): Promise<CopyResult> {
  refuseExcludedFile(view.name, options);
  let waits = 0;
  const result = await copyLeaves(view.client, new Map([[name, leaf]]), {
    directory,
    only: name,
    respectsOuter: true,
    onWarning: options.onWarning,
    clears: options.delete === true ? "empty" : "nothing",
    onBytes: progressOf(leaf.kind === "file" ? leaf.size : 0, options),
    onBusy: () => {
      options.signal?.throwIfAborted();
      if (waits++ === 0) options.onWarning?.(`waiting for another download into ${directory}`);
    },
  });
  return { ...result, extraneous: 0, withheld: 0, isPartial: false };
}
