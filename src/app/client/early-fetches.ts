import type { Digest } from "../../core/base/index.ts";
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
  readonly #open: (writer: string, signal: AbortSignal) => Promise<string | undefined>;
  readonly #others: readonly string[];
  readonly #from: string;
  readonly #stop = new AbortController();
  /** Writer → its last request. It resolves to the URL of the update there, or to `undefined` after a failure. */
  readonly #lanes = new Map<string, Promise<string | undefined>>();

  /** `from` is the name of the receiving writer. `open` opens the update at another one, and returns its URL there. */
  constructor(of: {
    readonly from: string;
    readonly others: readonly string[];
    readonly open: (writer: string, signal: AbortSignal) => Promise<string | undefined>;
  }) {
    this.#from = of.from;
    this.#others = of.others;
    this.#open = of.open;
  }

  /** Reports a file that the receiving writer has whole. Each other writer fetches one at a time. */
  received({ digest, size }: { readonly digest: Digest; readonly size: number }): void {
    if (size < earlyBytesLeast) return;
    const { signal } = this.#stop;
    const fetched = async (url: string | undefined): Promise<string | undefined> => {
      if (url === undefined) return undefined;
      const asked = `${url}/blobs/${digest}/fetch?from=${encodeURIComponent(this.#from)}`;
      await askFields(asked, { method: "POST", patienceMs, signal });
      return url;
    };
    for (const writer of this.#others) {
      const before = this.#lanes.get(writer) ?? this.#open(writer, signal);
      this.#lanes.set(
        writer,
        before.then(fetched).catch(() => undefined),
      );
    }
  }

  /** Asks for nothing more. What writers have begun, they finish. */
  stop(): void {
    this.#stop.abort();
  }
}
