import { hasCode } from "../../../core/base/index.ts";
import { MissingNodeError } from "../../../core/mirror/index.ts";
import type { Trust, VerifiedHead } from "../../../core/proof/index.ts";
import {
  checkAge,
  isAbandoned,
  isNewer,
  type MirrorClient,
  NoHonestServerError,
  type NoticeBoard,
  StaleError,
  type WritersClock,
} from "../../client/verify/index.ts";
import { viewOfState } from "../../client/view/index.ts";
import type { SavedHead } from "./saved-head.ts";

/** Age at which a head is refreshed in the background, and age at which requests wait for the refresh, milliseconds. */
const freshMs = 2000;
const usableMs = 15_000;
/** The number of cached past heights. */
const pinnedMax = 256;

interface HeadCacheOptions {
  /** The same object that the client advances to new epochs. */
  readonly trust: Trust;
  readonly maxAgeS: number;
  readonly clock: Pick<WritersClock, "nowMs">;
  readonly saved: SavedHead;
}

/** Keeps the newest verified state up to date while there are requests, and caches past states that were requested. */
export class HeadCache {
  readonly #client: MirrorClient;
  readonly #trust: Trust;
  readonly #saved: SavedHead;
  readonly #maxAgeS: number;
  readonly #clock: Pick<WritersClock, "nowMs">;
  /** Bound: `pinnedMax` (256) heights, cleared when full, besides heights that are being fetched. */
  readonly #pinned = new Map<number, VerifiedHead>();
  #head: VerifiedHead | undefined;
  #notices: NoticeBoard | undefined;
  #refreshedAtMs = Number.NEGATIVE_INFINITY;
  #refreshing: Promise<void> | undefined;
  #lastError: Error | undefined;

  constructor(client: MirrorClient, { trust, maxAgeS, clock, saved }: HeadCacheOptions) {
    this.#trust = trust;
    this.#saved = saved;
    this.#client = client;
    this.#maxAgeS = maxAgeS;
    this.#clock = clock;
  }

  /** The last verified state, whatever its age. */
  get last(): VerifiedHead | undefined {
    return this.#head;
  }

  /** The takedown notices that apply to that state, and to all earlier ones. Throws MissingNodeError until they are open. */
  get notices(): NoticeBoard | undefined {
    if (this.#notices === undefined && this.#head?.trees !== undefined)
      throw new MissingNodeError(this.#head.trees);
    return this.#notices;
  }

  /** Opens the notices of the first state. After the proof of any path, that needs no request. */
  async openNotices(): Promise<void> {
    if (this.#notices !== undefined || this.#head === undefined) return;
    const board = await viewOfState(this.#client, this.#head).notices();
    this.#notices ??= board;
  }

  /** The date of what changed in that state, POSIX milliseconds. */
  get dateMs(): number {
    return this.#saved.dateMs;
  }

  /** Why the last request for a newer state failed. */
  get problem(): string | undefined {
    return this.#lastError?.message;
  }

  /** Returns the newest state. Throws STALE if no quorum has confirmed it recently; NO_SERVER, VERIFICATION_FAILED. */
  async newest(): Promise<VerifiedHead> {
    const ageMs = performance.now() - this.#refreshedAtMs;
    if (ageMs > freshMs) this.#refreshing ??= this.#refresh();
    if (this.#head === undefined || ageMs > usableMs) await this.#refreshing;
    this.#refuseAbandoned();
    const head = this.#head;
    if (head === undefined)
      throw this.#lastError ?? new NoHonestServerError("the newest state", [], []);
    const reason = this.#lastError === undefined ? "" : `; ${this.#lastError.message}`;
    if (this.#maxAgeS < Infinity)
      checkAge(head, {
        maxAgeS: this.#maxAgeS,
        seenS: 0,
        hint: reason,
        nowMs: await this.#clock.nowMs(),
      });
    return head;
  }

  /** Many caches are keyed by height, so a proxy that has served another history must start again. */
  #refuseAbandoned(): void {
    const trust = this.#trust;
    const [head, { fallback }] = [this.#head, this.#saved];
    if (fallback && isAbandoned(trust, fallback)) this.#saved.fallback = undefined;
    if (head === undefined) return;
    this.#saved.fallback = undefined;
    if (isAbandoned(trust, head))
      throw new StaleError(
        "REFOUNDED",
        `the network has continued without height ${head.height}, which this proxy has served; run smalti epoch accept, and restart the proxy`,
      );
  }

  async #refresh(): Promise<void> {
    try {
      const fetched = await this.#client.newestHead();
      this.#refuseAbandoned();
      const known = this.#head ?? this.#saved.fallback;
      const head = known && isNewer(known, fetched) ? known : fetched;
      await this.#accept(head, known);
      await this.#saved.advance(head);
      this.#lastError = undefined;
    } catch (error) {
      this.#lastError = error as Error;
      const fallback = this.#head === undefined ? this.#saved.fallback : undefined;
      if (fallback && (error instanceof NoHonestServerError || hasCode(error, "ROLLED_BACK")))
        await this.#adopt(fallback).catch(() => undefined);
    }
    this.#refreshedAtMs = performance.now();
    this.#refreshing = undefined;
  }

  /** Only the first state, which replaces no other, may leave its notices to the first request. */
  async #accept(head: VerifiedHead, known: VerifiedHead | undefined): Promise<void> {
    const isStillFirst = this.#notices === undefined && this.#head?.logSize === head.logSize;
    if (known === undefined || isStillFirst) this.#head = head;
    else await this.#adopt(head);
  }

  async #adopt(head: VerifiedHead): Promise<void> {
    this.#notices = await viewOfState(this.#client, head).notices();
    this.#head = head;
  }

  pinned(height: number): VerifiedHead | undefined {
    return this.#pinned.get(height);
  }

  /** Fetches the state at a past height. Throws as {@link newest}. */
  async pin(height: number): Promise<void> {
    if (this.#pinned.has(height)) return;
    if (this.#pinned.size >= pinnedMax) this.#pinned.clear();
    this.#pinned.set(height, await this.#client.head(height));
  }
}
