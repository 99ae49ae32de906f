// A lock file names the registry of each package. It may be this one under another name, or a proxy that has more.

import type { ImportProgress } from "../source.ts";
import { SourceError } from "../source-error.ts";

/** Decides which of the packages that a registry lacks are none of its business. */
export class OtherOrigins {
  readonly #url: string;
  readonly #progress: ImportProgress;
  /** Host → how many of its packages this registry has, and lacks. Bound: one lock file. */
  readonly #counts = new Map<string, { served: number; missing: number }>();

  constructor(url: string, progress: ImportProgress) {
    this.#url = url;
    this.#progress = progress;
  }

  /** Counts a package. Returns whether it is missing here and comes from another host, and reports that. */
  leavesOut(
    name: string,
    requests: readonly { readonly host?: string | undefined }[],
    { isServed }: { readonly isServed: boolean },
  ): boolean {
    // npm writes its default registry to mean any registry.
    const own = ["registry.npmjs.org", new URL(this.#url).host, undefined];
    if (requests.some(({ host }) => own.includes(host))) return false;
    const host = requests[0]?.host ?? "";
    this.#counts.getOrInsert(host, { served: 0, missing: 0 })[isServed ? "served" : "missing"]++;
    if (isServed) return false;
    this.#progress.onNote?.(`left out, since the lock file has it from ${host}: ${name}`);
    this.#progress.onMissing?.(`${name}/index.json`, `${this.#url} has no package ${name}`, [
      "deleted",
    ]);
    return true;
  }

  /** Throws {@link SourceError} if all of `total` packages are left out, or most of a host's although others are here. */
  refuseOutage(total: number): void {
    const { maxDelete = 1 } = this.#progress;
    if (this.#counts.values().reduce((sum, { missing }) => sum + missing, 0) === total)
      throw new SourceError(
        `${this.#url} has none of the packages of the lock file; check that URL`,
      );
    for (const [host, { served, missing }] of this.#counts)
      if (served > 0 && missing > Math.max(1, maxDelete * (served + missing)))
        throw new SourceError(
          `${this.#url} lacks ${missing} of the ${served + missing} packages that the lock file has from ${host}, and may be failing; if that is no outage, add --max-delete 100%`,
        );
  }
}
