import { limits } from "../../../core/base/index.ts";
import { encode, fields, list, read, type Shape, text } from "../../../core/codec/index.ts";
import { Holding, stateKeys } from "../../../core/mirror/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";

interface Stored {
  /** Patterns whose content was complete here. None stands for all trees. */
  readonly whole: readonly string[];
  readonly takenOn: readonly string[];
}

const storedShape: Shape<Stored> = (value, what) => {
  const [whole, takenOn] = fields(2)(value, what);
  const most = limits.mirroredTreesMax + limits.treesTakenOnMax;
  const patterns = list(text(limits.grantBytesMax), most);
  return {
    whole: patterns(whole, `${what}.whole`),
    takenOn: patterns(takenOn, `${what}.takenOn`),
  };
};

/**
 * Tracks which trees a mirror holds: those in its settings, and those that it took on because too few others hold them.
 * A new tree is served once its content is complete here.
 */
export class Holdings {
  readonly #configured: readonly string[];
  readonly #state: StateStore;
  #takenOn: readonly string[];
  #wanted: Holding;
  #whole: Holding;

  /** `isNew`: this host knows of no publication yet. `hasRoom`: it may take on trees that others lack. */
  constructor(
    configured: readonly string[],
    state: StateStore,
    { isNew, hasRoom }: { readonly isNew: boolean; readonly hasRoom: boolean },
  ) {
    this.#configured = configured;
    this.#state = state;
    const stored = state.get(stateKeys.holding);
    const before = stored === undefined ? undefined : read(stored, storedShape, "holding");
    const { whole = configured, takenOn = [] } = before?.ok ? before.value : {};
    // A mirror of all trees has these anyway.
    this.#takenOn = configured.length === 0 || !hasRoom ? [] : takenOn;
    this.#wanted = this.#wantedNow();
    this.#whole = new Holding(whole);
    const isSame = String(this.#wanted.patterns) === String(this.#whole.patterns);
    // Garbage collection may remove what is no longer wanted, so that stops counting as complete.
    if (isNew || (this.isWhole && !isSame)) this.arrived();
  }

  #wantedNow(): Holding {
    return new Holding([...this.#configured, ...this.#takenOn]);
  }

  /** Trees that this host must hold. */
  get wanted(): Holding {
    return this.#wanted;
  }

  /** Trees that it serves, because it has had all their content. */
  get served(): Holding {
    return this.isWhole ? this.#wanted : this.#whole;
  }

  get takenOn(): readonly string[] {
    return this.#takenOn;
  }

  /** Whether all wanted trees have been complete here. False while the content of a new one is being fetched. */
  get isWhole(): boolean {
    if (this.#whole.isAll) return true;
    const had = new Set(this.#whole.patterns);
    return !this.#wanted.isAll && this.#wanted.patterns.every((pattern) => had.has(pattern));
  }

  /** Adds trees to those taken on, as far as there are places. */
  takeOn(trees: readonly string[]): void {
    const all = [...new Set([...this.#takenOn, ...trees])];
    this.#takenOn = all.slice(0, limits.treesTakenOnMax);
    this.#wanted = this.#wantedNow();
    this.#keep();
  }

  /** Records that the content of all wanted trees is here. */
  arrived(): void {
    this.#whole = this.#wanted;
    this.#keep();
  }

  #keep(): void {
    const { patterns: whole } = this.#whole;
    this.#state.write([[stateKeys.holding, encode([[...whole], [...this.#takenOn]])]]);
  }
}
