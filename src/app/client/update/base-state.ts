import { setTimeout as sleep } from "node:timers/promises";
import type { VerifiedHead } from "../../../core/proof/index.ts";
import type { LocalFlags } from "../changes/index.ts";
import {
  isNewNetwork,
  type MirrorClient,
  NoHonestServerError,
  sortByResponsiveness,
} from "../verify/index.ts";

/** Delays between requests for the first state of servers that are about to serve one, milliseconds. */
const headRetriesMs = [0, 250, 1000];

/**
 * Returns the newest state, or `undefined` if no server has a valid one. Rejects on a stale or contradictory state, so
 * that nothing is published on top of it. An update that deletes needs a state unless the network is new: the tree
 * would look empty, and the deletions would count as done.
 */
export function fetchBaseHead(
  client: MirrorClient,
  prefetch: string,
  options: LocalFlags,
): Promise<VerifiedHead | undefined> {
  const isDeleting = options.delete === true && options.dryRun !== true;
  const attempt = ([delayMs, ...later]: readonly number[]): Promise<VerifiedHead | undefined> =>
    client.newestHead({ prefetch }).catch(async (error: unknown) => {
      if (!(error instanceof NoHonestServerError)) throw error;
      if (!isDeleting || (await isNewNetwork(client.servers))) return undefined;
      if (delayMs === undefined) throw error;
      await sleep(delayMs);
      return attempt(later);
    });
  const pendingHead = attempt(headRetriesMs);
  // The caller awaits it only after reading the directory. Until then, a rejection must count as handled.
  pendingHead.catch(() => undefined);
  return pendingHead;
}

/** How long it is known which writers respond, milliseconds. */
const rankingValidMs = 5000;

/** Finds the writers that respond while the update is planned, which saves a round trip if planning is quick. */
export function rankWriters(
  writers: readonly string[],
): () => Promise<{ readonly writers: readonly string[]; readonly keepOrder: boolean }> {
  const startedMs = performance.now();
  const ranked = sortByResponsiveness(writers);
  return async () =>
    performance.now() - startedMs < rankingValidMs
      ? { writers: await ranked, keepOrder: true }
      : { writers, keepOrder: false };
}
