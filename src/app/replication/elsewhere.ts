import { setTimeout as sleep } from "node:timers/promises";
import type { Digest } from "../../core/base/index.ts";
import type { BlobStore } from "../../io/ports/index.ts";
import { ask, drop } from "../http/index.ts";

/** Time between two looks, and that a source has to answer, milliseconds. */
const lookMs = 1000;

/**
 * Resolves once the first of the missing blobs is stored here, or one of `sources` says that it has it. That source is
 * removed from the set, so that a liar cannot repeat the claim. Rejects when `signal` aborts.
 */
export async function untilElsewhere(
  missing: ReadonlyMap<Digest, number>,
  of: {
    readonly blobs: Pick<BlobStore, "has">;
    readonly sources: Set<string>;
    readonly signal: AbortSignal;
  },
): Promise<void> {
  const { blobs, sources, signal } = of;
  for (;;) {
    await sleep(lookMs, undefined, { signal });
    const [digest] = missing.keys();
    if (digest === undefined || blobs.has(digest)) return;
    for (const source of sources)
      if (await isAt(source, digest, signal)) return void sources.delete(source);
  }
}

async function isAt(source: string, digest: Digest, signal: AbortSignal): Promise<boolean> {
  const how = { method: "HEAD", patienceMs: lookMs, signal } as const;
  const answer = await ask(`${source}/.smalti/blob/sha256/${digest}`, how).catch(() => undefined);
  if (answer !== undefined) drop(answer.body);
  return answer !== undefined;
}
