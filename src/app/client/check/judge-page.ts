// Judges the response for a page as npm or pip would, and follows the address that it gives npm.

import { unescape as decodePercent } from "node:querystring";
import { gunzipSync } from "node:zlib";
import { codeOf } from "../../../core/base/index.ts";
import { oneLine } from "../../shared/health/index.ts";
import { parseLeniently, tarballName } from "../../shared/repository-layout/index.ts";
import { getAsUser, type UserResponse } from "../audit/index.ts";
import { type Failure, otherPage, statusFailure, transferFailure } from "./failure.ts";
import { judgeFile } from "./judge-file.ts";
import { type FileTarget, type Target, wholeBytesMax } from "./targets.ts";
import { requestFor } from "./user-request.ts";

type PageTarget = Extract<Target, { readonly kind: "project" | "packument" }>;

/** The versions of an npm package among which one with a tarball in the tree is looked for. */
const versionsMax = 1000;

/** Compares a page from the base URL `url` with the published one. */
export async function judgePage(
  response: UserResponse,
  url: string,
  target: PageTarget,
): Promise<Failure | undefined> {
  if (response.status !== 200) return statusFailure(response);
  if (response.digest === undefined) return { kind: "slow", detail: "it arrives too slowly" };
  const page = decode(response);
  if (page === undefined) return { kind: "altered", detail: "its Content-Encoding is wrong" };
  const difference = await target.compare(page, response.headers["content-type"] ?? "");
  if (difference !== undefined) return { kind: "stale", detail: oneLine(difference, 250) };
  return target.kind === "project" ? judgeBase(response) : judgeTarballUrl(page, url, target);
}

function decode({ headers, start }: UserResponse): Buffer | undefined {
  try {
    const isCompressed = /gzip/i.test(headers["content-encoding"] ?? "");
    return isCompressed ? gunzipSync(start, { maxOutputLength: wholeBytesMax }) : start;
  } catch {
    return undefined;
  }
}

/** pip resolves the relative links of a page against its final URL. */
const judgeBase = ({ url }: UserResponse): Failure | undefined =>
  url.endsWith("/")
    ? undefined
    : { kind: "address", detail: "a redirect removes its final slash, which breaks its links" };

/** Requests a tarball of the tree at the address that a page for npm names, if possible that of the default version. */
async function judgeTarballUrl(
  page: Buffer,
  url: string,
  { path, fileAt }: PageTarget,
): Promise<Failure | undefined> {
  const { versions, "dist-tags": tags } = parseLeniently(page.toString());
  if (versions === undefined && !page.toString("latin1", 0, 1).startsWith("{")) return otherPage;
  const listed = new Map(Object.entries(Object(versions)));
  const addresses = [listed.get(Object(tags).latest), ...listed.values()]
    .map((manifest): unknown => Object(Object(manifest).dist).tarball)
    .filter((address) => typeof address === "string");
  // A version that was imported without its file keeps the address of its registry.
  for (const tarball of addresses.slice(0, versionsMax)) {
    const target = await fileAt(`${path}/-/${decodePercent(tarballName(tarball) ?? "")}`);
    if (target !== undefined) return judgeAddress(tarball, target, url);
  }
  return undefined;
}

/** Judges whether the users of `url` can download a file at the address `tarball`. */
async function judgeAddress(
  tarball: string,
  target: FileTarget,
  url: string,
): Promise<Failure | undefined> {
  const named = URL.parse(tarball);
  if (named === null)
    return { kind: "address", detail: "its addresses are relative, which npm cannot use" };
  const plain = decodePercent(tarball);
  if (plain === `${decodePercent(url)}/${target.path}`) return undefined;
  const isCopy = plain.endsWith(`/${target.path}`);
  const base = isCopy ? plain.slice(0, -target.path.length - 1) : named.origin;
  const detail = `it sends npm to ${oneLine(base, 200)}`;
  if (!isCopy) return { kind: "doubtful", detail: `${detail}, although the tree has that tarball` };
  if (url.startsWith("https:") && named.protocol !== "https:")
    return { kind: "doubtful", detail: `${detail}, without TLS` };
  const failure = await getAsUser(tarball, { ...requestFor(target), chosenBy: url }).then(
    (response) => judgeFile(response, target),
    (error: unknown) =>
      codeOf(error) === "WITHIN_NETWORK" ? unfollowedAddress : transferFailure(error),
  );
  if (failure === undefined) return undefined;
  // A host names its public URL also to those who reach it on its own port, and this machine may not reach that one.
  const own = new URL(url).hostname;
  const isOnOwnPort = named.hostname !== own && /^(localhost|127\.|\[::1)/.test(own);
  const isUnknown = failure.kind === "unfollowed" || (isOnOwnPort && failure.kind === "transfer");
  return { kind: isUnknown ? "unfollowed" : "address", detail: `${detail}: ${failure.detail}` };
}

const unfollowedAddress: Failure = {
  kind: "unfollowed",
  detail: "that is another private address, which was not tried",
};
