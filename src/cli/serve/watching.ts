import { tmpdir } from "node:os";
import { resolve } from "node:path";
import type { ImportHooks } from "../../app/client/changes/index.ts";
import { Selection } from "../../app/client/local/index.ts";
import type { Publication } from "../../app/client/watch/index.ts";
import {
  busyDeadlineMs,
  DirectoryWatcher,
  publishFinished,
  publishOnChange,
  type TreeGuard,
  UnfinishedFiles,
  untilQuiet,
} from "../../app/client/watch/index.ts";
import { recordLastFailure } from "../../app/host/inspection/index.ts";
import { hasCode } from "../../core/base/index.ts";
import { homeDirectory, stateDirectory } from "../lib/context.ts";
import { reportFailure } from "../lib/failure.ts";
import { printStderr } from "../lib/output.ts";
import type { PublishFlags } from "../trees/publish-commands.ts";
import { reportRetry } from "./serve-report.ts";

interface WatchFlags extends PublishFlags {
  readonly directory: string;
  readonly quietTime?: number;
  readonly guard: TreeGuard;
  /** Called whenever the tree has caught up with the directory. */
  readonly onCurrent: () => Promise<void>;
  readonly publishWith: (more: Partial<PublishFlags>) => Promise<void>;
}

interface Watching {
  publishAll(): Promise<void>;
  /** `isPublished`: whether `publishAll` has succeeded. */
  follow(isPublished: boolean): Promise<never>;
  close(): void;
}

/** Begins to collect the changes of the directory of `smalti serve --watch`. */
export async function startWatching(flags: WatchFlags): Promise<Watching> {
  const { guard, filter: rules, quietTime = 1 } = flags;
  const directory = resolve(flags.directory);
  const quietMs = 1000 * quietTime;
  const files = new UnfinishedFiles({
    directory,
    quietMs,
    rules,
    followsLinks: flags.copyLinks === true,
    ownPaths: [stateDirectory(flags), tmpdir()],
    warn: printStderr,
  });
  await files.findOwnFiles();
  const watcher = new DirectoryWatcher(
    directory,
    () => new Selection(directory, { rules, usesIgnores: true, defers: files.ignores }).excludes,
  );
  await watcher.restart();
  // The first publication scans everything.
  watcher.take();
  let isPaused = false;
  const send = async (importer: ImportHooks, isQuiet: boolean): Promise<number | undefined> => {
    const heights: number[] = [];
    await flags.publishWith({ importer, isQuiet, onPublished: (height) => heights.push(height) });
    return heights[0];
  };
  const publish = async (publication: Publication): Promise<void> => {
    await publishFinished(
      {
        files,
        guard,
        settle: (deadlineMs) => untilQuiet(watcher, quietMs, deadlineMs),
        publish: send,
      },
      publication,
    );
    await flags.onCurrent();
    if (isPaused) printStderr("the directory and the tree agree again; watching goes on");
    isPaused = false;
  };
  const onFailure = async (error: unknown): Promise<void> => {
    await recordLastFailure(homeDirectory(flags), error);
    if (!hasCode(error, "WATCH_PAUSED")) return reportRetry(error);
    if (!isPaused) await reportFailure(error);
    isPaused = true;
  };
  return {
    publishAll: () => publish({ paths: "all", deadlineMs: busyDeadlineMs(quietMs) }),
    follow: (isPublished) =>
      publishOnChange(watcher, {
        publish,
        files,
        quietMs,
        isPublished,
        onFailure,
        warn: printStderr,
        followsLinks: flags.copyLinks === true,
      }),
    close: () => watcher.close(),
  };
}
