import { tmpdir } from "node:os";
import { join } from "node:path";
import type { MirrorClient } from "../../client/verify/index.ts";
import { internalsOf } from "../../client/verify/index.ts";
import { CacheDirectory, type CacheOptions } from "./cache-directory.ts";
import { removeTakenDown } from "./cache-takedowns.ts";
import { ContentCache } from "./content-cache.ts";
import type { HeadCache } from "./head-cache.ts";
import { SavedNodes } from "./saved-nodes.ts";
import { ScratchSpace } from "./scratch-space.ts";
import { verifiedBytes } from "./verified-bytes.ts";

/** Temporary disk space of a proxy, besides the cache. */
const spoolBytesMax = 1e9;

export interface LightCacheOptions extends CacheOptions {
  /** Called when writing to the cache begins to fail. */
  readonly onProblem?: (reason: string) => void;
}

interface LightContent {
  readonly read: ContentCache["read"];
  readonly cache?: ContentCache;
  close(): Promise<void>;
}

/** Opens a proxy's source of verified content, with or without a cache. Throws USAGE. */
export async function openContent(
  { client, heads }: { readonly client: MirrorClient; readonly heads: HeadCache },
  options: LightCacheOptions | undefined,
): Promise<LightContent> {
  const directory = options && new CacheDirectory(options);
  const spool = new ScratchSpace(directory?.scratch ?? tmpdir(), spoolBytesMax);
  const upstream: ContentCache["read"] = (range) => verifiedBytes(client, range, spool);
  if (options === undefined || directory === undefined)
    return { read: upstream, close: async () => undefined };
  await directory.load();
  const nodes = new SavedNodes(join(options.directory, "nodes"), internalsOf(client).nodes);
  await nodes.start();
  const cache = new ContentCache(directory, upstream, options.onProblem);
  const stop = new AbortController();
  void removeTakenDown({ client, heads, cache }, stop.signal);
  const close = (): Promise<void> => {
    stop.abort();
    return nodes.close().then(() => directory.close());
  };
  return { read: (range) => cache.read(range), cache, close };
}
