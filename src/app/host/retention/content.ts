import type { Digest } from "../../../core/base/index.ts";
import { lookup, MissingNodeError, stateKeys } from "../../../core/mirror/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import type { Config } from "../config/index.ts";
import {
  type Before,
  Completion,
  type ContentFetcher,
  type Errands,
  LostBlobs,
} from "../content/index.ts";
import type { Archive, HostStore } from "../store/index.ts";
import type { Log, Metrics } from "../telemetry/index.ts";
import { Holdings } from "./holdings.ts";
import { bringKept } from "./kept-content.ts";
import { bringTrees } from "./past-content.ts";
import { Retainer } from "./retainer.ts";

/** Finds the file at a path in the trees under `trees`. The result is a hint: an unreadable node counts as no file. */
function fileBefore({ directories }: Pick<Archive, "directories">, trees?: Digest): Before {
  return (tree, path) => {
    try {
      const entry = lookup(directories, trees, [tree, ...path.split("/")]);
      return entry?.kind === "file" ? entry.digest : undefined;
    } catch (error) {
      if (error instanceof MissingNodeError) return undefined;
      throw error;
    }
  };
}

interface ContentParts {
  readonly settings: Pick<Config, "retain" | "mirror" | "durability">;
  readonly store: Pick<HostStore, "state" | "past"> & { readonly blobs: BlobStore };
  readonly archive: Archive;
  readonly fetcher: ContentFetcher;
  readonly errands: Errands;
  readonly log: Log;
  readonly metrics: Metrics;
  /** Decrypts the content of a released embargo. */
  readonly decryptedContent: (update: Digest) => Promise<void>;
  /** The newest executed height. */
  readonly newest: () => number;
  /** Called when all content up to a height is here. `changes` is the change list that led to it, if there is one. */
  readonly onComplete: (height: number, changes: Digest | undefined) => void;
}

/** The content that a host keeps: fetches what is missing, and knows up to which height it is complete. */
export class Content {
  readonly retainer: Retainer;
  readonly #of: ContentParts;
  readonly #completion: Completion;
  readonly #lost: LostBlobs;

  constructor(of: ContentParts) {
    this.#of = of;
    const { settings, store, archive, fetcher, errands, newest } = of;
    const { state } = store;
    const isNew = state.get(stateKeys.complete) === undefined;
    const hasRoom = settings.durability.room > 0;
    const before = (trees: Digest | undefined): Before => this.before(trees);
    this.retainer = new Retainer({
      retain: settings.retain,
      holdings: new Holdings(settings.mirror.trees, state, { isNew, hasRoom }),
      ...{ state, archive, newest, before },
    });
    this.#completion = new Completion({
      ...{ state, archive, fetcher, newest, before },
      unsealed: of.decryptedContent,
      retainer: this.retainer,
      untilDone: (what, work) => errands.run(what, work),
      wholeTrees: (height) => bringTrees({ ...this.#by, holding: this.retainer.holding }, height),
      onComplete: of.onComplete,
    });
    this.#lost = new LostBlobs((blob, isWanted) =>
      errands.run("fetch a lost blob", () => fetcher.one(blob.digest, blob.size, isWanted)),
    );
  }

  get #by(): Pick<ContentParts, "archive" | "fetcher"> & { readonly blobs: BlobStore } {
    const { archive, fetcher, store } = this.#of;
    return { archive, fetcher, blobs: store.blobs };
  }

  /** Newest height up to which all content is stored here. */
  get height(): number {
    return this.#completion.height;
  }

  /**
   * Whether all content of the kept heights is stored here. A host that began with a snapshot must also have fetched the
   * past that it keeps, as far as others have it.
   */
  get isWhole(): boolean {
    const { store, newest } = this.#of;
    const isBegun = store.state.get(stateKeys.begun) === undefined && !store.past.isComing;
    return isBegun && this.height >= newest();
  }

  /** Fetches the content of new heights. */
  advance(): void {
    this.#completion.advance();
  }

  /** Returns a function that finds the file at a path in the trees under `trees`. */
  before(trees: Digest | undefined): Before {
    return fileBefore(this.#of.archive, trees);
  }

  /** Fetches a missing or damaged blob from other hosts. */
  wantBlob(blob: { readonly digest: Digest; readonly size: number }): void {
    if (this.#of.store.blobs.has(blob.digest) || !this.#lost.want(blob)) return;
    this.#of.log.warn({ digest: blob.digest }, "a blob is missing or damaged; fetching it again");
    this.#of.metrics.dropped.inc({ code: "BLOB_LOST" });
  }

  /**
   * Fetches all missing content of the kept heights, as far as other hosts have it. Returns how many files of the newest
   * complete height no host had.
   */
  bringKept(): Promise<number> {
    return bringKept({ ...this.#by, retainer: this.retainer }, this.height);
  }
}
