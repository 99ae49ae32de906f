import { BoundedMap } from "../../../core/base/index.ts";
import { encode, type Value } from "../../../core/codec/index.ts";
import type { FollowerPosition } from "../../shared/api/index.ts";
import { FairLimiter } from "../../shared/async/index.ts";
import type { BatchArchive } from "../store/index.ts";

/** The number of cached responses. Each takes up to a few megabytes. */
const cachedMax = 4;

type Requester = Partial<Pick<FollowerPosition, "client" | "bytesMax">>;

interface CachedResponse {
  readonly note: string | undefined;
  readonly bytes: Promise<Uint8Array>;
}

/** Builds and caches the responses to followers. Most followers wait at the same few positions and share a response. */
export class FollowResponseCache {
  readonly #batches: Pick<BatchArchive, "tip" | "range" | "protocolAt">;
  /** Keyed by the follower's position and this host's. */
  readonly #cache = new BoundedMap<string, CachedResponse>(cachedMax, "least-recent");

  /** Bounds the concurrent disk reads that followers at many different positions can cause. */
  readonly #limiter = new FairLimiter(cachedMax);

  constructor(batches: Pick<BatchArchive, "tip" | "range" | "protocolAt">) {
    this.#batches = batches;
  }

  /**
   * Returns an encoded response: as many certified batches after `commit` as fit, and the checkpoint `note` if given.
   */
  after(commit: number, note: string | undefined, requester: Requester = {}): Promise<Uint8Array> {
    const key = `${commit} ${this.#batches.tip?.index ?? 0} ${requester.bytesMax}`;
    const cached = (): Promise<Uint8Array> | undefined => {
      const response = this.#cache.get(key);
      return response?.note === note ? response?.bytes : undefined;
    };
    const build = (): Promise<Uint8Array> => {
      const bytes = this.#build(commit, note, requester.bytesMax);
      this.#cache.set(key, { note, bytes });
      // A failed response is built again for the next request.
      bytes.catch(() => this.#cache.delete(key));
      return bytes;
    };
    // Only a build that has started is shared. Otherwise one client's queue would hold up the others.
    return cached() ?? this.#limiter.run(requester.client ?? "", () => cached() ?? build());
  }

  /**
   * Returns the votes behind the order of the batches after `commit`; `undefined` if the algorithm does not expose
   * them.
   */
  async commitHeaders(commit: number, newest?: Value): Promise<Uint8Array | undefined> {
    const range = await this.#limiter.run("headerRequests", () => this.#batches.range(commit));
    const commitHeaders = this.#batches.protocolAt(commit + 1).outlineOf?.(range);
    if (!Array.isArray(commitHeaders)) return undefined;
    return encode(newest === undefined ? commitHeaders : [...commitHeaders, [null, newest]]);
  }

  async #build(commit: number, note: string | undefined, bytesMax?: number): Promise<Uint8Array> {
    const range = await this.#batches.range(commit, bytesMax);
    return encode([this.#batches.protocolAt(commit + 1).rangeValue(range), note ?? null]);
  }
}
