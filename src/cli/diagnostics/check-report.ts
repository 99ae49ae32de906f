import type {
  Coverage,
  MirrorLag,
  NetworkReport,
  SkipReason,
} from "../../app/client/check/index.ts";
import { formatAge } from "../../app/client/verify/index.ts";
import { type HealthVerdict, oneLine } from "../../app/shared/health/index.ts";
import { pc } from "../lib/colours.ts";
import { printLine } from "../lib/output.ts";
import { findingText } from "../lib/print-findings.ts";

/** Prints the verdict of `check`, its findings, and what it rests on. */
export function printReport(
  verdict: HealthVerdict,
  { height, mirrors, findings, coverage }: NetworkReport,
  { isMirror, isAlone }: { readonly isMirror: boolean; readonly isAlone: boolean },
): void {
  const serves = `${isMirror ? "the mirror" : "a quorum"} serves height ${height}`;
  const headlines = {
    healthy: `${pc.green("healthy")}: ${serves}${isMirror ? "" : ", ordering works, and no update is stuck"}`,
    unknown: `${pc.yellow("not fully checked")}: no fault was found at height ${height}`,
    degraded: `${pc.yellow("degraded")}: ${serves}, but something needs attention`,
    failing: `${pc.red("failing")}: downloads fail, updates cannot be published, or data is at risk`,
  };
  printLine(headlines[verdict]);
  for (const lag of mirrors) printLine(lagText(lag));
  for (const finding of findings) printLine(findingText(finding));
  for (const line of coverageLines(coverage)) printLine(pc.dim(line));
  const unchecked = isMirror ? "the hosts" : "jobs and backups on other machines, unlisted readers";
  printLine(pc.dim(`not checked: ${unchecked}, and most files (see: smalti audit URL)`));
  if (isAlone)
    printLine(
      pc.dim(
        `not checked: the clock, which the only writer shares with this command; it shows ${new Date().toISOString()}`,
      ),
    );
}

function lagText({ url, height, newest, behindS, confirmedS }: MirrorLag): string {
  const lag =
    height < newest
      ? `${newest - height} behind, ${behindS === 0 ? "but only in trees that it does not export" : `for ${formatAge(behindS)}`}`
      : "the newest that a server proves";
  return `static mirror ${url}: height ${height}, ${lag}; confirmed ${formatAge(confirmedS)} ago`;
}

const skipTexts: Readonly<Record<SkipReason, string>> = {
  changed: "they changed during the check",
  partial: "only the beginning of a large file is read: 16 MiB, or what arrives in 4 s",
  retried: "the first attempt failed, and only a later one succeeded",
  redirected: "it redirects them to another server, which delivers them",
  late: "the others took too long",
  behind: "that host is behind",
  withheld: "its operator withholds them",
  generated:
    "a static mirror lacks the key.asc beside an index and the redirects for npm and pip; its users need other addresses than those that a host shows",
};

const downloadsText = (count: number): string => `${count} download${count === 1 ? "" : "s"}`;

function coverageLines({ downloads, indices, unexported }: Coverage): readonly string[] {
  const verified = downloads
    .filter((one) => one.verified > 0)
    .map(({ url, verified: count }) => `${downloadsText(count)} from ${url}`);
  const skipped = downloads.flatMap(({ url, skipped: counts }) =>
    Object.entries(skipTexts).flatMap(([reason, text]) => {
      const count = counts[reason as SkipReason];
      return count ? `not checked: ${downloadsText(count)} from ${url}, since ${text}` : [];
    }),
  );
  const paths = indices.toSorted().map((path) => oneLine(path, 200));
  const ofIndices = "the signature, dates and suite name, and the stored lists, of";
  return [
    ...(verified.length > 0 ? [`checked: a sample of ${verified.join(", ")}`] : []),
    ...(paths.length > 0 ? [`checked: ${ofIndices} ${paths.join(", ")}`] : []),
    ...skipped,
    ...unexported.map(
      ({ url, trees }) =>
        `not checked: trees that ${url} does not export, so that any copy of them there is out of date: ${oneLine(trees.join(", "), 200)}`,
    ),
    "not checked: the other rules of package managers (such as an unchanged Origin), their users' keys and settings, resumed downloads, npm packages that stay at their registry, and copies that a cache keeps only for them",
  ];
}
