import { fail, ok, type Result } from "../../../core/base/index.ts";
import { encodeProgress, type Progress } from "../../../core/broadcast/index.ts";
import type { Value } from "../../../core/codec/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import type { Signal, Wait } from "../../shared/async/index.ts";
import type { FollowedSoFar } from "../gateway/index.ts";
import { type BatchArchive, isAt, stageFault } from "../store/index.ts";
import { FollowAnswers } from "./follow-answers.ts";
import { isHeadNews } from "./head-news.ts";
import type { Heads } from "./heads.ts";

/** Answers the hosts that follow this one. */
export class Follow {
  readonly #network: Network;
  readonly #batches: BatchArchive;
  readonly #heads: Heads;
  readonly #news: Signal;
  readonly #answers: FollowAnswers;

  constructor(parts: {
    readonly network: Network;
    readonly batches: BatchArchive;
    readonly heads: Heads;
    readonly news: Signal;
  }) {
    this.#network = parts.network;
    this.#batches = parts.batches;
    this.#heads = parts.heads;
    this.#news = parts.news;
    this.#answers = new FollowAnswers(parts.batches);
  }

  /** How far others can get by following this host. */
  get progress(): Progress {
    const { newest, leaseS } = this.#heads;
    const commit = this.#batches.tip?.index ?? 0;
    return { epoch: this.#network.epoch, commit, size: newest?.due.size ?? 0, leaseS };
  }

  /** `newest` are the newest records of a writer. Faults: HISTORY_GONE, NOT_FOUND if the algorithm does not show why it decided as it did. */
  async outline(after: number, newest?: Value): Promise<Result<Uint8Array>> {
    if (this.#batches.lacks(after)) return fail("HISTORY_GONE", "these commits are not kept here");
    const outline = await this.#answers.outline(after, newest);
    return outline === undefined
      ? fail("NOT_FOUND", "only the dag shows the votes behind its order")
      : ok(outline);
  }

  /**
   * Waits for batches after `after.commit` or a checkpoint above `after.size`, and returns them; if `after.isLazy`, it
   * returns only this host's progress. Faults: OTHER_GROUP, OTHER_EPOCH if the follower's group or epoch has ended and
   * it does not know the next one; HISTORY_GONE if the next batch is not stored here.
   */
  async after(after: FollowedSoFar, wait: Wait): Promise<Result<Uint8Array>> {
    const { group = this.#network.group, epoch = this.#network.epoch } = after;
    const asked = { group, epoch, known: after.known ?? epoch, commit: after.commit };
    const fault = stageFault(this.#network, asked);
    if (fault !== undefined) return fault;
    if (this.#batches.lacks(after.commit))
      return fail(
        "HISTORY_GONE",
        `this host does not keep what follows commit ${after.commit}; begin with the snapshot at /.smalti/state`,
      );
    const isOwn = isAt({ group, epoch }, this.#network);
    const head = () => this.#heads.newest;
    const certified = (): number => this.#batches.tip?.index ?? 0;
    const isNewer = (): boolean =>
      isHeadNews({ head: head(), certified: certified(), leaseS: this.#heads.leaseS }, after);
    const hasNews = (): boolean => !isOwn || certified() > after.commit || isNewer();
    await this.#news.until(hasNews, wait);
    if (after.isLazy === true) return ok(encodeProgress(this.progress));
    const note = isOwn && isNewer() ? head()?.note : undefined;
    return ok(await this.#answers.after(after.commit, note, after.client));
  }
}
