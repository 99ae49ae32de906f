import { hasRule } from "../../base/index.ts";
import type { KeyView } from "./key-sessions.ts";
import { isRegistryComplete } from "./share-keys.ts";

/** How long a dealer waits for the last announcements of share keys, milliseconds. */
const graceMs = 1500;

/** Delays a dealer briefly while some writers have not announced share keys: each late announcement voids its dealings. */
export class RegistryWait {
  #since: { readonly epoch: number; readonly atMs: number } | undefined;

  /** `nowMs` comes from any monotonic clock. With infinity, the dealer never waits. */
  isWaiting({ state, configuration }: Omit<KeyView, "get">, nowMs: number): boolean {
    const { shareKeys } = state;
    if (!hasRule("shareKeys", state) || isRegistryComplete({ shareKeys, configuration }))
      return false;
    const { epoch } = configuration;
    if (this.#since?.epoch !== epoch) this.#since = { epoch, atMs: nowMs };
    return nowMs < this.#since.atMs + graceMs;
  }
}
