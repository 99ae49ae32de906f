import { setMaxListeners } from "node:events";
import { type Digest, limits } from "../../../../core/base/index.ts";
import type { Signer } from "../../../../core/crypto/index.ts";
import { signFetchRequest, type UpdateRecord } from "../../../../core/mirror/index.ts";
import { askFields } from "../../../shared/http/index.ts";
import type { Plan } from "./plan.ts";

/** Smaller files are fetched quickly enough after the order, bytes. */
const earlyBytesLeast = 4 * 1024 * 1024;
/** How long a writer may take for one file, milliseconds. */
const timeoutMs = 600_000;

/**
 * Has other writers fetch the large files that one writer has received, while the upload goes on. It only saves time:
 * whatever they lack, they fetch once the update is ordered. So a writer that fails is not asked again.
 */
export class EarlyFetches {
  readonly #record: UpdateRecord;
  readonly #signer: Signer;
  readonly #stop = new AbortController();
  /**
   * Writer → whether it has fetched everything so far. Bound: one call: one per configured writer, each with a waiting
   * request per large file.
   */
  readonly #lanes: Map<string, Promise<boolean>>;
  /**
   * The files that are worth it. Their sizes are never the receiving writer's word: it could have any size signed.
   * Bound: one call: one per new file of 4 MiB or more; constant.
   */
  readonly #sizes = new Map<Digest, number>();

  constructor(of: {
    readonly record: UpdateRecord;
    readonly plan: Pick<Plan, "changes"> & Partial<Pick<Plan, "bases">>;
    readonly signer: Signer;
    readonly others: readonly string[];
  }) {
    this.#record = of.record;
    this.#signer = of.signer;
    this.#lanes = new Map(of.others.map((writer) => [writer, Promise.resolve(true)]));
    // A changed file is left out: after the order, writers fetch only its difference.
    for (const { leaf } of of.plan.changes)
      if (
        leaf?.kind === "file" &&
        leaf.size >= earlyBytesLeast &&
        of.plan.bases?.has(leaf.digest) !== true
      )
        this.#sizes.set(leaf.digest, leaf.size);
    setMaxListeners(0, this.#stop.signal);
  }

  /** Reports a file that the writer named `from` has whole. Each other writer fetches one at a time. */
  received(from: string, digest: Digest): void {
    const size = this.#sizes.get(digest);
    if (size === undefined || from.length > limits.nameBytesMax) return;
    const fetches = async (writer: string): Promise<boolean> => {
      const request = { ...this.#record, atMs: Date.now(), digest, size, from };
      const { complete } = await askFields(`${writer}/.smalti/v1/fetches`, {
        ...{ method: "POST", timeoutMs, signal: this.#stop.signal },
        headers: { "content-type": "application/octet-stream" },
        body: signFetchRequest(request, this.#signer),
      });
      return complete === true;
    };
    for (const [writer, before] of this.#lanes) {
      this.#lanes.set(
        writer,
        before.then((isGood) => isGood && fetches(writer)).catch(() => false),
      );
    }
  }

  /** Asks for nothing more. What writers have begun, they finish. */
  stop(): void {
    this.#stop.abort();
  }
}
