// Downloads the targets from one URL, a host's or a static mirror's. Only a whole and right first response counts.

import { limits } from "../../../core/base/index.ts";
import { type DownloadCount, type SkipReason, skip } from "./coverage.ts";
import { download, downloadOnce } from "./downloads.ts";
import { type Failure, isOutage } from "./failure.ts";
import type { Target } from "./targets.ts";

/** A request that has failed. */
export interface FailedTarget {
  readonly target: Target;
  readonly failure: Failure;
}

interface Sample {
  readonly targets: readonly Target[];
  readonly height: number;
  /** Returns why a failure is no fault of that server. */
  readonly excuse: (failed: FailedTarget) => Promise<SkipReason | undefined>;
}

/** No download is begun after a minute, and a second for each target; milliseconds. */
const allMs = (targets: number): number => 60_000 + 1000 * targets;
/** As many requests in a row as the installation of a few packages makes. */
const burstRequests = 20;
/** More downloads than this that need a second attempt are no accident. */
const retriedMax = 1;

const outOfTime: Failure = { kind: "slow", detail: "the downloads before it took over a minute" };

const intermittent = ({ target, failure }: FailedTarget): FailedTarget => ({
  target,
  failure: { kind: "intermittent", detail: `${failure.detail}, but only at times` },
});

/** Ends at an outage, since the other targets mostly share its cause. Otherwise it returns the first failure. */
export async function downloadSample(
  count: DownloadCount,
  sample: Sample,
): Promise<FailedTarget | undefined> {
  const { targets } = sample;
  const endMs = performance.now() + allMs(targets.length);
  const verified: Target[] = [];
  let first: FailedTarget | undefined;
  for (const [i, target] of targets.entries()) {
    // A slow server would use up all the time.
    if (performance.now() > endMs || first?.failure.kind === "slow") {
      skip(count, "late", targets.length - i);
      return first ?? { target, failure: outOfTime };
    }
    const result = await tryTarget(count, target, sample);
    if (result === "verified") count.verified = verified.push(target);
    if (typeof result === "string") continue;
    const followsIntermittent = first?.failure.kind === "intermittent";
    if (isOutage(result.failure))
      return { target, failure: { ...result.failure, followsIntermittent } };
    first ??= result;
  }
  return first ?? repeatQuickly({ url: count.url, endMs }, verified.find(isSmallFile), sample);
}

async function tryTarget(
  count: DownloadCount,
  target: Target,
  { height, excuse }: Sample,
): Promise<FailedTarget | "verified" | "skipped"> {
  const { failure, earlier, caveat } = await download({ url: count.url, height }, target);
  const doubt = earlier ? "retried" : caveat;
  const reason = failure ? await excuse({ target, failure }) : doubt;
  if (reason === undefined) return failure ? { target, failure } : "verified";
  skip(count, reason);
  const isFrequent = reason === "retried" && (count.skipped.retried ?? 0) > retriedMax;
  return earlier && isFrequent ? intermittent({ target, failure: earlier }) : "skipped";
}

const isSmallFile = (target: Target): boolean =>
  target.kind === "file" && target.file.size <= limits.packedBlobBytesMax;

/** Finds a rate limit, and one faulty server among several behind the URL. A host's own refusal is neither. */
async function repeatQuickly(
  { url, endMs }: { readonly url: string; readonly endMs: number },
  target: Target | undefined,
  { height, excuse }: Sample,
): Promise<FailedTarget | undefined> {
  for (let i = 0; target !== undefined && i < burstRequests; i++) {
    if (performance.now() > endMs) return { target, failure: outOfTime };
    const { failure } = await downloadOnce({ url, height }, target);
    if (failure === undefined) continue;
    const isExcused =
      failure.hostCode === "BUSY" || (await excuse({ target, failure })) !== undefined;
    return isExcused ? undefined : intermittent({ target, failure });
  }
  return undefined;
}
