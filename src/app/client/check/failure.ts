// The ways in which a download fails, and what each means for users.

import { codeOf, messageOf } from "../../../core/base/index.ts";
import type { HealthFinding } from "../../shared/health/index.ts";
import { conclusion, oneLine } from "../../shared/health/index.ts";
import { parseJsonObject } from "../../shared/http/index.ts";
import type { UserResponse } from "../audit/index.ts";

/** What is wrong with a response. */
export interface Failure {
  /**
   * `transfer`: there is no complete response. `status`: an error. `stale`: an earlier state. `altered`: other bytes.
   * `address`: it sends the client to an address that does not work. `unfollowed`: to one that must not be tried.
   * `intermittent`: the same request also succeeds. `doubtful`: it may fail for some clients.
   */
  readonly kind:
    | "transfer"
    | "status"
    | "stale"
    | "altered"
    | "slow"
    | "address"
    | "unfollowed"
    | "intermittent"
    | "doubtful";
  /** It begins with the system's error code or the HTTP status, if there is one. */
  readonly detail: string;
  /** The error code, if a host wrote the response. */
  readonly hostCode?: string | undefined;
  /** Whether other requests have failed only at times, so that this one may have been unlucky. */
  readonly followsIntermittent?: boolean | undefined;
  /** The height that the response names. */
  readonly height?: number | undefined;
}

/** Whether a host says that its operator withholds the file. */
export const isWithheld = ({ detail, hostCode }: Failure): boolean =>
  hostCode !== undefined && detail.startsWith("HTTP 451");

/** Whether users cannot download at all. */
export const isOutage = ({ kind }: Failure): boolean =>
  !["slow", "intermittent", "unfollowed", "doubtful"].includes(kind);

/** No update makes a proxy refuse a path or break a transfer, or explains a response from an earlier height. */
export function mayFollowFromUpdate(failure: Failure, surveyed: number): boolean {
  const { kind, detail, hostCode, height = surveyed } = failure;
  if (height < surveyed) return false;
  if (kind === "status") return hostCode !== undefined || /^HTTP (404|410|451)/.test(detail);
  return kind === "altered" || kind === "stale" || kind === "address";
}

/** Describes an error of a request. */
export function transferFailure(error: unknown): Failure {
  const code = codeOf(error);
  if (error instanceof Error && code === "REDIRECTED") {
    const kind = codeOf(error.cause) === "WITHIN_NETWORK" ? "unfollowed" : "address";
    const cause =
      kind === "address" && error.cause !== undefined ? ` (${codeOf(error.cause)})` : "";
    return { kind, detail: oneLine(error.message + cause, 200) };
  }
  if (code === "TOO_SLOW") return { kind: "slow", detail: "it arrives too slowly" };
  return { kind: "transfer", detail: oneLine(`${code} (${messageOf(error)})`, 200) };
}

/** Describes an error response. */
export function statusFailure({ status, start }: UserResponse): Failure {
  const code = parseJsonObject(start.toString())?.["code"];
  const hostCode = typeof code === "string" && /^[A-Z_]{1,40}$/.test(code) ? code : undefined;
  return { kind: "status", detail: `HTTP ${status}${hostCode ? ` ${hostCode}` : ""}`, hostCode };
}

/** Returns the finding for a failure that does not show whether users can download. */
export const unfollowedFinding = (url: string, { detail }: Failure): HealthFinding =>
  conclusion(
    "not-probed",
    `the downloads from ${url} were not checked: ${detail}`,
    "try one with curl -L",
  );

/** Returns the failure of a response whose status is not 200. */
export const judgeStatus = (response: UserResponse): Failure | undefined =>
  response.status === 200 ? undefined : statusFailure(response);

/** The failure of a response that is not what the client expects at all. */
export const otherPage: Failure = { kind: "altered", detail: "it is another page" };
