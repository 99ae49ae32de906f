import { setMaxListeners } from "node:events";
import { type Digest, limits } from "../../core/base/index.ts";
import type { Signer } from "../../core/crypto/index.ts";
import { type SignedUpdate, signFetchOrder } from "../../core/mirror/index.ts";
import { askFields } from "../http/index.ts";

/** Smaller files are fetched quickly enough after the order, bytes. */
const earlyBytesLeast = 4 * 1024 * 1024;
/** How long a writer may take for one file, milliseconds. */
const patienceMs = 600_000;

/**
 * Has other writers fetch the large files that one writer has received, while the upload goes on. It only saves time:
 * whatever they lack, they fetch once the update is ordered. So a writer that fails is not asked again.
 */
export class EarlyFetches {
  readonly #update: SignedUpdate;
  readonly #signer: Signer;
  readonly #stop = new AbortController();
  /** Writer → whether it has fetched everything so far. */
  readonly #lanes: Map<string, Promise<boolean>>;

  constructor(update: SignedUpdate, signer: Signer, others: readonly string[]) {
    this.#update = update;
    this.#signer = signer;
    this.#lanes = new Map(others.map((writer) => [writer, Promise.resolve(true)]));
    setMaxListeners(0, this.#stop.signal);
  }

  /** Reports a file that the writer named `from` has whole. Each other writer fetches one at a time. */
  received(
    from: string,
    { digest, size }: { readonly digest: Digest; readonly size: number },
  ): void {
    if (size < earlyBytesLeast || from.length > limits.nameBytesMax) return;
    const { id: update, record } = this.#update;
    const body = signFetchOrder({ ...record, update, digest, size, from }, this.#signer);
    const headers = { "content-type": "application/octet-stream" };
    const how = { method: "POST", headers, body, patienceMs, signal: this.#stop.signal } as const;
    for (const [writer, before] of this.#lanes) {
      const fetches = async (): Promise<boolean> =>
        (await before) &&
        (await askFields(`${writer}/.smalti/v1/fetches`, how))["complete"] === true;
      this.#lanes.set(
        writer,
        fetches().catch(() => false),
      );
    }
  }

  /** Asks for nothing more. What writers have begun, they finish. */
  stop(): void {
    this.#stop.abort();
  }
}
