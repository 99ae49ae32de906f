import type { Log } from "../telemetry/index.ts";

/** The rounds of a fetch for which a reader waits: about 20 seconds. */
const readerRoundsMax = 7;

interface OutageDeps {
  /** The URLs of the other writers, and how many of them may fail. */
  readonly writers: readonly string[];
  readonly tolerated: number;
  readonly sources: () => readonly string[];
  /** Whether this host is a writer, or asks to become one. */
  readonly isWriter: boolean;
  readonly log: Pick<Log, "warn">;
}

/**
 * Decides whether a fetch waits for failed sources before it gives up old content. A writer may become the only host
 * with that content, so it waits until enough others have responded. A reader waits briefly, because newer heights do too.
 */
export function outageRule({
  writers,
  tolerated,
  sources,
  isWriter,
  log,
}: OutageDeps): (failed: readonly string[], rounds: number) => boolean {
  return (failed, rounds) => {
    const isOutage = isWriter
      ? writers.filter((url) => failed.includes(url)).length > tolerated
      : failed.length > 0 && sources().every((url) => failed.includes(url));
    if (isOutage && rounds === readerRoundsMax)
      log.warn(
        { sources: failed },
        isWriter
          ? "content: waiting for writers that fail to send it; on those hosts, run: smalti fsck"
          : "content: all sources fail; fetch any skipped old files later with: smalti fsck --repair",
      );
    return isOutage && (isWriter || rounds < readerRoundsMax);
  };
}
