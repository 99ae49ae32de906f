import { fail, ok, type Result } from "../../../core/base/index.ts";
import { encodeProgress, type Progress } from "../../../core/broadcast/index.ts";
import type { Value } from "../../../core/codec/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import type { FollowerPosition } from "../../shared/api/index.ts";
import type { Notifier, Wait } from "../../shared/async/index.ts";
import { type BatchArchive, followerEpochFault, isSameGroupEpoch } from "../store/index.ts";
import { FollowResponseCache } from "./follow-response-cache.ts";
import type { Heads } from "./heads.ts";
import { isHeadNewTo } from "./offered-head.ts";

/** Serves new commits and checkpoints to the hosts that follow this one. */
export class FollowService {
  readonly #network: Network;
  readonly #batches: BatchArchive;
  readonly #heads: Pick<Heads, "newest" | "leaseS">;
  readonly #notifier: Pick<Notifier, "until">;
  readonly #responses: FollowResponseCache;

  constructor(deps: {
    readonly network: Network;
    readonly batches: BatchArchive;
    readonly heads: Pick<Heads, "newest" | "leaseS">;
    readonly notifier: Pick<Notifier, "until">;
  }) {
    this.#network = deps.network;
    this.#batches = deps.batches;
    this.#heads = deps.heads;
    this.#notifier = deps.notifier;
    this.#responses = new FollowResponseCache(deps.batches);
  }

  /** How far others can get by following this host. */
  get progress(): Progress {
    const { newest, leaseS } = this.#heads;
    const commit = this.#batches.tip?.index ?? 0;
    return { epoch: this.#network.epoch, commit, size: newest?.due.size ?? 0, leaseS };
  }

  /**
   * Returns the votes behind the commits after `after`. `newest` are a writer's newest records. Error codes: HISTORY_GONE;
   * NOT_FOUND if the algorithm does not expose its votes.
   */
  async commitHeaders(after: number, newest?: Value): Promise<Result<Uint8Array>> {
    if (this.#batches.lacks(after))
      return fail("HISTORY_GONE", "this host no longer keeps these commits; try another host");
    const commitHeaders = await this.#responses.commitHeaders(after, newest);
    return commitHeaders === undefined
      ? fail("NOT_FOUND", "this algorithm does not expose the votes behind its order")
      : ok(commitHeaders);
  }

  /**
   * Waits for batches after `after.commit` or a checkpoint above `after.size`, and returns them; if `after.isLazy`, it
   * returns only this host's progress. Error codes: OTHER_GROUP, OTHER_EPOCH if the follower's group or epoch has ended and
   * it does not know the next one; HISTORY_GONE if the next batch is not stored locally.
   */
  async after(after: FollowerPosition, wait: Wait): Promise<Result<Uint8Array>> {
    const { group = this.#network.group, epoch = this.#network.epoch } = after;
    const position = { group, epoch, known: after.known ?? epoch, commit: after.commit };
    const fault = followerEpochFault(this.#network, position);
    if (fault !== undefined) return fault;
    if (this.#batches.lacks(after.commit))
      return fail(
        "HISTORY_GONE",
        `this host does not keep the batches after commit ${after.commit}; start from the snapshot at /.smalti/state`,
      );
    const isCurrentEpoch = isSameGroupEpoch({ group, epoch }, this.#network);
    const head = () => this.#heads.newest;
    const certified = (): number => this.#batches.tip?.index ?? 0;
    const isNewer = (): boolean =>
      isHeadNewTo({ head: head(), certified: certified(), leaseS: this.#heads.leaseS }, after);
    const canRespond = (): boolean => !isCurrentEpoch || certified() > after.commit || isNewer();
    await this.#notifier.until(canRespond, wait);
    if (after.isLazy === true) return ok(encodeProgress(this.progress));
    const note = isCurrentEpoch && isNewer() ? head()?.note : undefined;
    return ok(await this.#responses.after(after.commit, note, after));
  }
}
