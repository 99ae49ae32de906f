import { conclusion, type HealthFinding } from "../../shared/health/index.ts";

/** What a check has verified. Its verdict claims nothing else. The probes add to it while they run. */
export interface Coverage {
  /** Bound: the URLs that are checked. */
  readonly downloads: DownloadCount[];
  /** The paths of the indices that have passed every test. Bound: `searchIndices`. */
  readonly indices: string[];
  /** The trees that static mirrors do not export. Bound: the mirrors. */
  readonly unexported: { readonly url: string; readonly trees: readonly string[] }[];
}

/** The sample downloads from one URL. */
export interface DownloadCount {
  readonly url: string;
  /** The responses that agreed with the certified state. */
  verified: number;
  /** Why the other targets have no result, and how many they are. */
  readonly skipped: Partial<Record<SkipReason, number>>;
}

/**
 * `changed`: by an update during the check. `behind`: the host lacks the height. `withheld`: by its operator.
 * `generated`: a static mirror lacks what hosts generate.
 * `partial`: only the beginning was read. `retried`: the first attempt failed. `redirected`: to another server.
 * `late`: the earlier downloads used up the time.
 */
export type SkipReason =
  "changed" | "behind" | "withheld" | "generated" | "partial" | "retried" | "redirected" | "late";

/** Returns the coverage of a check that has not begun. */
export const emptyCoverage = (): Coverage => ({ downloads: [], indices: [], unexported: [] });

/** Begins to count the downloads from a URL. */
export function countDownloads({ downloads }: Coverage, url: string): DownloadCount {
  const count = { url, verified: 0, skipped: {} };
  downloads.push(count);
  return count;
}

/** Counts targets that have no result. */
export function skip({ skipped }: DownloadCount, reason: SkipReason, targets = 1): void {
  skipped[reason] = (skipped[reason] ?? 0) + targets;
}

/** A URL from which nothing was verified is not known to work. `findings` may say more about it. */
export function unverifiedUrls(
  { downloads }: Coverage,
  findings: readonly HealthFinding[],
): readonly HealthFinding[] {
  const isExplained = (url: string): boolean =>
    findings.some(({ severity, why }) => severity !== "note" && why.includes(url));
  return downloads.flatMap(({ url, verified, skipped: { behind, changed, withheld } }) =>
    verified === 0 && (behind || changed || withheld) && !isExplained(url)
      ? conclusion("not-probed", `no download from ${url} was verified`, "check it again")
      : [],
  );
}
