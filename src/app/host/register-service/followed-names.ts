import { setTimeout as sleep } from "node:timers/promises";
import type { RegisterRecord } from "../../../core/register/index.ts";

/** How long the height of a name is cached, milliseconds. */
const cacheMs = 1000;

/**
 * Resolves names in URLs to the heights that their registers hold. The last known height is used while no quorum
 * responds, or while this host does not serve the new height yet.
 */
export class FollowedNames {
  /** Bound: one entry for each name in `[http] names`, because the caller refuses all others. */
  readonly #cache = new Map<string, { atMs: number; height: Promise<number | undefined> }>();
  readonly #read: (name: string) => Promise<RegisterRecord | undefined>;

  constructor(read: (name: string) => Promise<RegisterRecord | undefined>) {
    this.#read = read;
  }

  heightOf(name: string, servedHeight: number): Promise<number | undefined> {
    const cached = this.#cache.get(name);
    if (cached !== undefined && performance.now() < cached.atMs + cacheMs) return cached.height;
    const height = this.#refresh(name, servedHeight, cached?.height);
    this.#cache.set(name, { atMs: performance.now(), height });
    return height;
  }

  async #refresh(
    name: string,
    servedHeight: number,
    previous: Promise<number | undefined> | undefined,
  ): Promise<number | undefined> {
    const last = await previous;
    const reading = this.#read(name).catch(() => undefined);
    const timeout = sleep(cacheMs, undefined, { ref: false });
    const record = await (last === undefined ? reading : Promise.race([reading, timeout]));
    const text = Buffer.from(record?.value ?? [])
      .toString()
      .trim();
    const height = /^\d{1,15}$/.test(text) ? Number(text) : undefined;
    return height === undefined || (height > servedHeight && last !== undefined) ? last : height;
  }
}
