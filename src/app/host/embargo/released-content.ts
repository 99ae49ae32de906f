import type { Digest, Steps } from "../../../core/base/index.ts";
import type { ChangeList, UpdateRecord } from "../../../core/mirror/index.ts";
import { runInSlices } from "../../shared/async/index.ts";
import type { ChangeLists, TakedownFilter } from "../content/index.ts";

/** What {@link ReleasedContent} reads. */
export interface ReleasedContentDeps {
  readonly lists: Pick<ChangeLists, "decodeFor">;
  readonly takedowns: Pick<TakedownFilter, "isWithheld">;
}

/**
 * Decides whether the release of an embargo needs a blob that is withheld at some paths. The encrypted stream has no
 * paths, so they come from the change lists, which precede the files in it.
 */
export class ReleasedContent {
  readonly #deps: ReleasedContentDeps;
  readonly #records: readonly UpdateRecord[];
  /** The files at paths where they are not withheld. Bound: `changesMax` per update. */
  #files: Promise<ReadonlySet<Digest>> | undefined;

  constructor(deps: ReleasedContentDeps, records: readonly UpdateRecord[]) {
    this.#deps = deps;
    this.#records = records;
  }

  isList(digest: Digest): boolean {
    return this.#records.some(({ changes }) => changes.digest === digest);
  }

  /** The change lists must be stored already. */
  async needs(digest: Digest): Promise<boolean> {
    if (this.isList(digest)) return true;
    this.#files ??= this.#readFiles();
    return (await this.#files).has(digest);
  }

  async #readFiles(): Promise<ReadonlySet<Digest>> {
    const files = new Set<Digest>();
    for (const record of this.#records) {
      const list = await this.#deps.lists.decodeFor(record);
      if (list !== undefined) await runInSlices(this.#addFiles(list, files));
    }
    return files;
  }

  *#addFiles({ tree, changes }: ChangeList, files: Set<Digest>): Steps<void> {
    for (const { path, leaf } of changes) {
      yield 1;
      if (leaf?.kind !== "file") continue;
      const { digest } = leaf;
      if (!this.#deps.takedowns.isWithheld({ tree, path, digest })) files.add(digest);
    }
  }
}
