// One run of an import: fetches a source into its staging directory, publishes that, and deletes what is no longer needed.

import { join } from "node:path";
import { CodedError } from "../../../core/base/index.ts";
import { type ImportProgress, PublishedFiles, type Source } from "../../shared/import/index.ts";
import type { Comparison, ImportHooks, Warn } from "../changes/index.ts";
import { lstatIfPresent } from "../directory/index.ts";
import type { PathTest } from "../local/index.ts";
import { overlayOf } from "../publish/index.ts";
import { ImportJournal } from "./import-journal.ts";

/** The two steps of an import, and how it publishes. */
export interface ImportRun {
  readonly source: Source;
  readonly staging: string;
  readonly isDryRun: boolean;
  readonly isKeeping: boolean;
  readonly isStrict: boolean;
  /** Whether the source promises that the files of a version never change. */
  readonly isRegistry?: boolean;
  /** Identifies the filter rules, if there are any. */
  readonly filter?: string;
  readonly warn?: Warn;
  readonly excludes?: PathTest;
  /** Calls `source.fetch`, and reports its progress. */
  readonly fetch: (
    progress: Pick<ImportProgress, "onChanged">,
    published?: PublishedFiles,
  ) => Promise<string>;
  readonly publish: (directory: string, hooks: ImportHooks) => Promise<void>;
}

/** The update needs files whose content the staging directory no longer has. */
class ContentGoneError extends CodedError {}

/** Fetches and publishes a source once. */
export async function fetchAndPublish(run: ImportRun): Promise<void> {
  const published =
    run.source.reportsChanges === true ? undefined : await PublishedFiles.open(run.staging);
  const attempt = (one: ImportRun): Promise<void> =>
    published ? publishStaged(one, published) : publishReported(one);
  try {
    await attempt(doubtingCache(run));
  } catch (error) {
    if (!(error instanceof ContentGoneError)) throw error;
    run.warn?.(
      "note: the update needs files that the cache lacks, or that may be damaged there; fetching them again",
    );
    await attempt(run);
  }
}

/** The time of a file may lag the clock by this much, milliseconds. */
const fileTimeErrorMs = 50;

/** Returns a run that replaces a published file only with one that it has fetched itself. */
function doubtingCache(run: ImportRun): ImportRun {
  const { source, staging, isDryRun } = run;
  if (source.discardDoubtful === undefined || isDryRun) return run;
  const startMs = Date.now() - fileTimeErrorMs;
  const check = async (directory: string, { differences }: Comparison): Promise<void> => {
    const paths: string[] = [];
    for (const { path, before, after } of differences) {
      const isReplaced =
        before?.kind === "file" && after?.kind === "file" && before.digest !== after.digest;
      if (isReplaced && (lstatIfPresent(join(directory, path))?.ctimeMs ?? startMs) < startMs)
        paths.push(path);
    }
    if (paths.length > 0 && (await source.discardDoubtful?.(staging, paths)))
      throw new ContentGoneError("CONFLICT", "the cache may be damaged; run the command again");
  };
  return {
    ...run,
    publish: (directory, hooks) =>
      run.publish(directory, {
        ...hooks,
        onCompared: (comparison) =>
          check(directory, comparison).then(() => hooks.onCompared(comparison)),
      }),
  };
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
  let isPublished = false;
  try {
    await run.publish(directory, hooks);
    isPublished = !run.isDryRun;
  } finally {
    if (!isPublished) await run.source.onNotPublished?.(run.staging);
  }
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
  let hasVanished = false;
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
