import { setTimeout as sleep } from "node:timers/promises";
import { limits } from "../../../core/base/index.ts";
import { call, hostHealthEndpoint } from "../../shared/api/index.ts";
import type { HealthFinding, LocalHost, SelfReport } from "../../shared/health/index.ts";
import { conclusion, observation, oneLine } from "../../shared/health/index.ts";
import { hostCure, proxyCure } from "./blame.ts";
import {
  type Coverage,
  countDownloads,
  type DownloadCount,
  type SkipReason,
  skip,
} from "./coverage.ts";
import { download, downloadHead, retryMs, type Source } from "./downloads.ts";
import {
  type Failure,
  isOutage,
  isWithheld,
  mayFollowFromUpdate,
  unfollowedFinding,
} from "./failure.ts";
import { downloadSample, type FailedTarget } from "./sample.ts";
import { isGenerated, requestedPath, type Target } from "./targets.ts";

/** A host that responds at a URL which users request. */
export interface PublicHost {
  readonly name: string;
  readonly url: string;
  readonly report: SelfReport;
  readonly local: LocalHost | undefined;
}

/** A request that fails for the users of a URL. */
export interface BrokenPath {
  readonly host: PublicHost;
  readonly failure: Failure;
  readonly why: string;
  readonly next: string;
}

/** Returns the status of the host with a key, if it responds at a URL. */
export async function reportAt(url: string, nodeKey: string): Promise<SelfReport | undefined> {
  const options = { timeoutMs: 3000, deadlineMs: 3000 };
  const json = await call(url, hostHealthEndpoint, { mode: "known" }, options).catch(
    () => undefined,
  );
  const { report } = observation(url, json, 0);
  return report?.nodeKey === nodeKey ? report : undefined;
}

/** The URL that bypasses a proxy. A host elsewhere names only its port, so that it can direct no request to a third party. */
function ownUrlOf({ url, report, local }: PublicHost): string | undefined {
  const port = report.health?.port;
  return local?.ownUrl ?? (port ? `http://${new URL(url).hostname}:${port}` : undefined);
}

/** What to download. */
interface Plan {
  readonly targets: readonly Target[];
  readonly height: number;
  readonly coverage: Coverage;
  /** Whether no update has changed a target since that height. */
  readonly isCurrent: (target: Target) => Promise<boolean>;
}

const request = async (source: Source, target: Target | undefined): Promise<Failure | undefined> =>
  target ? (await download(source, target)).failure : downloadHead(source);

const mayBeWithheld = (target: Target, failure: Failure): boolean =>
  isWithheld(failure) && !(target.kind === "file" && target.isRequired);

async function worstFailure(
  count: DownloadCount,
  { targets, height, isCurrent }: Plan,
): Promise<Pick<Comparison, "target" | "failure"> | undefined> {
  const excuse = async ({ target, failure }: FailedTarget): Promise<SkipReason | undefined> => {
    if (mayFollowFromUpdate(failure, height) && !(await isCurrent(target))) return "changed";
    // An operator may withhold some files.
    const isFew = (count.skipped.withheld ?? 0) + 1 <= Math.max(1, targets.length / 2);
    return isFew && mayBeWithheld(target, failure) ? "withheld" : undefined;
  };
  const failed = await downloadSample(count, { targets, height, excuse });
  if (failed && isOutage(failed.failure)) return failed;
  const failure = await downloadHead({ url: count.url, height });
  return failure && (isOutage(failure) || !failed) ? { target: undefined, failure } : failed;
}

/** Repeats a request that has failed on the host's own port. */
async function compare(
  host: PublicHost,
  { target, failure, height }: Pick<Comparison, "target" | "failure"> & { readonly height: number },
): Promise<BrokenPath> {
  const url = ownUrlOf(host);
  const isReachable = url && url !== host.url && (await reportAt(url, host.report.nodeKey));
  const own = isReachable ? await request({ url, height }, target) : undefined;
  // On its own port too, a host sends npm to its public URL, whose fault is known.
  const isOfProxy =
    own?.kind !== failure.kind && (own?.kind === "address" || own?.kind === "unfollowed");
  const direct = isReachable ? { url, failure: isOfProxy ? undefined : own } : undefined;
  return explain(host, { target, failure, direct, isDirect: url === host.url });
}

/** A host that is behind gets the time to fetch an update. */
async function reachesHeight({ url, report, local }: PublicHost, height: number): Promise<boolean> {
  // A cache may have kept the status too.
  const ask = async (): Promise<boolean> =>
    ((await reportAt(local?.ownUrl ?? url, report.nodeKey)) ?? report).height >= height;
  return report.height >= height || (await ask()) || sleep(retryMs).then(ask);
}

/** Downloads the targets of a height through a host's URL. Returns the worst failure. */
export async function tryUserPaths(host: PublicHost, plan: Plan): Promise<BrokenPath | undefined> {
  const { height } = plan;
  const count = countDownloads(plan.coverage, host.url);
  if (!(await reachesHeight(host, height))) return void skip(count, "behind", plan.targets.length);
  // Releases that do not report their port generate no keys or redirects either.
  const isOld = host.report.health?.port === undefined;
  const targets = plan.targets.filter((target) => !(isOld && isGenerated(target)));
  const failed = await worstFailure(count, { ...plan, targets });
  return failed && compare(host, { ...failed, height });
}

interface Comparison {
  /** `undefined` for the newest state. */
  readonly target: Target | undefined;
  readonly failure: Failure;
  /** The same request on the host's own port, if that is reachable. */
  readonly direct: { readonly url: string; readonly failure: Failure | undefined } | undefined;
  /** Whether the public URL is the host's own port. */
  readonly isDirect: boolean;
}

function explain(host: PublicHost, { target, failure, direct, isDirect }: Comparison): BrokenPath {
  const what = target
    ? `${host.url}/${oneLine(requestedPath(target), 300)}`
    : `the newest state from ${host.url}`;
  const ofHost = direct ? direct.failure : isDirect || failure.hostCode ? failure : undefined;
  const comparison = direct
    ? `; on the own port of ${host.name}, ${direct.url}, it ${direct.failure ? `fails too: ${direct.failure.detail}` : "works"}`
    : "";
  const isLarge =
    target !== undefined && "file" in target && target.file.size > limits.packedBlobBytesMax;
  const usesSendfile = host.report.health?.usesSendfile === true;
  return {
    host,
    failure,
    why: `users cannot download ${what}: ${failure.detail}${comparison}`,
    next: ofHost
      ? hostCure(ofHost)
      : proxyCure(failure, { isLarge, usesSendfile, isCertain: direct !== undefined }),
  };
}

/** One host's word must not fail the check, unless it is the operator's own or no other serves the files. */
export function brokenPathFinding(
  { host, failure, why, next }: BrokenPath,
  { isVital }: { readonly isVital: boolean },
): HealthFinding {
  if (failure.kind === "unfollowed") return unfollowedFinding(host.url, failure);
  return conclusion(
    isVital && isOutage(failure) ? "downloads-fail" : "url-faulty",
    why,
    next,
    host.name,
  );
}
