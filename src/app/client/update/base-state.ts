import type { VerifiedHead } from "../../../core/proof/index.ts";
import { type MirrorClient, newestHeadIfAny, sortByResponsiveness } from "../verify/index.ts";

/** Starts {@link newestHeadIfAny}. It rejects on a stale or contradictory state, so that nothing is published on top of it. */
export function fetchBaseHead(
  client: MirrorClient,
  prefetch: string,
): Promise<VerifiedHead | undefined> {
  const pendingHead = newestHeadIfAny(client, { prefetch });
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
