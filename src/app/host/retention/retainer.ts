import type { Digest } from "../../../core/base/index.ts";
import { type Holding, stateKeys } from "../../../core/mirror/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";
import type { Config } from "../config/index.ts";
import type { Before, Need } from "../content/index.ts";
import { heightAt } from "../gateway/index.ts";
import type { Archive } from "../store/index.ts";
import type { Holdings } from "./holdings.ts";
import { decodeKept, encodeKept, isKept, type Kept, keptFrom } from "./retention.ts";

/** Decides which past content a host keeps, and which it still has to fetch. */
export class Retainer {
  readonly #retain: Config["retain"];
  /** Trees whose content this host holds. Of all others it has only the directories. */
  readonly holdings: Holdings;
  readonly #state: StateStore;
  readonly #archive: Archive;
  readonly #newest: () => number;
  readonly #before: (trees: Digest | undefined) => Before;
  /** Bound: days and months of the settings, and one per name in the tree `snapshots`; replaced at each collection. */
  #kept: Kept;

  constructor(options: {
    readonly retain: Config["retain"];
    readonly holdings: Holdings;
    readonly state: StateStore;
    readonly archive: Archive;
    /** Returns the newest executed height. */
    readonly newest: () => number;
    readonly before: (trees: Digest | undefined) => Before;
  }) {
    this.#retain = options.retain;
    this.holdings = options.holdings;
    this.#state = options.state;
    this.#archive = options.archive;
    this.#newest = options.newest;
    this.#before = options.before;
    this.#kept = decodeKept(options.state.get(stateKeys.kept));
  }

  /** Trees whose content this host must hold. */
  get holding(): Holding {
    return this.holdings.wanted;
  }

  /** Whether this host promises the content of a height, as of the last garbage collection. */
  keeps(height: number): boolean {
    return isKept(this.#kept, height);
  }

  /** Height from which on all heights are kept, by the present settings and time. */
  get firstKept(): number {
    const newest = this.#newest();
    const at = (tsMs: number): number => heightAt(tsMs, newest, (height) => this.#timeOf(height));
    return keptFrom(this.#retain, { newest, nowMs: Date.now(), at });
  }

  #timeOf(height: number): number {
    return this.#archive.height(height)?.tsMs ?? 0;
  }

  /** Replaces the kept heights. The content of all others may go from now on. */
  keep(kept: Kept): void {
    this.#kept = kept;
    this.#state.write([[stateKeys.kept, encodeKept(kept)]]);
  }

  /**
   * Returns which files of a height must be fetched, compared with the first kept height from there on and with the
   * newest one. `yes` if both still have the file, `if-there` if only the kept one does, `no` if the kept one does not.
   */
  needAt(height: number): Need {
    let look: Need = () => "yes";
    let lookedAt: number | undefined;
    // This is called for every file. What all files share is computed once for each newest height.
    return (tree, path, digest) => {
      if (!this.holding.has(tree, path)) return "no";
      const newest = this.#newest();
      if (newest !== lookedAt) look = this.#needAt(height, newest);
      lookedAt = newest;
      return look(tree, path, digest);
    };
  }

  #needAt(height: number, newest: number): Need {
    const kept = Math.max(height, this.firstKept);
    // A height still has everything that it published itself.
    if (kept === newest && height === newest) return () => "yes";
    const hasAt = (when: number): ((...of: Parameters<Need>) => boolean) => {
      if (when === height) return () => true;
      const before = this.#before(this.#archive.height(when)?.trees);
      return (tree, path, digest) => before(tree, path) === digest;
    };
    const [isKept, isNewest] = [hasAt(kept), hasAt(newest)];
    return (...of) => (isKept(...of) ? (isNewest(...of) ? "yes" : "if-there") : "no");
  }
}
