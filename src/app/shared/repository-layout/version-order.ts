// The orders of versions. Each function is negative if `a` is older.

import compareSemver from "semver/functions/compare.js";
import validSemver from "semver/functions/valid.js";
import { compareText } from "../../../core/base/index.ts";

function compareDigits(a: string, b: string): number {
  const [x = "", y = ""] = [a, b].map((digits) => digits.replace(/^0+/, ""));
  return x.length - y.length || compareText(x, y);
}

/** Compares `[EPOCH:]VERSION[-REVISION]`, part by part. */
function compareWith(compare: (a: string, b: string) => number, ...both: [string, string]): number {
  const [a = [], b = []] = both.map(
    (text) => /^(?:(\d+):)?(.*?)(?:-([^-]*))?$/s.exec(text)?.slice(1) ?? [],
  );
  return (
    compareDigits(a[0] ?? "", b[0] ?? "") ||
    compare(a[1] ?? "", b[1] ?? "") ||
    compare(a[2] ?? "", b[2] ?? "")
  );
}

/** A tilde comes before the end, letters after it, and all other characters last. */
const debianKey = (text: string): string =>
  `${text.replace(/[^A-Za-z]/g, (one) => (one === "~" ? "\0" : `\u00ff${one}`))}\u0001`;

/** Returns a text that sorts like a Debian version, except that equal versions may get different texts. */
export function debianSortKey(version: string): string {
  const [, epoch = "", ...parts] = /^(?:(\d+):)?(.*?)(?:-([^-]*))?$/s.exec(version) ?? [];
  const number = (digits: string): string =>
    digits.replace(/^0*(.*)/, (_, rest: string) => String.fromCharCode(rest.length) + rest);
  const keyOf = (part = ""): string =>
    `${part
      .split(/(\d+)/)
      .map((text, i) => (i % 2 === 0 ? debianKey(text) : number(text)))
      .join("")}\0\u0001`;
  return number(epoch) + parts.map((part) => keyOf(part || "0")).join("");
}

function compareDebianParts(...both: [string, string]): number {
  const [a = [], b = []] = both.map((text) => text.split(/(\d+)/));
  for (let i = 0; i < Math.max(a.length, b.length); i += 2) {
    const order =
      compareText(debianKey(a[i] ?? ""), debianKey(b[i] ?? "")) ||
      compareDigits(a[i + 1] ?? "", b[i + 1] ?? "");
    if (order !== 0) return order;
  }
  return 0;
}

/** Debian Policy §5.6.12. */
export const compareDebianVersions = (a: string, b: string): number =>
  compareWith(compareDebianParts, a, b);

/** A tilde, the end, a caret, letters, digits. */
const rpmRank = (part: string): number =>
  [/^~/, /^$/, /^\^/, /^\D/, /^\d/].findIndex((one) => one.test(part));

function compareRpmParts(...both: [string, string]): number {
  const [a = [], b = []] = both.map((text) => text.match(/[~^]|\d+|[A-Za-z]+/g) ?? []);
  for (let i = 0; i < Math.max(a.length, b.length); i++) {
    const [x = "", y = ""] = [a[i], b[i]];
    const order =
      rpmRank(x) - rpmRank(y) || (/^\d/.test(x) ? compareDigits(x, y) : compareText(x, y));
    if (order !== 0) return order;
  }
  return 0;
}

/** rpm-version(7). */
export const compareRpmVersions = (a: string, b: string): number =>
  compareWith(compareRpmParts, a, b);

/** Semantic Versioning §11. An invalid version is older than all valid ones. */
export function compareSemanticVersions(a: string, b: string): number {
  const [x, y] = [validSemver(a, true), validSemver(b, true)];
  return x && y
    ? compareSemver(x, y)
    : Number(x !== null) - Number(y !== null) || compareText(a, b);
}
