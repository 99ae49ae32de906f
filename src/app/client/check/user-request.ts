// Proxies filter and cache by the headers of a request, so each target is requested as the program that needs it.

import { encodePath, limits } from "../../../core/base/index.ts";
import { keyFileName } from "../../shared/repository-layout/index.ts";
import type { getAsUser } from "../audit/index.ts";
import { requestedPath, type Target, wholeBytesMax } from "./targets.ts";

/** A large file is read for this long, and must arrive at this rate. */
export const large = { budgetMs: 4000, bytesPerMsMin: 16, pauseMs: 200 } as const;
/** Any other response must be complete within this time, milliseconds. */
export const otherBudgetMs = 15_000;

const agents = {
  apt: "Debian APT-HTTP/1.3 (2.6.1)",
  dnf: "libdnf (Linux; generic; Linux.x86_64)",
  npm: "npm/11.0.0 node/v26.0.0 linux x64",
  pip: 'pip/25.0 {"implementation":{"name":"CPython"},"python":"3.13"}',
  curl: "curl/8.0.0",
};

/** The media types of the pages that pip reads. */
export const pipTypes = {
  json: ["application/vnd.pypi.simple.v1+json"],
  html: ["application/vnd.pypi.simple.v1+html", "text/html"],
} as const;

const pageTypes = {
  project: `${pipTypes.json[0]}, ${pipTypes.html[0]}; q=0.1, ${pipTypes.html[1]}; q=0.01`,
  packument: "application/vnd.npm.install-v1+json; q=1.0, application/json; q=0.8, */*",
};

function programOf({ kind, path }: Target): keyof typeof agents {
  if (kind === "packument" || /\/-\/[^/]+\.tgz$/.test(path)) return "npm";
  if (kind === "project" || /\.whl(\.metadata)?$/.test(path)) return "pip";
  if (/\/repodata\/|\.rpm$/.test(path)) return "dnf";
  if (path.endsWith(`/${keyFileName}`)) return "curl";
  return /\/dists\/|\.u?deb$|\/((In)?Release|Packages|Sources)(\.\w+)?$/.test(path)
    ? "apt"
    : "curl";
}

/** Returns the headers for a target. The last word of `User-Agent` tells a log's reader who it was. */
export function headersFor(target: Target): Record<string, string> {
  const { kind } = target;
  const isPage = kind === "project" || kind === "packument";
  return {
    "user-agent": `${agents[programOf(target)]} smalti-check`,
    ...(isPage && { accept: pageTypes[kind], "accept-encoding": "gzip" }),
  };
}

/** Returns the path as the client spells it. */
export function spell(target: Target): string {
  const [{ kind }, path] = [target, requestedPath(target)];
  if (kind === "project") return `${encodePath(path)}/`;
  return kind === "packument"
    ? encodePath(path).replace(/\/(?:@|%40)([^/]+)\/([^/]+)$/, "/@$1%2f$2")
    : encodePath(path);
}

/** Returns the headers for a target, and how much of it is read. */
export function requestFor(target: Target): Parameters<typeof getAsUser>[1] {
  const isFile = target.kind === "file" || target.kind === "deleted";
  const bytesMax = Math.min(isFile ? target.file.size : Infinity, wholeBytesMax);
  const isLarge = bytesMax > limits.packedBlobBytesMax && target.kind === "file";
  const headers = headersFor(target);
  return { bytesMax, keptBytes: bytesMax, budgetMs: otherBudgetMs, headers, ...(isLarge && large) };
}
