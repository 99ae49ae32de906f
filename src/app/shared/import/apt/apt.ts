import { addressBelow, Web } from "../http/web.ts";
import type { Reach } from "../reach.ts";
import { type Claim, type Mismatch, type Progress, type Source, SourceError } from "../source.ts";
import { Staging } from "../staging.ts";
import { forgetLast, keepEarlier } from "./apt-by-hash.ts";
import type { AptOptions } from "./apt-options.ts";
import { checkChoice, type Release } from "./apt-release.ts";
import { Suite } from "./apt-suite.ts";

/** A Debian archive: the indices of its suites, and the packages that they name. */
export class AptSource implements Source {
  readonly #guard: Reach;
  readonly #url: string;
  readonly #options: AptOptions;

  constructor(guard: Reach, options: AptOptions) {
    this.#guard = guard;
    this.#url = guard.url;
    this.#options = options;
  }

  async bring(work: string, progress: Progress): Promise<string> {
    if (this.#options.suites.length === 0)
      throw new SourceError(
        "name at least one suite: --suite stable, or --suite ./ of a flat archive",
      );
    const web = new Web(this.#guard, progress);
    try {
      const staging = await Staging.open(work);
      const archive = { ...this.#options, web, url: this.#url, staging, work, progress };
      const suites = new Map<Suite, Release | undefined>();
      for (const name of this.#options.suites) {
        const suite = new Suite(archive, name);
        suites.set(suite, await suite.release());
      }
      this.#checkSelection(suites, progress);
      const byHash = new Set<string>();
      for (const [suite, release] of suites)
        for (const path of await suite.bring(release)) byHash.add(path);
      await keepEarlier(work, byHash, staging);
      return await staging.finish();
    } finally {
      await web.close();
    }
  }

  /** Checks the selected components and architectures against the suites, before anything large is fetched. */
  #checkSelection(suites: ReadonlyMap<Suite, Release | undefined>, progress: Progress): void {
    const releases = new Map<string, Release>();
    for (const [{ name, isFlat }, release] of suites)
      if (!isFlat && release !== undefined) releases.set(name, release);
    checkChoice(releases, this.#options, progress);
  }

  /** Called if the result of the last {@link fetch} was not published. */
  unpublished(work: string): Promise<void> {
    return forgetLast(work);
  }

  async witness(claims: readonly Claim[]): Promise<readonly Mismatch[]> {
    const web = new Web(this.#guard);
    try {
      return await web.witness(claims, (path) => addressBelow(this.#url, path));
    } finally {
      await web.close();
    }
  }
}
