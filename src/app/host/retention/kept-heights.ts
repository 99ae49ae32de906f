import { CodedError } from "../../../core/base/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import type { PublishedFile } from "../content/index.ts";
import { fileAt } from "../content/index.ts";
import type { Archive } from "../store/index.ts";
import { HeightWalker } from "./height-walker.ts";
import type { Retainer } from "./retainer.ts";

const probeBatchSize = 4096;

interface KeptDeps {
  readonly archive: Archive;
  readonly blobs: Pick<BlobStore, "has" | "suspects">;
  readonly retainer: Retainer;
  readonly isStopped: () => boolean;
}

/** Whether a host retains a height, and its files are on the disk. It reads no content. */
export async function isHeightWhole(
  { archive, blobs, retainer, isStopped }: KeptDeps,
  height: number,
): Promise<boolean> {
  if (!retainer.keeps(height)) return false;
  let isWhole = true;
  const batch: PublishedFile[] = [];
  const probe = async (): Promise<void> => {
    const files = batch.splice(0);
    const digests = files.map(({ digest }) => digest);
    const isProbed = await blobs.suspects.probe(digests).then(
      () => true,
      () => false,
    );
    const { takedowns } = retainer;
    isWhole &&=
      isProbed && files.every((file) => blobs.has(file.digest) || takedowns.isBarred(file));
  };
  const options = { holding: retainer.holding, isStopped: () => !isWhole || isStopped() };
  await new HeightWalker(archive.nodes, options).walk(archive.height(height)?.trees, (item) => {
    if (item.kind === "missing") isWhole = false;
    if (item.kind === "leaf" && item.leaf.kind === "file")
      batch.push(fileAt(item.path, item.leaf.digest));
    return batch.length < probeBatchSize ? undefined : probe();
  });
  await probe();
  if (isStopped()) throw new CodedError("BUSY", "this host has left its epoch; try again");
  return isWhole;
}
