import { bigEndian, readBigEndian } from "../../core/base/index.ts";
import type { StateStore } from "../ports/index.ts";

const space = { start: "bucket-unread/", end: "bucket-unread0" };

/**
 * The packs in the bucket that a rebuild could not read without a gap. The index may lack blobs of these, and the
 * bucket may return them intact later. So none is deleted before it has been read whole.
 */
export class UnreadPacks {
  readonly #state: StateStore;

  constructor(state: StateStore) {
    this.#state = state;
  }

  has(name: string): boolean {
    return this.#state.get(`${space.start}${name}`) !== undefined;
  }

  /** `undefined` removes the entry. */
  set(name: string, bytes: number | undefined): void {
    this.#state.write([
      [`${space.start}${name}`, bytes === undefined ? undefined : bigEndian(bytes, 6)],
    ]);
  }

  all(): readonly { readonly name: string; readonly bytes: number }[] {
    return [...this.#state.range(space)].map(([key, value]) => ({
      name: key.slice(space.start.length),
      bytes: readBigEndian(value),
    }));
  }
}
