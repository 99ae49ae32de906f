import { setTimeout as sleep } from "node:timers/promises";
import type { EpochTrust } from "../../app/client/verify/index.ts";
import type { PublicKey } from "../../core/base/index.ts";
import { releasedTreeName } from "../../core/mirror/index.ts";
import { printStderr } from "../lib/output.ts";

/** Delay before a command explains why its update is pending, and the poll interval, milliseconds. */
const pollMs = 8000;

interface AwaitedUpdate {
  readonly tree: string;
  readonly publisher: PublicKey;
  /** While the upload fills the link, other requests time out although the writers are well. */
  readonly isUploading: () => boolean;
}

/** Prints why an update is still pending, each reason once, until the returned function is called. */
export function reportPendingReasons(trust: EpochTrust, awaited: AwaitedUpdate): () => void {
  const stop = new AbortController();
  const printed = new Set<string>();
  const watch = async (): Promise<void> => {
    for (;;) {
      await sleep(pollMs, undefined, { signal: stop.signal, ref: false });
      const reasons = await currentReasons(trust, awaited);
      if (stop.signal.aborted) return;
      for (const why of reasons) {
        if (!printed.has(why)) printStderr(`waiting: ${why}`);
        printed.add(why);
      }
    }
  };
  watch().catch(() => undefined);
  return () => stop.abort();
}

async function currentReasons(
  trust: EpochTrust,
  awaited: AwaitedUpdate,
): Promise<readonly string[]> {
  if (awaited.isUploading()) return [];
  const reasons = await fetchReasons(trust, awaited).catch((error: Error) => [error.message]);
  return awaited.isUploading() ? [] : reasons;
}

async function fetchReasons(
  trust: EpochTrust,
  { tree, publisher }: AwaitedUpdate,
): Promise<readonly string[]> {
  // Loaded late, because most updates never wait this long.
  const { explainUpdate, fetchStableReports, observeHosts } = await import(
    "../../app/client/health/index.ts"
  );
  const { findings } = await observeHosts(trust, { mode: "probe" });
  // An update that was never ordered is in no list of pending ones.
  if (findings.some(({ code }) => code === "publishing-halted"))
    return findings.map((one) => `${one.why}; ${one.next} [${one.code}]`);
  const waiting = await fetchStableReports(trust);
  if (!waiting.isSettled) return [];
  const own = waiting.updates.filter(
    (update) => releasedTreeName(update.tree) === tree && update.publisher === publisher,
  );
  return own.flatMap((update) =>
    explainUpdate(update, waiting).reasons.map(({ why, next }) =>
      next === undefined ? why : `${why}; ${next}`,
    ),
  );
}
