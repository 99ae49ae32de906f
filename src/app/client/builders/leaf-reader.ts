import type { VerifiedHead } from "../../../core/proof/index.ts";
import { AbsentError, type MirrorClient } from "../verify/index.ts";
import type { LeafReader } from "./compare-builds.ts";

/** Reads the leaves of a tree at a height. It fetches the state at the first call. */
export function leafReader(client: MirrorClient, tree: string, height: number): LeafReader {
  let head: Promise<VerifiedHead> | undefined;
  return async (path) => {
    if (height === 0) return undefined;
    head ??= client.head(height);
    try {
      const entry = await client.entry(await head, tree, path);
      return entry.kind === "directory" ? undefined : entry;
    } catch (error) {
      if (error instanceof AbsentError) return undefined;
      throw error;
    }
  };
}
