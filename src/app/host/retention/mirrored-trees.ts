import { limits } from "../../../core/base/index.ts";
import { encode, fields, list, read, type Shape, text } from "../../../core/codec/index.ts";
import { MirroredSet, stateKeys } from "../../../core/mirror/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";

interface StoredTrees {
  /** Patterns whose content has been complete on this host. An empty list means all trees. */
  readonly complete: readonly string[];
  readonly adopted: readonly string[];
}

const storedShape: Shape<StoredTrees> = (value, what) => {
  const [complete, adopted] = fields(2)(value, what);
  const patternsMax = limits.mirroredTreesMax + limits.adoptedTreesMax;
  const patterns = list(text(limits.grantBytesMax), patternsMax);
  return {
    complete: patterns(complete, `${what}.complete`),
    adopted: patterns(adopted, `${what}.adopted`),
  };
};

/**
 * Tracks which trees a host mirrors: those in its settings, and those that it adopted because they have too few copies.
 * A new tree is served once its content is complete locally.
 */
export class MirroredTrees {
  readonly #configured: readonly string[];
  readonly #state: StateStore;
  #adopted: readonly string[];
  #wanted: MirroredSet;
  #complete: MirroredSet;

  /**
   * `isNew`: this host knows of no publication yet. `hasAdoptionQuota`: it may adopt trees that have too few copies.
   */
  constructor(
    configured: readonly string[],
    state: StateStore,
    { isNew, hasAdoptionQuota }: { readonly isNew: boolean; readonly hasAdoptionQuota: boolean },
  ) {
    this.#configured = configured;
    this.#state = state;
    const stored = state.get(stateKeys.holding);
    const previous = stored === undefined ? undefined : read(stored, storedShape, "holding");
    const { complete = configured, adopted = [] } = previous?.ok ? previous.value : {};
    // A mirror of all trees has the adopted ones anyway.
    this.#adopted = configured.length === 0 || !hasAdoptionQuota ? [] : adopted;
    this.#wanted = this.#computeWanted();
    this.#complete = new MirroredSet(complete);
    const isSame = String(this.#wanted.patterns) === String(this.#complete.patterns);
    // Garbage collection may remove trees that are no longer wanted, so they stop counting as complete.
    if (isNew || (this.isComplete && !isSame)) this.markComplete();
  }

  #computeWanted(): MirroredSet {
    return new MirroredSet([...this.#configured, ...this.#adopted]);
  }

  /** Trees that this host must mirror. */
  get wanted(): MirroredSet {
    return this.#wanted;
  }

  /** Trees that this host serves, because their content has been complete. */
  get served(): MirroredSet {
    return this.isComplete ? this.#wanted : this.#complete;
  }

  get adopted(): readonly string[] {
    return this.#adopted;
  }

  /** Whether all wanted trees have been complete. False while the content of a new one is being fetched. */
  get isComplete(): boolean {
    if (this.#complete.isAll) return true;
    const completePatterns = new Set(this.#complete.patterns);
    return (
      !this.#wanted.isAll && this.#wanted.patterns.every((pattern) => completePatterns.has(pattern))
    );
  }

  /** Adopts more trees, up to `adoptedTreesMax` in total. */
  adopt(trees: readonly string[]): void {
    const all = [...new Set([...this.#adopted, ...trees])];
    this.#adopted = all.slice(0, limits.adoptedTreesMax);
    this.#wanted = this.#computeWanted();
    this.#save();
  }

  /** Records that the content of all wanted trees is stored. */
  markComplete(): void {
    this.#complete = this.#wanted;
    this.#save();
  }

  #save(): void {
    const { patterns: complete } = this.#complete;
    this.#state.write([[stateKeys.holding, encode([[...complete], [...this.#adopted]])]]);
  }
}
