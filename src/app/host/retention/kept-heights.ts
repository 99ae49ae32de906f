import type { BlobStore } from "../../../io/ports/index.ts";
import type { Archive } from "../store/index.ts";
import { HeightWalker } from "./height-walker.ts";
import type { Retainer } from "./retainer.ts";

interface KeptDeps {
  readonly archive: Archive;
  readonly blobs: Pick<BlobStore, "state" | "suspects">;
  readonly retainer: Retainer;
  readonly isStopped: () => boolean;
}

/** Whether a host retains a height, and knows of no loss in it. It walks the height only if it knows of any loss. */
export async function isHeightWhole(
  { archive, blobs, retainer, isStopped }: KeptDeps,
  height: number,
): Promise<boolean> {
  if (!retainer.keeps(height)) return false;
  const first = await blobs.suspects.all()[Symbol.asyncIterator]().next();
  if (first.done === true && !archive.hasLostDirectories) return true;
  let isWhole = true;
  const options = { holding: retainer.holding, isStopped: () => !isWhole || isStopped() };
  await new HeightWalker(archive.nodes, options).walk(archive.height(height)?.trees, (item) => {
    const isSuspect =
      item.kind === "leaf" &&
      item.leaf.kind === "file" &&
      blobs.state(item.leaf.digest) === "suspect";
    if (isSuspect || item.kind === "missing") isWhole = false;
    return undefined;
  });
  return isWhole;
}
