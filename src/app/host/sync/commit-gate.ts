import { Author, ok, type Result } from "../../../core/base/index.ts";
import { isAhead, type Progress } from "../../../core/broadcast/index.ts";
import { read } from "../../../core/codec/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import {
  FollowerHost,
  type FollowerInput,
  type HostEffect,
  type WriterHost,
} from "../../../core/replica/index.ts";
import type { Outcome } from "../../../core/sync/index.ts";
import type { FollowedEpoch } from "../../shared/api/index.ts";
import { isSameGroupEpoch } from "../store/index.ts";
import { followedEpoch, followResponseShape } from "./follow-response.ts";
import type { Heads } from "./heads.ts";

type Processed = Extract<HostEffect, { type: "commits-processed" }>;

/** Batches by which a writer may trail an honest one before live messages are no longer expected to close the gap. */
const liveLagMax = 30;

/** The position from which a host requests batches and a checkpoint. */
export interface CommitsPosition extends FollowedEpoch {
  readonly after: number;
  readonly size: number;
  readonly lease: number;
}

interface CommitGateDeps {
  readonly network: Network;
  readonly newest: Network;
  readonly heads: Pick<Heads, "newest" | "leaseS">;
  readonly machine: WriterHost | FollowerHost;
  /** Queues an input of the host's loop. */
  readonly push: (input: Extract<FollowerInput, { type: "commits" | "no-range" }>) => void;
  /** Awaited before new batches are executed. */
  readonly beforeCommits?: () => Promise<void>;
}

/** The one way by which fetched batches and checkpoints reach the state machine of a writer or a follower. */
export class CommitGate {
  readonly #deps: CommitGateDeps;
  /** Callers whose input the loop has yet to process, in order. Bound: one per open request of the sync loop. */
  readonly #waiting: ((processed: Processed | undefined) => void)[] = [];
  #isStopped = false;

  constructor(deps: CommitGateDeps) {
    this.#deps = deps;
  }

  /** It includes a checkpoint that cannot be compared yet, so that it is not requested again. */
  get progress(): Progress {
    const { network, heads, machine } = this.#deps;
    const compared = { size: heads.newest?.due.size ?? 0, leaseS: heads.leaseS };
    if (!(machine instanceof FollowerHost))
      return { epoch: network.epoch, commit: machine.lastCommit, ...compared };
    const { waiting, lastCommit } = machine;
    const checkpoint = waiting !== undefined && waiting.size > compared.size ? waiting : compared;
    return { epoch: network.epoch, commit: lastCommit.index, ...checkpoint };
  }

  get executed(): number {
    return this.#deps.machine.state.commit.index;
  }

  /** The newest lease of a checkpoint whose root the host has computed itself. */
  get leaseS(): number {
    return this.#deps.heads.leaseS;
  }

  /** Whether the host is a writer that is far behind f+1 others. */
  get isBehind(): boolean {
    const { machine } = this.#deps;
    if (machine instanceof FollowerHost) return false;
    return machine.vitals.quorumCommit > machine.lastCommit + liveLagMax;
  }

  /** Whether the host has a certified checkpoint that its execution has not reached. */
  get awaitsCheckpoint(): boolean {
    const { machine } = this.#deps;
    return machine instanceof FollowerHost && machine.waiting !== undefined;
  }

  get position(): CommitsPosition {
    const { network, newest } = this.#deps;
    const { commit: after, size, leaseS: lease } = this.progress;
    return { after, size, lease, ...followedEpoch(network, newest) };
  }

  /**
   * Takes the response to a request from the position `asked`. Resolves once its records are durable. A fault blames the
   * source.
   */
  async take(source: string, wire: Uint8Array, asked: CommitsPosition): Promise<Result<Outcome>> {
    const { network } = this.#deps;
    const before = this.progress;
    if (!isSameGroupEpoch(asked, network) || asked.after > before.commit)
      return ok({ kind: "discarded" });
    const response = read(wire, followResponseShape(network.consensus), "response");
    if (!response.ok) return response;
    const { range, note } = response.value;
    const isEmpty = network.consensus.isEmptyRange(range);
    if (isEmpty && note === null) return ok({ kind: "empty" });
    const processed = await this.#process({ source, range, note: note ?? undefined });
    if (processed === undefined) return ok({ kind: "discarded" });
    const isOvertaken = !isEmpty && this.progress.commit > asked.after;
    return this.#outcomeOf(processed, { before, isOvertaken, bytes: wire.length });
  }

  #outcomeOf(
    { accepted, fault }: Processed,
    { before, isOvertaken, bytes }: { before: Progress; isOvertaken: boolean; bytes: number },
  ): Result<Outcome> {
    // The batches that came with their parts may all have arrived from another source.
    if (fault !== undefined && !(isOvertaken && fault.code === "EMPTY_RANGE"))
      return { ok: false, error: fault };
    if (accepted > 0) return ok({ kind: "new", bytes });
    if (isOvertaken) return ok({ kind: "overtaken" });
    return ok({ kind: isAhead(this.progress, before) ? "checkpoint" : "empty" });
  }

  async #process(
    commits: Omit<Extract<FollowerInput, { type: "commits" }>, "type">,
  ): Promise<Processed | undefined> {
    await this.#deps.beforeCommits?.();
    if (this.#isStopped) return undefined;
    return new Promise((resolve) => {
      this.#waiting.push(resolve);
      this.#deps.push({ type: "commits", ...commits });
    });
  }

  /** Tells the consensus algorithm that a source supplied no batches, if that source is a writer. */
  onNoRange({ source, tookMs }: { readonly source: string; readonly tookMs: number }): void {
    const { network, push } = this.#deps;
    if (this.#isStopped) return;
    for (const [index, { http }] of network.writers.entries())
      if (http === source) push({ type: "no-range", peer: Author(index), tookMs });
  }

  /** Takes the effect of an input. Effects come in the order of their inputs. */
  onProcessed(effect: Processed): void {
    this.#waiting.shift()?.(effect);
  }

  /** Passes on nothing more. The host's loop is about to stop. */
  stop(): void {
    this.#isStopped = true;
    for (const resolve of this.#waiting.splice(0)) resolve(undefined);
  }
}
