import { type Author, assert, limits, type Prng } from "../base/index.ts";
import { AntiEntropy, BlockSynchroniser, StateTransfer } from "../broadcast/index.ts";
import type { OnItsWay } from "../consensus/index.ts";
import { type Ref, refKey } from "./block.ts";
import type { DagInput } from "./effects.ts";
import type { DagMachine } from "./machine.ts";
import type { DagMessage } from "./messages.ts";
import { PushGrace } from "./push-grace.ts";

interface PeerRequest {
  readonly peer: Author;
  readonly message: DagMessage;
}

assert(
  limits.inventoryRefsMax >= limits.committeeWritersMax,
  "an inventory can hold a round of all writers",
);

/** How often a page of an inventory is requested again while it has missing blocks. The next page cancels their fetch. */
const pageRepeatsMax = 10;

/** Decides what a writer requests from which peer: missing blocks, commits for catch-up, and inventories. */
export class PeerRequests {
  readonly synchroniser: BlockSynchroniser<Ref>;
  readonly stateTransfer: StateTransfer;
  readonly antiEntropy: AntiEntropy = new AntiEntropy();
  readonly #pushGrace = new PushGrace();
  readonly #f: number;
  /** While this host's own line is full, a request would only add a copy of what is queued there. */
  #queueingMs = 0;
  /** The newest commit, and when blocks last led to one without a state transfer. */
  readonly #progress = { index: 0, liveMs: Number.NEGATIVE_INFINITY };
  /** Peer → where its inventory continues, if one response cannot hold it. Bound: one per writer. */
  readonly #pages = new Map<Author, { readonly fromRound: number; readonly repeats: number }>();
  /** The last commit at a stall, until a peer was asked for later ones. A single honest writer may have their certificate. */
  #stalledIndex: number | undefined;

  constructor(random: Prng, f: number, inTransitMs: OnItsWay = () => 0) {
    this.#f = f;
    this.synchroniser = new BlockSynchroniser(random, refKey, {
      windowSize: 3,
      graceMs: (ref) =>
        Math.max(
          inTransitMs(ref.author),
          this.#pushGrace.grant(ref),
          this.#pushGrace.mayArrive(ref) ? this.#queueingMs : 0,
        ),
    });
    this.stateTransfer = new StateTransfer(random);
  }

  /** Records an input, before the state machine takes it. */
  onInput(input: DagInput, monotonicMs: number): void {
    if (input.type === "certified")
      this.#progress.index = input.commits.at(-1)?.commit.index ?? this.#progress.index;
    if (input.type !== "block" || input.delivery !== "pushed") return;
    this.#pushGrace.advance(monotonicMs);
    this.#pushGrace.onPushed(input.block.ref, input.block.wire.length);
  }

  /** Chooses the next page of a peer's inventory. After the last one, it starts again. */
  onInventory(peer: Author, refs: readonly Ref[], dag: DagMachine): void {
    const { fromRound = 0, repeats = 0 } = this.#pages.get(peer) ?? {};
    const lastRound = refs[limits.inventoryRefsMax - 1]?.round ?? 0;
    if (repeats < pageRepeatsMax && refs.some((ref) => dag.admission.isMissing(ref)))
      this.#pages.set(peer, { fromRound, repeats: repeats + 1 });
    else this.#pages.set(peer, { fromRound: lastRound > fromRound ? lastRound : 0, repeats: 0 });
  }

  /** Forgets the open requests to a peer, because its link is gone. */
  forget(peer: Author): void {
    this.synchroniser.forget(peer);
    this.stateTransfer.forget(peer);
    this.antiEntropy.forget(peer);
    this.#pushGrace.forget(peer);
  }

  /** Returns the requests that are due, and when to poll again. Called after every input. */
  poll(
    dag: DagMachine,
    reachable: ReadonlySet<Author>,
    monotonicMs: number,
  ): { readonly requests: readonly PeerRequest[]; readonly wakesAtMs: readonly number[] } {
    this.synchroniser.windows.advance(monotonicMs);
    this.#queueingMs = this.synchroniser.windows.queueingMs(this.#f);
    const requests = [
      ...this.#blockRequests(dag, reachable, monotonicMs),
      ...this.#commitRequests(dag, reachable, monotonicMs),
      ...this.#inventoryRequests(dag, reachable, monotonicMs),
    ];
    assert(
      requests.every(({ peer }) => reachable.has(peer)),
      "requests go only to reachable peers",
    );
    // Repeated at every step: the loop keeps only the earliest wake-up, which may be another component's.
    const wakeTimes = [this.synchroniser, this.stateTransfer, this.antiEntropy].map((component) =>
      component.wakeAtMs(monotonicMs),
    );
    return { requests, wakesAtMs: wakeTimes.filter((atMs) => atMs !== undefined) };
  }

  #blockRequests(
    dag: DagMachine,
    reachable: ReadonlySet<Author>,
    monotonicMs: number,
  ): PeerRequest[] {
    if (!this.synchroniser.isDue(monotonicMs)) return [];
    this.#pushGrace.advance(monotonicMs);
    return this.synchroniser
      .requests(dag.admission.missing(), reachable, monotonicMs, (ref) =>
        dag.admission.claimantsOf(ref),
      )
      .map(({ peer, names }) => ({ peer, message: { type: "fetch", refs: names } }));
  }

  #commitRequests(
    dag: DagMachine,
    reachable: ReadonlySet<Author>,
    monotonicMs: number,
  ): PeerRequest[] {
    const lastIndex = dag.lastCommit.index;
    const isProbing = this.#stalledIndex === lastIndex && dag.claimedIndex > lastIndex;
    const endorsedIndex = Math.max(dag.endorsedIndex, isProbing ? lastIndex + 1 : 0);
    const progress = this.#progress;
    if (lastIndex > progress.index) [progress.index, progress.liveMs] = [lastIndex, monotonicMs];
    const sources =
      monotonicMs < progress.liveMs + this.#queueingMs ? new Set<Author>() : reachable;
    const peer = this.stateTransfer.next(
      { lastIndex, endorsedIndex, reachable: sources },
      monotonicMs,
    );
    if (peer === undefined) return [];
    this.#stalledIndex = undefined;
    return [{ peer, message: { type: "sync", after: lastIndex } }];
  }

  /** Requests an inventory when the order stalls: a peer may have a needed block that nothing references. */
  #inventoryRequests(
    dag: DagMachine,
    reachable: ReadonlySet<Author>,
    monotonicMs: number,
  ): PeerRequest[] {
    const { lastCommit, wantsRound, sizes } = dag;
    const isWanted = wantsRound || sizes.suspended > 0;
    const state = { lastCommit: lastCommit.index, isWanted, reachable };
    const peer = this.antiEntropy.next(state, monotonicMs);
    if (peer === undefined) return [];
    this.#stalledIndex = lastCommit.index;
    const startRound = inventoryStartRound(dag, reachable.size + 1);
    assert(startRound >= 0 && startRound <= dag.decidedRound, "all undecided rounds are requested");
    const fromRound = Math.max(startRound, this.#pages.get(peer)?.fromRound ?? 0);
    return [{ peer, message: { type: "inventory-wanted", fromRound } }];
  }
}

/**
 * Returns the first round of the inventory to request. It covers all undecided rounds, and lower ones if they fit the
 * response: a writer whose blocks others refused for a long time, and on which one honest host now builds, has a chain
 * that begins below. Following the references in its blocks alone would fetch one block per round trip.
 */
function inventoryStartRound(dag: DagMachine, writers: number): number {
  const rounds = Math.floor(limits.inventoryRefsMax / writers);
  const deepest = Math.max(0, dag.decidedRound - limits.gcRounds);
  if (dag.round - deepest <= rounds) return deepest;
  // One response cannot hold all of that. Start as low as possible while still reaching the lowest missing block.
  const lowest = dag.admission
    .missing()
    .reduce((least, { round }) => Math.min(least, round), Infinity);
  return lowest > dag.decidedRound ? dag.decidedRound : Math.max(0, lowest - rounds);
}
