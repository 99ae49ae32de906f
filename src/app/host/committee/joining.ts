import { joinerOf, type Network } from "../../../core/committee/index.ts";
import { encodeReady } from "../../../core/mirror/index.ts";
import type { LoadedKey } from "../../../io/files/index.ts";
import { every, type Service } from "../../shared/async/index.ts";
import { askFields } from "../../shared/http/index.ts";
import type { Role } from "../loop/index.ts";
import type { Heads } from "../sync/index.ts";
import type { Log } from "../telemetry/index.ts";

/** Interval at which a joining host checks whether it has everything that a writer needs, milliseconds. */
const lookEveryMs = 1000;

interface JoiningParts {
  readonly network: Network;
  readonly nodeKey: LoadedKey;
  readonly role: Role;
  readonly heads: Heads;
  /** Whether all content of the heights that this host keeps is here. */
  readonly content: { readonly isWhole: boolean };
  readonly log: Log;
}

/** Reports that a joining host is ready, once it has everything that a writer needs. The writers order the report. */
export class Joining implements Service {
  readonly #parts: JoiningParts;

  constructor(parts: JoiningParts) {
    this.#parts = parts;
  }

  start(signal: AbortSignal): void {
    void every(lookEveryMs, signal, () => this.#look(signal));
  }

  /** Whether the administrators decided that this host joins, and its report is not ordered yet. */
  get #isAwaited(): boolean {
    const { role, nodeKey } = this.#parts;
    const { planned, ready } = role.state.membership;
    const key = nodeKey.publicKey;
    return !ready.has(key) && planned.some(({ change }) => joinerOf(change)?.nodeKey === key);
  }

  /** Whether this host has a certified checkpoint, and all content of the heights that it keeps. */
  get #hasAll(): boolean {
    const { heads, content } = this.#parts;
    return heads.newest !== undefined && content.isWhole;
  }

  async #look(signal: AbortSignal): Promise<void> {
    if (!this.#isAwaited || !this.#hasAll) return;
    const { network, nodeKey, log } = this.#parts;
    const body = encodeReady(network, nodeKey.signer);
    const headers = { "content-type": "application/octet-stream" };
    // Told to all writers, since some may lie or be away. One honest writer is enough to have it ordered.
    const told = network.writers.map(({ http }) =>
      askFields(`${http}/.smalti/v1/ready`, {
        method: "POST",
        headers,
        body,
        timeoutMs: 5000,
        signal,
      }),
    );
    const done = await Promise.allSettled(told);
    if (done.some(({ status }) => status === "fulfilled"))
      log.info({}, "this host has everything that a writer needs, and reported it to the writers");
  }
}
