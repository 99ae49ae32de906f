import { fail, type PublicKey, type Result } from "../../../core/base/index.ts";
import type { AppendRecord } from "../../../core/mirror/index.ts";
import type { Notifier, Wait } from "../../shared/async/index.ts";
import { linkedAbort } from "../../shared/http/index.ts";

/**
 * Submits a client's chained records in the order of their numbers. They arrive on separate connections, so one may
 * overtake its predecessor, and execution would then ignore it.
 */
export class AppendGate {
  readonly #notifier: Notifier;
  readonly #isOrdered: (client: PublicKey, sequence: number) => boolean;
  /** Records that this host submitted, and that are not executed yet. Bound: that of `Tickets`. */
  readonly #submitted = new Set<string>();
  /** Record → functions that wake its successors. Bound: the requests that the gateway lets wait. */
  readonly #successors = new Map<string, Set<() => void>>();

  /** `notifier` must notify when `isOrdered` may have changed. */
  constructor(notifier: Notifier, isOrdered: (client: PublicKey, sequence: number) => boolean) {
    this.#notifier = notifier;
    this.#isOrdered = isOrdered;
  }

  /**
   * Calls `submit` for a verified record, once it cannot overtake its predecessor. Error codes: those of `submit`;
   * OUT_OF_ORDER if the wait ends first, or if execution ignores a chained record.
   */
  async pass<T>(
    { client, sequence, isChained }: AppendRecord,
    wait: Wait,
    submit: () => Promise<Result<T>>,
  ): Promise<Result<T>> {
    if (isChained === true && !(await this.#awaitRecord(client, sequence - 1, wait)))
      return outOfOrder();
    const key = `${client} ${sequence}`;
    const executed = submit();
    this.#submitted.add(key);
    for (const wake of this.#successors.get(key) ?? []) wake();
    const result = await executed.finally(() => this.#submitted.delete(key));
    // The feed reports every ignored record as OLD_SEQUENCE.
    const isIgnored = !result.ok && result.error.code === "OLD_SEQUENCE";
    return isChained === true && isIgnored ? outOfOrder() : result;
  }

  /** Resolves to whether a record is submitted here, or ordered, before the wait ends. */
  async #awaitRecord(client: PublicKey, sequence: number, { ms, signal }: Wait): Promise<boolean> {
    const key = `${client} ${sequence}`;
    const isKnown = (): boolean => this.#submitted.has(key) || this.#isOrdered(client, sequence);
    const stop = linkedAbort(signal);
    const wake = (): void => stop.abort();
    const successors = this.#successors.get(key) ?? new Set();
    this.#successors.set(key, successors.add(wake));
    try {
      return await this.#notifier.until(isKnown, { ms, signal: stop.signal });
    } finally {
      stop.end();
      successors.delete(wake);
      if (successors.size === 0) this.#successors.delete(key);
    }
  }
}

function outOfOrder(): Result<never> {
  return fail("OUT_OF_ORDER", "the record before this chained one is not ordered; send both again");
}
