import { randomUUID } from "node:crypto";
import { readFile, stat } from "node:fs/promises";
import { join } from "node:path";
import type { Digest } from "../../../core/base/index.ts";
import { removeIfPresent, replaceFile, unlessAbsent } from "../../../io/files/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";

const idKey = "m/id";

const exists = async (path: string): Promise<boolean> =>
  (await unlessAbsent(path, stat)) !== undefined;

/** Where a host keeps the registers of a group, and what it knows about that store from outside it. */
export class StorePlace {
  readonly directory: string;
  /** If the directory is removed or unmounted, this file shows that there was a store. */
  readonly #marker: string;
  /** After a loss, the id of the new store. It is beside the keys, since any part of the data may return. */
  readonly #idFile: string;
  /** The operator's consent to begin without the registers. */
  readonly #consent: string;

  constructor(
    group: Digest,
    { dataDirectory, keysDirectory }: Readonly<Record<"dataDirectory" | "keysDirectory", string>>,
  ) {
    const name = group.slice(0, 16);
    this.directory = join(dataDirectory, "registers", name);
    this.#marker = join(dataDirectory, `registers-${name}`);
    this.#idFile = join(keysDirectory, `registers-${name}`);
    this.#consent = join(this.directory, "lost");
  }

  exists(): Promise<boolean> {
    return exists(this.directory);
  }

  hasMarker(): Promise<boolean> {
    return exists(this.#marker);
  }

  mark(): Promise<void> {
    return replaceFile(this.#marker, "");
  }

  hasConsent(): Promise<boolean> {
    return exists(this.#consent);
  }

  /** Whether the store lacks acknowledged writes: it is new but not the first, or another has taken its place. */
  async isLost(
    store: StateStore,
    { isKnown, isIntact }: { readonly isKnown: boolean; readonly isIntact: boolean },
  ): Promise<boolean> {
    if (!isKnown && (!isIntact || (await this.hasMarker()))) return true;
    const id = await unlessAbsent(this.#idFile, (path) => readFile(path));
    return id !== undefined && !id.equals(store.get(idKey) ?? Buffer.of());
  }

  /** Supersedes every store. Returns how to make one current, once that knows that it must fetch. */
  async supersede(): Promise<(store: StateStore) => Promise<void>> {
    const id = Buffer.from(`${randomUUID()}\n`);
    await replaceFile(this.#idFile, id);
    return async (store) => {
      store.write([[idKey, id]]);
      await store.flushed();
      await removeIfPresent(this.#consent);
    };
  }
}
