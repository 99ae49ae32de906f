import { type Digest, limits } from "../../../core/base/index.ts";
import type { SizedBlob } from "../../../io/ports/index.ts";
import { type Attempt, freeBuffer } from "../../shared/http/index.ts";
import {
  discardSample,
  downloadMany,
  downloadRange,
  type TransferLimits,
} from "../../shared/transfer/index.ts";
import { patientTimeouts } from "./fetch-options.ts";

/** A probe requests at most this many small blobs, or one of this many large ones. */
const candidatesMax = 512;

/** Requests what a fetch would request next, and discards it: small blobs, or a large one if the source has none of them. */
export async function probeSource(
  source: string,
  missing: Iterable<readonly [Digest, number]>,
  attempt: Attempt & Pick<TransferLimits, "ssrfGuard">,
): Promise<void> {
  const transfer = { ...patientTimeouts, ...attempt };
  const { digests, large } = candidatesOf(missing);
  let hasItems = false;
  if (digests.size > 0)
    for await (const { bytes } of downloadMany(source, { digests }, transfer)) {
      hasItems = true;
      freeBuffer(bytes);
    }
  // A publisher can choose the first blob, and name one that nobody has.
  const blob = large[Math.floor(Math.random() * large.length)];
  if (hasItems || blob === undefined) return;
  const range = { start: 0, end: blob.size, isBorrowed: true };
  await discardSample(await downloadRange(source, blob, range, transfer));
}

function candidatesOf(missing: Iterable<readonly [Digest, number]>): {
  readonly digests: ReadonlySet<Digest>;
  readonly large: readonly SizedBlob[];
} {
  const digests = new Set<Digest>();
  const large: SizedBlob[] = [];
  for (const [digest, size] of missing) {
    if (size <= limits.packedBlobBytesMax) digests.add(digest);
    else if (large.length < candidatesMax) large.push({ digest, size });
    if (digests.size === candidatesMax) break;
  }
  return { digests, large };
}
