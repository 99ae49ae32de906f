// One run of an import: fetches a source into its staging directory, publishes that, and deletes what is no longer needed.

import { messageOf } from "../../../core/base/index.ts";
import { PublishedFiles } from "../../shared/import/index.ts";
import type { Comparison, ImportHooks } from "../changes/index.ts";
import { overlayOf } from "../publish/index.ts";
import {
  ContentGoneError,
  confirmingEmptyListings,
  guardingLosses,
  type ImportRun,
  recheckingCache,
} from "./import-guards.ts";
import { ImportJournal } from "./import-journal.ts";

/** Fetches and publishes a source once. */
export async function fetchAndPublish(run: ImportRun): Promise<void> {
  const published =
    run.source.reportsChanges === true ? undefined : await PublishedFiles.open(run.staging);
  const attempt = (one: ImportRun): Promise<void> =>
    published
      ? publishStaged(confirmingEmptyListings(guardingLosses(one)), published)
      : publishReported(one);
  try {
    await attempt(recheckingCache(run));
  } catch (error) {
    if (!(error instanceof ContentGoneError)) throw error;
    run.warn?.(
      "note: the update needs files that the cache lacks, or that may be damaged there; fetching them again",
    );
    await attempt(run);
  }
}

async function publishReported(run: ImportRun): Promise<void> {
  const { staging, isKeeping, isStrict, filter = "" } = run;
  const journal = await ImportJournal.begin(staging, { isKeeping, isStrict, filter });
  try {
    await publish(run, await run.fetch({ onChanged: (path) => journal.add(path) }), {
      changedPaths: (client, treeRoot) => journal.changedPaths(client, treeRoot),
      onCompared: (comparison) => journal.onCompared(comparison),
    });
  } finally {
    journal.close();
  }
}

async function publishStaged(run: ImportRun, published: PublishedFiles): Promise<void> {
  const directory = await run.fetch({}, published);
  await publish(run, directory, {
    overlay: overlayOf(published.files),
    required: published.required,
    onLeaf: (path, leaf) => published.noteLeaf(path, leaf),
    onCompared: async (comparison) => {
      if (!run.isDryRun) requireContent(comparison, published, run);
      if (run.isRegistry === true) warnOfChangedVersions(comparison, run);
    },
  });
  if (!run.isDryRun) await published.release(directory);
}

function warnOfChangedVersions({ differences }: Comparison, { warn }: ImportRun): void {
  for (const { path, before, after } of differences)
    if (before && after && !/\/index\.(json|html)$/.test(path))
      warn?.(
        `warning: the source has changed the bytes of ${JSON.stringify(path)}; an import with --add would refuse that`,
      );
}

async function publish(run: ImportRun, directory: string, hooks: ImportHooks): Promise<void> {
  const { source, staging } = run;
  try {
    await run.publish(directory, hooks);
  } catch (error) {
    await source.onNotPublished?.(staging);
    throw error;
  }
  if (run.isDryRun) return source.onNotPublished?.(staging);
  await source
    .onPublished?.(staging)
    .catch((error: unknown) =>
      run.warn?.(
        `warning: the update is published, but the cache could not record that: ${messageOf(error)}`,
      ),
    );
}

/**
 * Forgets the files that would have to be uploaded although their content is gone, and throws if there are any. Also
 * throws if a file of the source would leave the tree because a concurrent import has deleted the staged copy.
 */
function requireContent(
  { differences }: Comparison,
  published: PublishedFiles,
  { excludes }: ImportRun,
): void {
  const known = published.files.size;
  let hasVanished = published.required.values().some(({ leaf }) => leaf === undefined);
  for (const { path, after, isReplaced } of differences)
    if (after !== undefined) published.forget(path);
    else
      hasVanished ||= !isReplaced && published.isUnseen(path) && excludes?.(path, false) !== true;
  if (hasVanished || published.files.size < known)
    throw new ContentGoneError(
      "CONFLICT",
      "another publisher or import changed the tree or the cache during the import; run the command again",
    );
}
