import { type Digest, isDigest } from "../../../core/base/index.ts";
import { isInForce } from "../../../core/mirror/index.ts";
import type { MirrorClient } from "../../client/verify/index.ts";
import { every } from "../../shared/async/index.ts";
import type { ContentCache } from "./content-cache.ts";
import type { HeadCache } from "./head-cache.ts";

const checkEveryMs = 1000;

interface TakedownDeps {
  readonly client: MirrorClient;
  readonly heads: HeadCache;
  readonly cache: ContentCache;
}

/** Removes taken-down content from the cache, also if nobody requests it, until `signal` aborts. */
export function removeTakenDown(
  { client, heads, cache }: TakedownDeps,
  signal: AbortSignal,
): Promise<void> {
  let applied: Digest | undefined;
  const check = async (): Promise<void> => {
    await heads.openNotices();
    const board = heads.notices;
    if (board === undefined || board.root === applied) return;
    for (const { name } of await client.list(board.root))
      if (isDigest(name) && cache.has(name) && (await board.about(name)).some(isInForce))
        await cache.remove(name);
    applied = board.root;
  };
  // The next check retries. Requests consult the notices themselves.
  return every(checkEveryMs, signal, () => check().catch(() => undefined));
}
