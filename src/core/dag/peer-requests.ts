import { type Author, assert, limits, type Prng } from "../base/index.ts";
import { AntiEntropy, BlockSynchroniser } from "../broadcast/index.ts";
import { LagTimer, type OnItsWay } from "../consensus/index.ts";
import { type Ref, refKey } from "./block.ts";
import type { DagInput } from "./effects.ts";
import type { DagMachine } from "./machine.ts";
import type { DagMessage } from "./messages.ts";
import { PushGrace } from "./push-grace.ts";

/** Time that live blocks have to make a commit for which f+1 writers have voted, milliseconds. */
const lagGraceMs = 500;

interface PeerRequest {
  readonly peer: Author;
  readonly message: DagMessage;
}

assert(
  limits.inventoryRefsMax >= limits.committeeWritersMax,
  "an inventory can hold a round of all writers",
);

/** Decides what a writer requests from which peer: missing blocks and inventories. It also notices a lag. */
export class PeerRequests {
  readonly synchroniser: BlockSynchroniser<Ref>;
  readonly #lag = new LagTimer(lagGraceMs);
  readonly antiEntropy: AntiEntropy = new AntiEntropy();
  readonly #pushGrace = new PushGrace();
  readonly #f: number;
  /** While this host's own line is full, a request would only add a copy of what is queued there. */
  #queueingMs = 0;
  /** The newest commit, and when blocks last led to one without a state transfer. */
  readonly #progress = { index: 0, liveMs: Number.NEGATIVE_INFINITY };
  /** Peer → the round at which the next page of its inventory starts. Bound: one per writer. */
  readonly #nextPages = new Map<Author, number>();

  constructor(random: Prng, f: number, inTransitMs: OnItsWay = () => 0) {
    this.#f = f;
    this.synchroniser = new BlockSynchroniser(random, refKey, {
      f,
      windowSize: 3,
      graceMs: (ref) =>
        Math.max(
          inTransitMs(ref.author),
          this.#pushGrace.grant(ref),
          this.#pushGrace.mayArrive(ref) ? this.#queueingMs : 0,
        ),
    });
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
  onInventory(peer: Author, refs: readonly Ref[]): void {
    const lastRound = refs[limits.inventoryRefsMax - 1]?.round ?? 0;
    this.#nextPages.set(peer, lastRound === refs[0]?.round ? (lastRound + 1) % 2 ** 32 : lastRound);
  }

  /** Forgets the open requests to a peer, because its link is gone. */
  forget(peer: Author): void {
    this.synchroniser.forget(peer);
    this.antiEntropy.forget(peer);
    this.#nextPages.delete(peer);
    this.#pushGrace.forget(peer);
  }

  /** Returns the requests that are due, and when to poll again. Called after every input. */
  poll(
    dag: DagMachine,
    reachable: ReadonlySet<Author>,
    monotonicMs: number,
  ): {
    readonly requests: readonly PeerRequest[];
    readonly isLagging: boolean;
    readonly wakesAtMs: readonly number[];
  } {
    this.synchroniser.windows.advance(monotonicMs);
    this.#queueingMs = this.synchroniser.windows.queueingMs(this.#f);
    const requests = [
      ...this.#blockRequests(dag, reachable, monotonicMs),
      ...this.#inventoryRequests(dag, reachable, monotonicMs),
    ];
    assert(
      requests.every(({ peer }) => reachable.has(peer)),
      "requests go only to reachable peers",
    );
    const isLagging = this.#isLagging(dag, monotonicMs);
    // Repeated at every step: the loop keeps only the earliest wake-up, which may be another component's.
    const wakeTimes = [this.synchroniser, this.antiEntropy].map((component) =>
      component.wakeAtMs(monotonicMs),
    );
    const wakesAtMs = [...wakeTimes, this.#lag.wakeAtMs].filter((atMs) => atMs !== undefined);
    return { requests, isLagging, wakesAtMs };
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

  #isLagging({ lastCommit: { index }, endorsedIndex }: DagMachine, monotonicMs: number): boolean {
    const progress = this.#progress;
    if (index > progress.index) [progress.index, progress.liveMs] = [index, monotonicMs];
    const isDue = this.#lag.poll({ index, others: endorsedIndex }, monotonicMs);
    return isDue && monotonicMs >= progress.liveMs + this.#queueingMs;
  }

  /**
   * While the order stalls, fetches every block of each peer above the horizon, page by page and again and again. Of
   * those that this host lacks, the one that an honest peer admitted first needs no other. So each pass admits a block,
   * whatever the quotas for suspended blocks hold, until this host has the peer's decisions and horizon.
   */
  #inventoryRequests(
    dag: DagMachine,
    reachable: ReadonlySet<Author>,
    monotonicMs: number,
  ): PeerRequest[] {
    const { lastCommit, wantsRound, sizes } = dag;
    const isWanted = wantsRound || sizes.suspended > 0;
    const isReady = (peer: Author): boolean =>
      !this.#nextPages.has(peer) || !dag.admission.isFetchingInventory(peer);
    const ready = new Set([...reachable].filter(isReady));
    const state = { lastCommit: lastCommit.index, isWanted, reachable: ready };
    const peer = this.antiEntropy.next(state, monotonicMs);
    if (peer === undefined) return [];
    const fromRound = Math.max(dag.horizon, this.#nextPages.get(peer) ?? 0);
    return [{ peer, message: { type: "inventory-wanted", fromRound } }];
  }
}
