// Requests things as users do, and repeats a request that fails.

import { setTimeout as sleep } from "node:timers/promises";
import { codeOf, limits, unreachable } from "../../../core/base/index.ts";
import { bulkNodesRoute, headEndpoint, urlAt } from "../../shared/api/index.ts";
import { discardBody, parseJsonObject, ServerError, sendRequest } from "../../shared/http/index.ts";
import { getAsUser, type UserResponse } from "../audit/index.ts";
import {
  type Failure,
  isWithheld,
  judgeStatus,
  otherPage,
  statusFailure,
  transferFailure,
} from "./failure.ts";
import { judgeAbsence, judgeFile, judgeFileTime } from "./judge-file.ts";
import { judgePage } from "./judge-page.ts";
import type { Target } from "./targets.ts";
import { otherBudgetMs, requestFor, spell } from "./user-request.ts";

/** A base URL, and the height that it should serve. */
export interface Source {
  readonly url: string;
  readonly height: number;
}

/** A proxy refuses a method at once, so a later response is not awaited; milliseconds. */
const refusalMs = 1500;
/** A host may be switching to a new height, or repairing a file. */
export const retryMs = 1500;

/** The result of a request. */
interface Download {
  readonly failure: Failure | undefined;
  /** The failure of the first attempt, if it was repeated. */
  readonly earlier?: Failure | undefined;
  /** Why a right response shows less than that this server delivers the target. */
  readonly caveat?: "partial" | "redirected" | undefined;
}

/** Requests a target, and again if that fails. */
export function download(source: Source, target: Target): Promise<Download> {
  return withRetries(() => downloadOnce(source, target));
}

/** Requests a target once. */
export function downloadOnce(source: Source, target: Target): Promise<Download> {
  return attempt(source, target).catch((error: unknown) => ({
    failure: transferFailure(error),
  }));
}

const mayBeRateLimit = ({ detail, hostCode }: Failure): boolean =>
  hostCode === undefined && /^HTTP (429|503)/.test(detail);

/** Repeats a request that fails. The check itself may have used up a proxy's rate limit, so it backs off from that. */
async function withRetries(request: () => Promise<Download>): Promise<Download> {
  let earlier: Failure | undefined;
  for (let retries = 0; ; await sleep(retryMs * 2 ** retries++)) {
    const result = { ...(await request()), earlier };
    const { failure } = result;
    if (failure === undefined || failure.kind === "slow" || isWithheld(failure)) return result;
    if (retries >= (mayBeRateLimit(failure) ? 3 : 1)) return result;
    earlier ??= failure;
  }
}

/** Requests the newest state and an earlier one, as a verifying client does. The host has reported `height` before. */
export async function downloadHead({ url, height }: Source): Promise<Failure | undefined> {
  const bytesMax = limits.proofBytesMax;
  const get = (query: { readonly height?: number }): Promise<UserResponse> =>
    getAsUser(url + headEndpoint.url(query), {
      bytesMax,
      keptBytes: bytesMax,
      budgetMs: otherBudgetMs,
    });
  const heightOf = ({ status, start }: UserResponse): number => {
    const served = status === 200 ? parseJsonObject(start.toString())?.["height"] : undefined;
    return typeof served === "number" ? served : Number.NaN;
  };
  const request = async (): Promise<Failure | undefined> => {
    const [newest, ofPost] = await Promise.all([get({}), postFailure(url)]);
    if (newest.status !== 200) return statusFailure(newest);
    if (heightOf(newest) < height)
      return { kind: "stale", detail: `it is of height ${heightOf(newest)}, not ${height}` };
    if (ofPost !== undefined) return ofPost;
    // The host may have dropped that height.
    return height > 1 && heightOf(await get({ height: height - 1 })) >= height
      ? { kind: "altered", detail: "the query of a request has no effect" }
      : undefined;
  };
  const once = async (): Promise<Download> => ({
    failure: await request().catch(transferFailure),
  });
  return (await withRetries(once)).failure;
}

/** Verifying clients request directories and small files in bulk, with POST. A host gives its own refusals a code. */
async function postFailure(url: string): Promise<Failure | undefined> {
  const headers = { "content-type": "application/json" };
  const signal = AbortSignal.timeout(refusalMs);
  const options = { method: "POST", headers, body: "{}", signal } as const;
  try {
    discardBody((await sendRequest(urlAt(url, bulkNodesRoute, {}), options)).body);
    return undefined;
  } catch (error) {
    if (!(error instanceof ServerError))
      return signal.aborted
        ? undefined
        : { kind: "transfer", detail: `a POST request gets ${codeOf(error)}` };
    // Other probes find a rate limit.
    const isRefused = error.code === "HTTP" && error.status !== 429 && error.status !== 503;
    return isRefused
      ? { kind: "status", detail: `a POST request gets HTTP ${error.status}` }
      : undefined;
  }
}

async function attempt(source: Source, target: Target): Promise<Download> {
  const response = await getAsUser(`${source.url}/${spell(target)}`, requestFor(target));
  const height = Number(response.headers["smalti-height"] ?? Number.NaN);
  const failure = await judgeResponse(response, source, target);
  if (failure === undefined) return { failure, caveat: caveatOf(response, source, target) };
  if (failure.kind === "slow" || Number.isNaN(height)) return { failure };
  return {
    failure: height < source.height ? staleFailure(height, source) : { ...failure, height },
  };
}

function caveatOf(response: UserResponse, source: Source, { kind }: Target): Download["caveat"] {
  const [asked, final] = [new URL(source.url), new URL(response.url)];
  const isUpgrade = asked.hostname === final.hostname && asked.protocol !== final.protocol;
  if (asked.origin !== final.origin && !isUpgrade) return "redirected";
  return kind === "file" && response.digest === undefined ? "partial" : undefined;
}

async function judgeResponse(
  response: UserResponse,
  source: Source,
  target: Target,
): Promise<Failure | undefined> {
  switch (target.kind) {
    case "file":
      return judgeFile(response, target) ?? judgeFileTime(response, target);
    case "deleted":
      // The other server may be an export, which keeps deleted files for a while.
      return caveatOf(response, source, target) ? undefined : judgeFile(response, target);
    case "key":
      return judgeStatus(response) ?? (target.accepts(response.start) ? undefined : otherPage);
    case "absent":
      return judgeAbsence(response);
    case "project":
    case "packument":
      return judgePage(response, source.url, target);
    default:
      return unreachable(target);
  }
}

const staleFailure = (height: number, source: Source): Failure => ({
  kind: "stale",
  detail: `the response is of height ${height}, not ${source.height}`,
  height,
});
