import type { IncomingHttpHeaders } from "node:http";
import { fresh } from "fresh";
import { limits } from "../../../../core/base/index.ts";
import { memoise } from "../memoise.ts";

/** Whether a list of entity tags is `*` or contains this one by strong comparison (RFC 9110 §8.8.3.2). */
function hasTag(list: string, etag: string): boolean {
  return list.trim() === "*" || list.split(",").some((tag) => tag.trim() === etag);
}

/** Whether `If-Match`, or without it `If-Unmodified-Since`, holds for the current file (RFC 9110 §13.2.2). */
export function arePreconditionsMet(
  headers: IncomingHttpHeaders,
  current: { readonly etag: string; readonly lastModified: string },
): boolean {
  const { "if-match": match, "if-unmodified-since": since } = headers;
  if (match !== undefined) return hasTag(match, current.etag);
  const sinceMs = parseHttpDate(since);
  const changedMs = Date.parse(current.lastModified);
  return sinceMs === undefined || Number.isNaN(changedMs) || changedMs <= sinceMs;
}

const month = "(Jan|Feb|Mar|Apr|May|Jun|Jul|Aug|Sep|Oct|Nov|Dec)";
const time = "\\d{2}:\\d{2}:\\d{2}";
/** The current form of an HTTP date, and two obsolete ones that are also accepted. The last one names no time zone. */
const forms: readonly (readonly [form: RegExp, zone: string])[] = [
  [new RegExp(`^(Mon|Tue|Wed|Thu|Fri|Sat|Sun), \\d{2} ${month} \\d{4} ${time} GMT$`), ""],
  [
    new RegExp(`^(Mon|Tues|Wednes|Thurs|Fri|Satur|Sun)day, \\d{2}-${month}-\\d{2} ${time} GMT$`),
    "",
  ],
  [new RegExp(`^(Mon|Tue|Wed|Thu|Fri|Sat|Sun) ${month} [ \\d]\\d ${time} \\d{4}$`), " GMT"],
];

/** Parses an HTTP date (RFC 9110 §5.6.7) to POSIX milliseconds. Returns `undefined` for anything else. */
export function parseHttpDate(text: string | undefined): number | undefined {
  const found = text === undefined ? undefined : forms.find(([form]) => form.test(text));
  const ms = found === undefined ? Number.NaN : Date.parse(`${text}${found[1]}`);
  return Number.isNaN(ms) ? undefined : ms;
}

/** Whether the client has the current version already. Ignores an invalid `If-Modified-Since`. */
export function isFresh(
  headers: IncomingHttpHeaders,
  current: { readonly etag: string; readonly lastModified?: string },
): boolean {
  // A reload asks for the whole file.
  if (/(^|,)\s*no-cache\s*(,|$)/.test(headers["cache-control"] ?? "")) return false;
  // The client got such a date while a clock was wrong, and it would hide every later change.
  const sinceMs = Date.parse(headers["if-modified-since"] ?? "");
  const lastModified =
    sinceMs > Date.now() + limits.clockAheadMs ? undefined : current.lastModified;
  const getHeader = (name: string): string | undefined =>
    name === "etag" ? current.etag : lastModified;
  return fresh(headers, { getHeader });
}

const dateOfSecond = memoise(1024, (second: number) => new Date(1000 * second).toUTCString());

/** Writes POSIX milliseconds as an HTTP date. */
export function httpDate(ms: number): string {
  return dateOfSecond(Math.floor(ms / 1000));
}
