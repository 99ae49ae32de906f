import { type Author, assert, limits, type Prng } from "../base/index.ts";
import { AntiEntropy, MissingRecords, StateTransfer } from "../broadcast/index.ts";
import type { OnItsWay } from "../consensus/index.ts";
import { type Ref, refKey } from "./block.ts";
import type { DagMachine } from "./machine.ts";
import type { DagMessage } from "./messages.ts";

interface Question {
  readonly peer: Author;
  readonly message: DagMessage;
}

assert(
  limits.inventoryRefsMax >= limits.committeeWritersMax,
  "an inventory has room for a round of all writers",
);

/** Decides what a writer asks of which peer: missing blocks by name, commits that it lags behind, and inventories. */
export class Asking {
  readonly gaps: MissingRecords<Ref>;
  readonly stateTransfer: StateTransfer;
  readonly antiEntropy: AntiEntropy = new AntiEntropy();

  constructor(random: Prng, onItsWayMs: OnItsWay = () => 0) {
    this.gaps = new MissingRecords(random, refKey, { graceMs: ({ author }) => onItsWayMs(author) });
    this.stateTransfer = new StateTransfer(random);
  }

  /** Forgets the open requests to a peer, because its link is gone. */
  forget(peer: Author): void {
    this.gaps.forget(peer);
    this.stateTransfer.forget(peer);
    this.antiEntropy.forget(peer);
  }

  /** Returns the questions that are due, and when to look again. Called after every input. */
  look(
    dag: DagMachine,
    reachable: ReadonlySet<Author>,
    paceMs: number,
  ): { readonly questions: readonly Question[]; readonly wakesAtMs: readonly number[] } {
    const questions = [
      ...this.#gaps(dag, reachable, paceMs),
      ...this.#commits(dag, reachable, paceMs),
      ...this.#inventory(dag, reachable, paceMs),
    ];
    assert(
      questions.every(({ peer }) => reachable.has(peer)),
      "only reachable peers are asked",
    );
    // Repeated at every step: the loop keeps only the earliest wake-up, which may be another part's.
    const wakes = [this.gaps, this.stateTransfer, this.antiEntropy].map((part) =>
      part.wakeAtMs(paceMs),
    );
    return { questions, wakesAtMs: wakes.filter((atMs) => atMs !== undefined) };
  }

  #gaps(dag: DagMachine, reachable: ReadonlySet<Author>, paceMs: number): Question[] {
    if (!this.gaps.isDue(paceMs)) return [];
    return this.gaps
      .requests(dag.admission.missing(), reachable, paceMs)
      .map(({ peer, names }) => ({ peer, message: { type: "fetch", refs: names } }));
  }

  #commits(dag: DagMachine, reachable: ReadonlySet<Author>, paceMs: number): Question[] {
    const lastIndex = dag.lastCommit.index;
    const { endorsedIndex } = dag;
    const peer = this.stateTransfer.next({ lastIndex, endorsedIndex, reachable }, paceMs);
    return peer === undefined ? [] : [{ peer, message: { type: "sync", after: lastIndex } }];
  }

  /**
   * Asks for an inventory when the order stalls: a peer may have a block that is needed here and that nothing names.
   */
  #inventory(dag: DagMachine, reachable: ReadonlySet<Author>, paceMs: number): Question[] {
    const { lastCommit, wantsRound, sizes } = dag;
    const isWanted = wantsRound || sizes.waiting > 0;
    const state = { lastCommit: lastCommit.index, isWanted, reachable };
    const peer = this.antiEntropy.next(state, paceMs);
    if (peer === undefined) return [];
    const fromRound = inventoryFrom(dag, reachable.size + 1);
    assert(fromRound >= 0 && fromRound <= dag.decidedRound, "all undecided rounds are asked for");
    return [{ peer, message: { type: "inventory-wanted", fromRound } }];
  }
}

/**
 * Returns the first round to ask for. All undecided rounds are asked for, and lower ones where the answer has room: a
 * writer whose blocks others refused for long, and on which one honest host now builds, has a chain that begins below.
 * Following the references in its blocks alone would fetch one block per round trip.
 */
function inventoryFrom(dag: DagMachine, writers: number): number {
  const rounds = Math.floor(limits.inventoryRefsMax / writers);
  const deepest = Math.max(0, dag.decidedRound - limits.gcRounds);
  if (dag.round - deepest <= rounds) return deepest;
  // One answer cannot hold all of that. It begins as low as it can and still reaches the lowest missing block.
  const lowest = dag.admission
    .missing()
    .reduce((least, { round }) => Math.min(least, round), Infinity);
  return lowest > dag.decidedRound ? dag.decidedRound : Math.max(0, lowest - rounds);
}
