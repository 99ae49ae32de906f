// The cache of an import can be new, stale or damaged. So these checks look at the update, as it differs from the tree.

import { join } from "node:path";
import { CodedError } from "../../../core/base/index.ts";
import {
  type ImportProgress,
  type PublishedFiles,
  type Source,
  SourceError,
} from "../../shared/import/index.ts";
import type { Comparison, ImportHooks, Warn } from "../changes/index.ts";
import { lstatIfPresent } from "../directory/index.ts";
import type { PathTest } from "../local/index.ts";

/** The two steps of an import, and how it publishes. */
export interface ImportRun {
  readonly source: Source;
  readonly staging: string;
  readonly isDryRun: boolean;
  readonly isKeeping: boolean;
  readonly isStrict: boolean;
  /** Whether the user has allowed any number of deletions. */
  readonly mayDeleteAll?: boolean;
  /** Whether the source promises that the files of a version never change. */
  readonly isRegistry?: boolean;
  /** Identifies the filter rules, if there are any. */
  readonly filter?: string;
  readonly warn?: Warn;
  readonly excludes?: PathTest;
  /** Calls `source.fetch`, and reports its progress. */
  readonly fetch: (
    progress: Pick<ImportProgress, "onChanged" | "onMissing" | "onEmptyListing">,
    published?: PublishedFiles,
  ) => Promise<string>;
  readonly publish: (directory: string, hooks: ImportHooks) => Promise<void>;
}

/** The update needs files whose content the staging directory no longer has, or may not have. */
export class ContentGoneError extends CodedError {}

/** The time of a file may lag the clock by this much, milliseconds. */
const fileTimeErrorMs = 50;

function withCheck(
  run: ImportRun,
  check: (comparison: Comparison, directory: string) => Promise<void>,
): ImportRun {
  const publish: ImportRun["publish"] = (directory, hooks) =>
    run.publish(directory, {
      ...hooks,
      onCompared: (comparison) =>
        check(comparison, directory).then(() => hooks.onCompared(comparison)),
    });
  return { ...run, publish };
}

/** Returns a run that lets its source check the files that it would publish, but has not fetched itself. */
export function recheckingCache(run: ImportRun): ImportRun {
  const { source, staging, isDryRun } = run;
  if (source.recheck === undefined || isDryRun) return run;
  const startMs = Date.now() - fileTimeErrorMs;
  return withCheck(run, async ({ differences }, directory) => {
    const isOld = (path: string): boolean => {
      const stats = lstatIfPresent(join(directory, path));
      // A change of the mode renews the ctime too, but not every file system has the other time.
      return stats !== undefined && (stats.birthtimeMs || stats.ctimeMs) < startMs;
    };
    const paths = (): IteratorObject<string> =>
      Iterator.from(differences)
        .filter(({ path, after }) => after?.kind === "file" && isOld(path))
        .map(({ path }) => path);
    if (paths().some(Boolean) && (await source.recheck?.(staging, paths())))
      throw new ContentGoneError("CONFLICT", "the cache may be damaged; run the command again");
  });
}

/** Returns a run that throws SOURCE, or warns unless it is strict, if the tree has a path that the source reports as missing. */
export function guardingLosses(run: ImportRun): ImportRun {
  /** Path → why it is missing, and what to do. Bound: the indices of an archive, or the packages of a lock file. */
  const missing = new Map<string, string>();
  const cure = run.isKeeping ? "remove it: smalti rm TREE/PATH" : "import once with --no-strict";
  const onMissing: ImportProgress["onMissing"] = (path, why, harmful) => {
    if (harmful.includes(run.isKeeping ? "kept" : "deleted"))
      missing.set(path, `${why}; try again later, or if that is intended, ${cure}`);
  };
  const fetch: ImportRun["fetch"] = (progress, published) =>
    run.fetch({ ...progress, onMissing }, published);
  return withCheck({ ...run, fetch }, async ({ differences }) => {
    for (const { path, after } of missing.size > 0 ? differences : []) {
      if (after !== undefined || !missing.has(path)) continue;
      const text = `the source has lost ${JSON.stringify(path)}: ${missing.get(path)}`;
      if (run.isStrict) throw new SourceError(text);
      run.warn?.(`warning: ${text}`);
    }
  });
}

/** Returns a run that takes a listing without entries for an empty directory only if a file that the tree has there is gone. */
export function confirmingEmptyListings(run: ImportRun): ImportRun {
  if (run.mayDeleteAll === true) return run;
  /** Bound: the listed directories. */
  const unconfirmed = new Set<string>();
  const fetch: ImportRun["fetch"] = (progress, published) =>
    run.fetch({ ...progress, onEmptyListing: (path) => unconfirmed.add(path) }, published);
  const confirm = async (path: string): Promise<void> => {
    const directory = parentsOf(path).find((one) => unconfirmed.delete(one));
    if (directory === undefined || !(await run.source.serves?.(path))) return;
    const text = `the source lists nothing in ${JSON.stringify(`${directory}/`)}, but still responds for ${JSON.stringify(path)}, so that listing may be an error page`;
    if (!run.isKeeping)
      throw new SourceError(`${text}; try again later, or if it is right, add --max-delete 100%`);
    run.warn?.(`warning: ${text}`);
  };
  return withCheck({ ...run, fetch }, async ({ differences }) => {
    for (const { path, after } of unconfirmed.size > 0 ? differences : [])
      if (after === undefined) await confirm(path);
  });
}

const parentsOf = (path: string): readonly string[] =>
  path.split("/").map((_, depth, names) => names.slice(0, depth).join("/"));
