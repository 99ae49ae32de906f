import { setTimeout as sleep } from "node:timers/promises";
import { type Author, CodedError, type Digest, type PublicKey } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import type { Verifier } from "../../../core/crypto/index.ts";
import {
  type ChangeList,
  isStagingTreeName,
  type MirrorState,
  quotaWeightOf,
  readUpdate,
  type SignedUpdate,
  type UpdateRecord,
  voteIdOf,
} from "../../../core/mirror/index.ts";
import { FairQueue, fetchingBytesMax } from "../../shared/async/index.ts";
import {
  type ContentFetcher,
  ignoreWrongSize,
  type Need,
  type PreviousDigest,
  type RetryingTasks,
  type TakedownFilter,
} from "../content/index.ts";
import type { Archive } from "../store/index.ts";
import { withheldPath } from "./find-file.ts";
import type { Witness } from "./witness.ts";

/** How often a vote that waits for the clock is tried again, milliseconds. */
const doubtPollMs = 500;

interface HeldUpdatesDeps {
  readonly network: Network;
  readonly verifier: Verifier;
  readonly archive: Pick<Archive, "outcome">;
  readonly content: { fileLookup(trees: Digest | undefined): PreviousDigest };
  readonly decryptor: { whenDecrypted(update: Digest): Promise<void> };
  readonly fetcher: Pick<ContentFetcher, "ensure" | "hasAll" | "lists">;
  readonly tasks: RetryingTasks;
  readonly takedowns: TakedownFilter;
  readonly witness: Witness;
  /** This writer. */
  readonly self: Author;
  readonly state: () => MirrorState;
  /** Orders `held`, the availability vote that this writer has the whole update. */
  readonly submitHeld: (id: Digest) => void;
  /** Whether the writer ignores a jump of its clock. */
  readonly isTimeInDoubt?: () => boolean;
}

/** Fetches the content of accepted updates, so that this writer can order `held`, its availability vote. */
export class HeldUpdates {
  readonly #deps: HeldUpdatesDeps;
  /**
   * Maps each update for which this writer has voted to what its vote named. Bound: `pendingUpdatesMax`, plus the
   * updates in this writer's queue; removed when the update is finished.
   */
  readonly #held = new Map<Digest, Digest>();
  /** The votes for which content is being fetched. Bound: one per pending update and voided vote; removed when it ends. */
  readonly #fetching = new Set<Digest>();
  readonly #queue = new FairQueue<PublicKey>(fetchingBytesMax);

  constructor(deps: HeldUpdatesDeps) {
    this.#deps = deps;
  }

  /** After a restart, fetches the updates for which this host's `held` is not ordered yet. */
  resume(): void {
    const { verifier, self, state } = this.#deps;
    for (const { wire, heldBy } of state().pending.values()) {
      const update = readUpdate(wire, undefined, verifier);
      if (update.ok && !heldBy.has(self)) void this.hold(update.value, self);
    }
  }

  /** Forgets an update that was published or refused. */
  onFinished(id: Digest): void {
    this.#held.delete(id);
  }

  /** Fetches an update. The writer `author` is known to have its content. */
  async hold(update: SignedUpdate, author: Author | undefined): Promise<void> {
    const { id, record } = update;
    // A vote before the acceptance saves a commit, but may be ordered after a notice that this writer has not seen. A
    // stage would then keep the erased file beyond the lift.
    if (isStagingTreeName(record.tree) && !this.#deps.state().pending.has(id)) return;
    const voteId = this.#voteId(id);
    if (this.#held.get(id) === voteId || this.#fetching.has(voteId)) return;
    this.#fetching.add(voteId);
    const { publisher, changes } = record;
    // The publisher claims the size. It counts as at least one, because a queue of size 0 would count as idle.
    await this.#queue
      .run(publisher, changes.bytes * quotaWeightOf(this.#deps.state()) + 1, () =>
        this.#fetchAndVote(update, author, voteId),
      )
      .finally(() => this.#fetching.delete(voteId));
  }

  #voteId(id: Digest): Digest {
    return voteIdOf(this.#deps.state().pending.get(id) ?? { id });
  }

  /** The list of a record; `undefined` if the record misstates it. Rejects with TAKEN_DOWN if a file is withheld. */
  async #checkedList(record: UpdateRecord): Promise<ChangeList | undefined> {
    const { takedowns, fetcher } = this.#deps;
    const list = await fetcher.lists.decodeFor(record);
    const path = list && (await withheldPath(list, takedowns));
    if (path === undefined) return list;
    throw new CodedError("TAKEN_DOWN", `${path} is taken down`);
  }

  /**
   * The last check before every vote. It trusts only the store, whatever a fetch has reported. A vote for a record that
   * misstates its list would oblige every host to keep that blob. Rejects if a later attempt may succeed.
   */
  async #mayVoteFor(record: UpdateRecord): Promise<boolean> {
    const list = await this.#checkedList(record);
    if (list === undefined) return false;
    if (await this.#deps.fetcher.hasAll(list)) return true;
    throw new CodedError(
      "INCOMPLETE",
      "a file of the update was removed, or its takedown was lifted, during the fetch",
    );
  }

  /** Fetches the content, then orders `held`. Gives up once the update has an outcome, or the vote is void. */
  async #fetchAndVote(
    update: SignedUpdate,
    author: Author | undefined,
    voteId: Digest,
  ): Promise<void> {
    const { archive, content, fetcher, tasks, network, self, state, witness, submitHeld } =
      this.#deps;
    const { id, record } = update;
    const isOver = (): boolean => archive.outcome(id) !== undefined || this.#voteId(id) !== voteId;
    const isRemote = author !== undefined && author !== self;
    const hint = isRemote ? network.writers[author]?.http : undefined;
    await this.#deps.decryptor.whenDecrypted(id);
    await tasks.run("hold an update", async () => {
      if (isOver()) return;
      const before = content.fileLookup(state().trees);
      const need: Need = (file) =>
        file.tree === record.tree && !this.#deps.takedowns.isBarred(file);
      const hints = { hint, before, need, isWanted: () => !isOver() };
      // An update with a wrong size can never be complete.
      const changes = await fetcher.ensure(record.changes, hints).catch(ignoreWrongSize);
      if (changes === undefined || (await this.#checkedList(record)) === undefined) return;
      // For an update that names a source, `held` also says that this host saw the content there.
      const isWitnessed =
        record.source === undefined || (await witness.verify(update, changes, isOver));
      if (!isWitnessed || !(await this.#mayVoteFor(record))) return;
      await this.#untilTimeIsSure(isOver);
      // The update may have finished meanwhile, or another call may have been faster.
      if (this.#held.get(id) === voteId || isOver()) return;
      this.#held.set(id, voteId);
      submitHeld(voteId);
    });
  }

  /** If a jump of the clock turns out to be right, an update would be backdated, and could skip a waiting period. */
  async #untilTimeIsSure(isOver: () => boolean): Promise<void> {
    while (this.#deps.isTimeInDoubt?.() && !isOver()) await sleep(doubtPollMs);
  }
}
