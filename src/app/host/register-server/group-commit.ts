import type { RegisterWrites } from "../../../core/register/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";

/**
 * Group commit: the gate for writing registers, which knows what is durable. Writes that arrive during a sync share the
 * next one. Once a sync has failed, all later ones fail too.
 */
export class GroupCommit {
  readonly #store: Pick<StateStore, "write" | "flushed">;
  #running: Promise<void> = Promise.resolve();
  #next: Promise<void> | undefined;
  /** Name → the sync that makes its last write durable. Bound: at most one per running request. */
  readonly #unsynced = new Map<string, Promise<void>>();
  /** Writes of a transfer: all, and those that are durable. */
  readonly #transferred = { written: 0, synced: 0 };

  constructor(store: Pick<StateStore, "write" | "flushed">) {
    this.#store = store;
  }

  /** Resolves when everything written so far is durable. */
  sync(): Promise<void> {
    this.#next ??= this.#running.then(async () => {
      this.#running = this.#next ?? Promise.resolve();
      this.#next = undefined;
      const { written } = this.#transferred;
      await this.#store.flushed();
      this.#transferred.synced = written;
    });
    return this.#next;
  }

  /** Writes to a name, and resolves once that is durable. Until then, {@link settled} waits for that name. */
  async writeTo(name: string, writes: RegisterWrites): Promise<void> {
    this.#store.write(writes);
    const synced = this.sync();
    this.#unsynced.set(name, synced);
    await synced;
    if (this.#unsynced.get(name) === synced) this.#unsynced.delete(name);
  }

  /** Writes what a transfer has fetched. It is synced when a response depends on it. */
  writeTransferred(writes: RegisterWrites): void {
    this.#store.write(writes);
    this.#transferred.written++;
  }

  /** Resolves when everything that can be read under a name is durable. */
  async settled(name: string): Promise<void> {
    const { written, synced } = this.#transferred;
    await (synced < written ? this.sync() : this.#unsynced.get(name));
  }
}
