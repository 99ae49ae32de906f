import { encode, type Value } from "../../../core/codec/index.ts";
import { FairLimiter } from "../../shared/async/index.ts";
import type { BatchArchive } from "../store/index.ts";

/** Cached answers. Each takes up to some megabytes. */
const kept = 4;

interface Made {
  readonly note: string | undefined;
  readonly bytes: Promise<Uint8Array>;
}

/** Makes and caches the answers to followers. Most of them wait at the same few positions and share an answer. */
export class FollowAnswers {
  readonly #batches: Pick<BatchArchive, "tip" | "range" | "protocolAt">;
  /**
   * By the follower's position and this host's, the one requested last at the end. Bound: `kept` (4) answers; the least
   * recently used is dropped.
   */
  readonly #made = new Map<string, Made>();

  /** Bounds what followers at many different positions make this host read at the same time. */
  readonly #making = new FairLimiter(kept);

  constructor(batches: Pick<BatchArchive, "tip" | "range" | "protocolAt">) {
    this.#batches = batches;
  }

  /**
   * Returns an encoded answer: the certified batches after `commit` that fit, and the checkpoint `note` if it is news.
   */
  after(commit: number, note: string | undefined, client = ""): Promise<Uint8Array> {
    const key = `${commit} ${this.#batches.tip?.index ?? 0}`;
    const made = this.#made.get(key);
    this.#made.delete(key);
    const isMade = made !== undefined && made.note === note;
    const bytes = isMade ? made.bytes : this.#make(commit, note, client);
    this.#made.set(key, { note, bytes });
    // A failed answer is made again.
    bytes.catch(() => this.#made.delete(key));
    for (const oldest of this.#made.keys()) if (this.#made.size > kept) this.#made.delete(oldest);
    return bytes;
  }

  /** Returns what explains the order of the batches after `commit`; `undefined` if the algorithm does not show that. */
  async outline(commit: number, newest?: Value): Promise<Uint8Array | undefined> {
    const range = await this.#making.run("outlines", () => this.#batches.range(commit));
    const outline = this.#batches.protocolAt(commit + 1).outlineOf?.(range);
    if (!Array.isArray(outline)) return undefined;
    return encode(newest === undefined ? outline : [...outline, [null, newest]]);
  }

  async #make(commit: number, note: string | undefined, client: string): Promise<Uint8Array> {
    const range = await this.#making.run(client, () => this.#batches.range(commit));
    return encode([this.#batches.protocolAt(commit + 1).rangeValue(range), note ?? null]);
  }
}
