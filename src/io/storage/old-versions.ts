import { messageOf } from "../../core/base/index.ts";
import type { BucketVersions, StateStore } from "../ports/index.ts";
import { isBlobObjectName, isPackName } from "./blob-location.ts";
import type { ColdIndex } from "./cold-index.ts";

/** Key space of the objects whose old versions are still in the bucket. */
const space = { start: "bucket-versions/", end: "bucket-versions0" };
const pageEntries = 100;
const unknownText =
  "the bucket has old versions below packs/ that this host did not record, and they may hold content that was taken down; delete them, for example with a lifecycle rule for noncurrent versions";
const refusalText = (error: unknown): string =>
  `the bucket is versioned, and the host cannot erase old versions of removed files, also of those that were taken down: ${messageOf(error)}; allow it to list and delete versions`;

/**
 * Erases the versions that a bucket keeps of the objects that this host deleted. It does so after every
 * deletion, since a pack that was compacted today may hold what is taken down next year. It never touches the versions
 * of other objects: an operator may need them to undo a mistake.
 */
export class OldVersions {
  readonly #state: StateStore;
  readonly #versions: BucketVersions | undefined;
  readonly #index: ColdIndex;
  /** The next sweep begins after this key, so that one locked object blocks no other. */
  #cursor = space.start;
  #erasures = 0;
  /** Why versions remain, as the last survey found. */
  problem: string | undefined;

  constructor(state: StateStore, versions: BucketVersions | undefined, index: ColdIndex) {
    this.#index = index;
    this.#state = state;
    this.#versions = versions;
  }

  /** Records that an object was deleted. Throws BucketError. */
  async add(name: string): Promise<void> {
    if ((await this.#versions?.areKept()) === true)
      this.#state.write([[`${space.start}${name}`, new Uint8Array(0)]]);
  }

  /** For a large file that is stored again: all its versions have the same content. */
  forget(name: string): void {
    const key = `${space.start}${name}`;
    if (this.#state.get(key) !== undefined) this.#state.write([[key, undefined]]);
  }

  /** Erases versions until the bucket refuses one. Returns why it did. */
  async sweep(): Promise<string | undefined> {
    try {
      for (let keys = this.#nextKeys(); keys.length > 0; keys = this.#nextKeys())
        for (const key of keys) {
          this.#cursor = key;
          await this.#versions?.removeOld(key.slice(space.start.length));
          this.#state.write([[key, undefined]]);
          this.#erasures++;
        }
      return undefined;
    } catch (error) {
      return refusalText(error);
    }
  }

  /**
   * Looks for versions that an earlier release or a lost index has left, below `start`. Those of large files that were
   * taken down join the next sweep. Returns whether that has work. Throws BucketError if the bucket is unreachable.
   */
  async survey(start: string, isErased: (name: string) => boolean): Promise<boolean> {
    const versions = (await this.#versions?.areKept()) === true ? this.#versions : undefined;
    let unknownPacks = 0;
    const erasures = this.#erasures;
    try {
      for await (const { name, bytes } of versions?.listOld(start) ?? []) {
        if (this.#isKnown(name, bytes)) continue;
        unknownPacks += Number(isPackName(name) && isBlobObjectName(name));
        if (isErased(name)) await this.add(name);
      }
      // A version may have been listed just before its erasure.
      if (unknownPacks === 0) this.problem = undefined;
      else if (erasures === this.#erasures) this.problem = unknownText;
    } catch (error) {
      this.problem = refusalText(error);
    }
    return this.#nextKeys().length > 0;
  }

  /** A repeated upload leaves a version with the same content, which goes with the object. */
  #isKnown(name: string, bytes: number): boolean {
    const isQueued = this.#state.get(`${space.start}${name}`) !== undefined;
    return isQueued || this.#index.sizeOf(name) === bytes || this.#index.isDetached(name);
  }

  #nextKeys(): readonly string[] {
    const after = (key: string): readonly string[] =>
      [...this.#state.range({ start: `${key}\0`, end: space.end, limit: pageEntries })].map(
        ([found]) => found,
      );
    const keys = after(this.#cursor);
    return keys.length > 0 ? keys : after(space.start);
  }
}
