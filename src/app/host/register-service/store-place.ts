import { randomUUID } from "node:crypto";
import { readFile, stat } from "node:fs/promises";
import { join } from "node:path";
import type { Digest } from "../../../core/base/index.ts";
import { equalBytes } from "../../../core/base/index.ts";
import { removeIfPresent, replaceFile, unlessAbsent } from "../../../io/files/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";

const idKey = "m/id";
const firstId = new Uint8Array(0);
const idOf = (store: StateStore): Uint8Array => store.get(idKey) ?? firstId;

const exists = async (path: string): Promise<boolean> =>
  (await unlessAbsent(path, stat)) !== undefined;

/** Where a host keeps the registers of a group, and what it knows about that store from outside it. */
export class StorePlace {
  readonly directory: string;
  /** If the directory is removed or unmounted, this file shows that there was a store. */
  readonly #marker: string;
  /** The id of the current store. It is beside the keys, since any part of the data may return. */
  readonly #idFile: string;
  /** The last epoch in which a store served clients. It is beside the keys too. */
  readonly #servedFile: string;
  /** The store may be an old copy. The file is among the data that were lost, so it is hidden if those return. */
  readonly #doubt: string;
  /** The operator's consent to continue with what this store has. */
  readonly #consent: string;

  constructor(
    group: Digest,
    { dataDirectory, keysDirectory }: Readonly<Record<"dataDirectory" | "keysDirectory", string>>,
  ) {
    const name = group.slice(0, 16);
    this.directory = join(dataDirectory, "registers", name);
    this.#marker = join(dataDirectory, `registers-${name}`);
    this.#doubt = `${this.#marker}.doubted`;
    this.#idFile = join(keysDirectory, `registers-${name}`);
    this.#servedFile = `${this.#idFile}.epoch`;
    this.#consent = join(this.directory, "lost");
  }

  async isUsed(): Promise<boolean> {
    return (await this.hasMarker()) || exists(this.directory);
  }

  hasMarker(): Promise<boolean> {
    return exists(this.#marker);
  }

  mark(): Promise<void> {
    return replaceFile(this.#marker, "");
  }

  /** Records a new doubt about a store durably. Returns whether there is one, from this start or an earlier one. */
  async keepDoubt(store: StateStore, isNew: boolean): Promise<boolean> {
    const own = `store ${Buffer.from(idOf(store))}`;
    const text = await unlessAbsent(this.#doubt, (path) => readFile(path, "utf8"));
    // Earlier releases did not name the store.
    const isKnown = text === own || text === "";
    if (isNew && !isKnown) await replaceFile(this.#doubt, own);
    return isNew || isKnown;
  }

  async clearDoubt(): Promise<void> {
    await removeIfPresent(this.#doubt);
  }

  hasConsent(): Promise<boolean> {
    return exists(this.#consent);
  }

  /** Whether the host has had a store, even if all its data are absent. */
  hasId(): Promise<boolean> {
    return exists(this.#idFile);
  }

  /** Whether no other store has responded to clients after this one. */
  async isCurrent(store: StateStore): Promise<boolean> {
    const id = await unlessAbsent(this.#idFile, (path) => readFile(path));
    return equalBytes(id ?? firstId, idOf(store));
  }

  /** Returns `undefined` if no epoch is recorded, as with the keys of earlier releases. */
  async servedEpoch(): Promise<number | undefined> {
    const text = await unlessAbsent(this.#servedFile, (path) => readFile(path, "utf8"));
    return /^\d{1,12}\n$/.test(text ?? "") ? Number(text) : undefined;
  }

  async recordServing(epoch: number): Promise<void> {
    if (epoch > ((await this.servedEpoch()) ?? -1))
      await replaceFile(this.#servedFile, `${epoch}\n`);
  }

  /** Call it before the store responds to a client. Until then, the previous store may return. */
  async makeCurrent(store: StateStore): Promise<void> {
    await replaceFile(this.#idFile, idOf(store));
    await removeIfPresent(this.#consent);
  }
}

/** Tells a store that lacks acknowledged writes from the current one. */
export function renewId(store: StateStore): void {
  store.write([[idKey, Buffer.from(`${randomUUID()}\n`)]]);
}
