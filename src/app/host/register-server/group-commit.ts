import type { StateStore } from "../../../io/ports/index.ts";

/**
 * Group commit: makes writes to a store durable. Writes that arrive during a sync share the next one. Once a sync has
 * failed, all later ones fail too.
 */
export class GroupCommit {
  readonly #store: Pick<StateStore, "flushed">;
  #running: Promise<void> = Promise.resolve();
  #next: Promise<void> | undefined;
  /** Name → the sync that makes its last write durable. Bound: at most one per running request. */
  readonly #unsynced = new Map<string, Promise<void>>();

  constructor(store: Pick<StateStore, "flushed">) {
    this.#store = store;
  }

  /** Resolves when everything written so far is durable. */
  sync(): Promise<void> {
    this.#next ??= this.#running.then(() => {
      this.#running = this.#next ?? Promise.resolve();
      this.#next = undefined;
      return this.#store.flushed();
    });
    return this.#next;
  }

  /** Syncs after a write to a name. Until then, {@link settled} waits for that name. */
  async syncFor(name: string): Promise<void> {
    const synced = this.sync();
    this.#unsynced.set(name, synced);
    await synced;
    if (this.#unsynced.get(name) === synced) this.#unsynced.delete(name);
  }

  /** Resolves when everything that can be read under a name is durable. */
  async settled(name: string): Promise<void> {
    await this.#unsynced.get(name);
  }
}
