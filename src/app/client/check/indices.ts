// Judges the signed indices of repositories by the rules of apt and dnf.

import { CodedError } from "../../../core/base/index.ts";
import { conclusion, type HealthFinding, oneLine } from "../../shared/health/index.ts";
import { fieldOf } from "../../shared/import/index.ts";
import { signedAtMs } from "../../shared/signatures/index.ts";
import { certifiedRules, probed } from "../health/index.ts";
import type { EpochTrust } from "../verify/index.ts";
import { contentFaults } from "./index-contents.ts";
import { type Fault, type Index, plain, readIndex, rewriteCure, signAgain } from "./index-file.ts";
import { signatureFault } from "./index-signature.ts";
import type { Certified } from "./survey.ts";

/** As apt's `Acquire::Max-FutureTime`, milliseconds. */
const futureMs = 10_000;
/** No index is begun after this time, milliseconds. */
const allMs = 60_000;

/** The worst first. */
const levels = {
  refused: { code: "index-refused", verb: "refuses" },
  doubtful: { code: "index-doubtful", verb: "may refuse" },
  unverified: { code: "index-unverified", verb: "may or may not accept" },
} as const;

/** Reports the indices that their users' tools refuse. Suites with the same cure get one finding. */
export async function indexFindings(
  state: Certified & { readonly trust: EpochTrust },
  directories: readonly string[],
): Promise<readonly HealthFinding[]> {
  if (directories.length === 0) return [];
  const rules = await certifiedRules(state.trust, state.client.servers);
  const findings = new Map<string, HealthFinding>();
  const endMs = performance.now() + allMs;
  for (const directory of directories) {
    const found = await probed(oneLine(directory, 200), async () => {
      if (performance.now() > endMs) throw new CodedError("TOO_SLOW", "there is no time left");
      const index = await readIndex(state, directory, rules);
      return index ? judge(state, index) : [];
    });
    for (const finding of found) findings.getOrInsert(`${finding.code} ${finding.next}`, finding);
  }
  return [...findings.values()];
}

/** Returns the worst fault of an index. */
async function judge(state: Certified, index: Index): Promise<readonly HealthFinding[]> {
  const contents = await Array.fromAsync(contentFaults(state, index));
  const faults = [dateFault(index), ...contents, await signatureFault(index), nameFault(index)];
  for (const [level, { code, verb }] of Object.entries(levels)) {
    const fault = faults.find((one) => one?.level === level);
    const text = `${index.release ? "apt" : "dnf"} ${verb} ${index.path}: ${fault?.why}`;
    if (fault !== undefined) return [conclusion(code, oneLine(text, 600), fault.next)];
  }
  return [];
}

function dateFault(index: Index): Fault | undefined {
  const { release = new Map(), signed, rule } = index;
  const timeOf = (field: string): number => Date.parse(fieldOf(release, field) ?? "");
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
  const suite = directory.slice(directory.lastIndexOf("/") + 1);
  if (
    names.length === 0 ||
    !directory.includes("/dists/") ||
    names.some((name) => name.split("/")[0] === suite)
  )
    return undefined;
  return {
    why: `it names the suite ${names.join(" or ")}, not ${suite}`,
    next: `make ${plain(directory)} a link to the suite that it copies; or ${rewriteCure({ ...index, release, directory })}`,
    level: "doubtful",
  };
}
