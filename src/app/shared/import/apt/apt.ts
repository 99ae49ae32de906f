import { ArchiveClient, urlBelow } from "../http/archive-client.ts";
import type { PublishedFiles } from "../published-files.ts";
import type { Claim, ImportProgress, Mismatch, Source } from "../source.ts";
import { SourceError } from "../source-error.ts";
import type { SourceSsrfGuard } from "../ssrf-guard.ts";
import { Staging } from "../staging.ts";
import { forgetLastImport, keepEarlierIndices } from "./apt-by-hash.ts";
import type { AptOptions } from "./apt-options.ts";
import { checkSelection, type Release } from "./apt-release.ts";
import { Suite } from "./apt-suite.ts";

/** A Debian archive: the indices of its suites, and the packages that they name. */
export class AptSource implements Source {
  readonly #guard: SourceSsrfGuard;
  readonly #url: string;
  readonly #options: AptOptions;

  constructor(guard: SourceSsrfGuard, options: AptOptions) {
    this.#guard = guard;
    this.#url = guard.url;
    this.#options = options;
  }

  async fetch(work: string, progress: ImportProgress, published?: PublishedFiles): Promise<string> {
    if (this.#options.suites.length === 0)
      throw new SourceError(
        "name at least one suite: --suite stable, or --suite ./ of a flat archive",
      );
    const web = new ArchiveClient(this.#guard, progress);
    try {
      const staging = await Staging.open(work, published);
      const archive = { ...this.#options, web, url: this.#url, staging, work, progress };
      const suites = new Map<Suite, Release | undefined>();
      for (const name of this.#options.suites) {
        const suite = new Suite(archive, name);
        suites.set(suite, await suite.fetchRelease());
      }
      this.#checkSelection(suites, progress);
      const byHash = new Set<string>();
      for (const [suite, release] of suites)
        for (const path of await suite.fetch(release)) byHash.add(path);
      await keepEarlierIndices(work, byHash, staging);
      return await staging.finish();
    } finally {
      await web.close();
    }
  }

  /** Checks the selected components and architectures against the suites, before anything large is fetched. */
  #checkSelection(suites: ReadonlyMap<Suite, Release | undefined>, progress: ImportProgress): void {
    const releases = new Map<string, Release>();
    for (const [{ name, isFlat }, release] of suites)
      if (!isFlat && release !== undefined) releases.set(name, release);
    checkSelection(releases, this.#options, progress);
  }

  /** Called if the result of the last {@link fetch} was not published. */
  onNotPublished(work: string): Promise<void> {
    return forgetLastImport(work);
  }

  async witness(claims: readonly Claim[]): Promise<readonly Mismatch[]> {
    const web = new ArchiveClient(this.#guard);
    try {
      return await web.witness(claims, (path) => urlBelow(this.#url, path));
    } finally {
      await web.close();
    }
  }
}
