import { setTimeout as sleep } from "node:timers/promises";
import type { RegisterRecord } from "../../../core/register/index.ts";

/** Time for which the height of a name is reused, milliseconds. */
const followedForMs = 1000;

/**
 * Finds the heights that registers name, for URLs. The last known height counts while no quorum answers, or while the
 * new height is not served here.
 */
export class FollowedNames {
  /**
   * One entry for each name in `[http] names`: the caller refuses all others. Bound: the names in `[http] names`; never
   * removed.
   */
  readonly #known = new Map<string, { atMs: number; height: Promise<number | undefined> }>();
  readonly #read: (name: string) => Promise<RegisterRecord | undefined>;

  constructor(read: (name: string) => Promise<RegisterRecord | undefined>) {
    this.#read = read;
  }

  heightOf(name: string, served: number): Promise<number | undefined> {
    const before = this.#known.get(name);
    if (before !== undefined && performance.now() < before.atMs + followedForMs)
      return before.height;
    const height = this.#newest(name, served, before?.height);
    this.#known.set(name, { atMs: performance.now(), height });
    return height;
  }

  async #newest(
    name: string,
    served: number,
    before: Promise<number | undefined> | undefined,
  ): Promise<number | undefined> {
    const last = await before;
    const found = this.#read(name).catch(() => undefined);
    const late = sleep(followedForMs, undefined, { ref: false });
    const record = await (last === undefined ? found : Promise.race([found, late]));
    const text = Buffer.from(record?.value ?? [])
      .toString()
      .trim();
    const height = /^\d{1,15}$/.test(text) ? Number(text) : undefined;
    return height === undefined || (height > served && last !== undefined) ? last : height;
  }
}
