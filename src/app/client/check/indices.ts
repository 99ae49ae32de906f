// Judges the signed indices of repositories by the rules of apt and dnf.

import { CodedError } from "../../../core/base/index.ts";
import type { KeyRule } from "../../../core/mirror/index.ts";
import { conclusion, type HealthFinding, oneLine } from "../../shared/health/index.ts";
import { fieldOf } from "../../shared/import/index.ts";
import { signedAtMs } from "../../shared/signatures/index.ts";
import { probed } from "../health/index.ts";
import type { Certified } from "./certified.ts";
import type { Coverage } from "./coverage.ts";
import { contentFaults } from "./index-contents.ts";
import {
  type Fault,
  type Index,
  isRpmDirectory,
  plain,
  readIndex,
  rewriteCure,
  signAgain,
  worstFinding,
} from "./index-file.ts";
import type { IndexSearch } from "./index-search.ts";
import { signatureFault } from "./index-signature.ts";

/** As apt's `Acquire::Max-FutureTime`, milliseconds. */
const futureMs = 10_000;
/** No index is begun after this time, milliseconds. */
const allMs = 60_000;

const [day, month] = [
  "(Mon|Tue|Wed|Thu|Fri|Sat|Sun)",
  "(Jan|Feb|Mar|Apr|May|Jun|Jul|Aug|Sep|Oct|Nov|Dec)",
];
const [time, zone] = [String.raw`\d\d?:\d\d:\d\d`, "(GMT|UTC|Z|[+-]?0+)"];
/** The dates that apt reads: the three forms of HTTP (RFC 9110 §5.6.7), in UTC. */
const aptDates = [
  String.raw`${day}, +\d\d? +${month} +\d{4} +${time} +${zone}`,
  String.raw`(Mon|Tues|Wednes|Thurs|Fri|Satur|Sun)day, +\d\d?-${month}-\d\d +${time} +${zone}`,
  String.raw`${day} +${month} +\d\d? +${time} +\d{4}`,
].map((form) => new RegExp(`^${form}$`, "i"));

/** Returns POSIX milliseconds, or NaN for a date that apt cannot read. The third form names no zone, and means UTC. */
function parseAptDate(text: string): number {
  const form = aptDates.findIndex((pattern) => pattern.test(text));
  return form < 0 ? Number.NaN : Date.parse(form === 2 ? `${text} UTC` : text);
}

/** Reports the indices that their users' tools refuse. Suites with the same cure get one finding. */
export async function indexFindings(
  state: Certified & { readonly rules: readonly KeyRule[] },
  { directories, partlySearched }: IndexSearch,
  coverage: Coverage,
): Promise<readonly HealthFinding[]> {
  const unsearched = partlySearched.length === 0 ? [] : [unsearchedFinding(partlySearched)];
  if (directories.length === 0) return unsearched;
  const all: HealthFinding[] = [];
  const endMs = performance.now() + allMs;
  // Their order is random, so that each gets its turn in some run.
  for (const directory of directories) {
    const found = await probed(oneLine(directory, 200), async () => {
      if (performance.now() > endMs) throw new CodedError("TOO_SLOW", "there is no time left");
      const index = await readIndex(state, directory, state.rules);
      if (index === undefined) return missingFindings(directory);
      const faults = await judge(state, index);
      if (faults.length === 0) coverage.indices.push(verifiedFile(index));
      return faults;
    });
    all.push(...found);
  }
  const findings = new Map<string, HealthFinding>();
  for (const finding of all.toSorted((a, b) => a.why.localeCompare(b.why)))
    findings.getOrInsert(`${finding.code} ${finding.next}`, finding);
  return [...findings.values(), ...unsearched];
}

/** apt reads `Release` only if there is no `InRelease`. */
const verifiedFile = ({ directory, path, signed }: Index): string =>
  signed && !signed.text ? `${directory}/InRelease` : path;

const unsearchedFinding = (trees: readonly string[]): HealthFinding =>
  conclusion(
    "indices-sampled",
    `these trees have too many directories or indices to check them all: ${oneLine(trees.join(", "), 200)}`,
    "each run chooses others; or try their repositories with apt or dnf",
  );

/** Outside `dists` and `repodata`, a file named `Release` may be anything. */
function missingFindings(directory: string): readonly HealthFinding[] {
  const isRpm = isRpmDirectory(directory);
  if (!isRpm && !/\/dists(\/|$)/.test(directory)) return [];
  const [tool, name] = isRpm ? ["dnf", "repomd.xml"] : ["apt", "Release"];
  return [
    conclusion(
      "index-doubtful",
      `${tool} finds no usable ${name} in ${oneLine(directory, 300)}`,
      `let the tool that writes ${plain(directory)} generate its indices again, and publish the whole directory; if an update deleted them, undo it: smalti rollback --help; if it is a link, point it at a directory in its tree`,
    ),
  ];
}

/** Returns the worst fault of an index. */
async function judge(state: Certified, index: Index): Promise<readonly HealthFinding[]> {
  const contents = await Array.fromAsync(contentFaults(state, index));
  const faults = [
    xmlFault(index),
    dateFault(index),
    ...contents,
    await signatureFault(index),
    nameFault(index),
  ];
  return worstFinding({ tool: index.release ? "apt" : "dnf", path: index.path }, faults);
}

function xmlFault(index: Index): Fault | undefined {
  return index.release || /<\/repomd>\s*$/.test(index.text)
    ? undefined
    : { level: "refused", why: "it is no whole XML document", next: rewriteCure(index) };
}

function dateFault(index: Index): Fault | undefined {
  const { release = new Map(), signed, rule } = index;
  const timeOf = (field: string): number => parseAptDate(fieldOf(release, field) ?? "");
  const isAhead = (ms = 0): boolean => ms > Date.now() + futureMs;
  const [dateMs, signedMs] = [timeOf("Date"), signed && signedAtMs(signed.signature)];
  const future = (what: string, ms = 0): Fault => ({
    level: "refused",
    why: `${what} is dated ${new Date(ms).toISOString()}, in the future`,
    next: clockCure(index),
  });
  if (isAhead(dateMs)) return future("it", dateMs);
  // Only some verifiers look at that time.
  if (isAhead(signedMs)) return { ...future("its signature", signedMs), level: "doubtful" };
  const until = fieldOf(release, "Valid-Until");
  if (until && Number.isNaN(timeOf("Valid-Until")))
    return {
      level: "refused",
      why: `its Valid-Until, ${until}, is no English date in UTC`,
      next: `write it as LC_ALL=C date -Ru does; ${rewriteCure(index)}`,
    };
  if (!(timeOf("Valid-Until") < Date.now())) return undefined;
  return {
    level: "refused",
    why: `it expired at ${new Date(timeOf("Valid-Until")).toISOString()} (Valid-Until)`,
    next:
      rule?.rule.days === undefined
        ? rewriteCure(index)
        : "the writers renew it daily: cure the findings about them, and check their clocks: smalti clock",
  };
}

function clockCure(index: Index): string {
  const reset =
    "correct the clock that is wrong (see: smalti clock); if the writers' clocks were ahead, run: smalti epoch reset-time TIME";
  if (index.rule) return `${reset}; if the key was created meanwhile, replace it`;
  return index.isManaged
    ? `${reset}; then ${index.signed ? signAgain(index) : "add a package to that suite"}`
    : `correct the clock of this machine, or of the one that signs; then ${signAgain(index)}`;
}

function nameFault({ release, directory, ...index }: Index): Fault | undefined {
  const names = ["Suite", "Codename"].flatMap(
    (field) => (release && fieldOf(release, field)) || [],
  );
  const [, suite] = /.*\/dists\/(.+)/s.exec(directory) ?? [];
  const accepted = [suite, suite?.replace(/\/[^/]*$/, "")];
  const isNamed = names.some((name) => accepted.includes(name) || name.split("/")[0] === suite);
  if (names.length === 0 || suite === undefined || isNamed) return undefined;
  return {
    why: `it names the suite ${names.join(" or ")}, not ${suite}`,
    next: `make ${plain(directory)} a link to the suite that it copies; or ${rewriteCure({ ...index, release, directory })}`,
    // Nested suites mostly have other names, for which apt only warns.
    level: suite.includes("/") ? "unusual" : "doubtful",
  };
}
