import { ArchiveClient, urlBelow } from "../http/archive-client.ts";
import { formatNames } from "../left-out.ts";
import type { PublishedFiles } from "../published-files.ts";
import type { Claim, ImportProgress, Mismatch, Source } from "../source.ts";
import { SourceError } from "../source-error.ts";
import type { SourceSsrfGuard } from "../ssrf-guard.ts";
import { Staging } from "../staging.ts";
import { forgetLastImport, keepEarlierIndices } from "./apt-by-hash.ts";
import type { AptOptions } from "./apt-options.ts";
import { checkSelection, type Release } from "./apt-release.ts";
import { AptSelection } from "./apt-selection.ts";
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
      const { packages = [] } = this.#options;
      const selection = packages.length > 0 ? new AptSelection(packages) : undefined;
      const archive = { ...this.#options, web, url: this.#url, staging, work, progress, selection };
      const suites = new Map<Suite, Release | undefined>();
      for (const name of this.#options.suites) {
        const suite = new Suite(archive, name);
        suites.set(suite, await suite.fetchRelease());
      }
      this.#checkSelection(suites, progress);
      const byHash = new Set<string>();
      for (const [suite, release] of suites) {
        for (const path of await suite.fetchIndices(release)) byHash.add(path);
        if (selection === undefined) await suite.fetchPackages();
      }
      if (selection !== undefined) await fetchSelected(selection, suites.keys(), progress);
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

async function fetchSelected(
  selection: AptSelection,
  suites: Iterable<Suite>,
  { onNote }: ImportProgress,
): Promise<void> {
  const { paths, missing } = selection.resolve();
  if (missing.length > 0)
    onNote?.(
      `these suites lack the dependencies ${formatNames(missing)}; users need another source for them`,
    );
  onNote?.("the signed indices stay as they are, and so also list packages that are not imported");
  for (const suite of suites) await suite.fetchPackages(paths);
}
