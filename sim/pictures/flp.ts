import { leadersOf } from "../../src/core/dag/index.ts";
import { ownBlock } from "../adversaries/adversary.ts";
import type { ConsensusName } from "../consensus/plan.ts";
import { faultKinds, planOf } from "../consensus/plan.ts";
import { World } from "../consensus/world.ts";
import { Timeline } from "./timeline.ts";

/** A network of four writers in which no host fails and no message is lost. */
const faultFree = { n: 4, off: faultKinds, cheats: 0, readers: 0 } as const;
/** Delay of a message that the adversary does not hold back, milliseconds. */
const delayMs = 10;
/** Interval at which the adversary checks who the primary is, milliseconds. Shorter than the delay of a message. */
const pollMs = 2;
/** Longest time that writers of the DAG wait for a leader, milliseconds. */
const leaderTimeoutMs = 250;

/** How long an algorithm was kept from deciding, and how it recovered. */
export interface FlpResult {
  readonly consensus: ConsensusName;
  /** Time without a decision although no message was lost, milliseconds. */
  readonly undecidedMs: number;
  /** Number of successive leaders whose messages came too late. */
  readonly turns: number;
  /** Time from the end of the attack to the first decision, milliseconds. */
  readonly escapeMs: number;
  /** Number of client messages that were ordered in the end. */
  readonly accepted: number;
  /** A picture of the attack. */
  readonly svg: string;
}

/**
 * Demonstrates the impossibility result of Fischer, Lynch and Paterson (1985) on the unmodified hosts. The adversary
 * sees everything, but it neither drops nor forges messages. It delays those of one host at a time, the current leader,
 * until the others have timed out on that host. So nothing is decided for `forMs`. Then delays are bounded.
 */
export async function runFlp(consensus: ConsensusName, forMs = 8000): Promise<FlpResult> {
  const plan = planOf(1, { ...faultFree, consensus });
  const rule = { name: "three", budget: { n: 4, f: 1, c: 0, k: 0 } } as const;
  const world = new World({
    ...plan,
    rule,
    leaders: 1,
    corrupt: new Map(),
    losesQuorum: false,
    syncMs: 1,
  });
  world.links.conditions = { delayMs, tail: 0, clog: 0, cut: 0 };
  const timeline = new Timeline({ fromMs: 850, toMs: 2450 });
  timeline.watch(world);
  const { scheduler, check, writers } = world;
  const adversary = new Adversary(world);
  const isSafe = (): boolean => check.failure === undefined;
  await world.start();
  await scheduler.run(900, isSafe);
  const startMs = scheduler.nowMs;
  for (const writer of writers) {
    const text = `said by ${writer.id}`;
    world.submitted.set(text, writer.id);
    writer.append(Buffer.from(text));
  }
  adversary.begin();
  await scheduler.run(startMs + forMs, isSafe);
  const isUndecided = check.messages.length === 0;
  const undecidedMs = isUndecided ? forMs : 0;
  adversary.end();
  const releasedMs = scheduler.nowMs;
  while (check.messages.length === 0 && scheduler.nowMs < releasedMs + 60_000)
    await scheduler.run(scheduler.nowMs + pollMs, isSafe);
  const escapeMs = scheduler.nowMs - releasedMs;
  await scheduler.run(scheduler.nowMs + 5000, isSafe);
  if (check.failure !== undefined) throw new Error(check.failure);
  return {
    consensus,
    undecidedMs,
    turns: adversary.turns,
    escapeMs,
    accepted: check.messages.length,
    svg: timeline.svg(`${consensus}: nothing is lost, and nothing is decided`),
  };
}

/** Holds back the messages of the current leader, until another host leads. */
class Adversary {
  readonly #world: World;
  #delayed: string | undefined;
  #isOver = false;
  turns = 0;

  constructor(world: World) {
    this.#world = world;
  }

  begin(): void {
    if (this.#isOver) return;
    if (this.#world.plan.consensus === "dag") return this.#delayLeaders();
    const primary = this.#currentPrimary();
    if (primary !== this.#delayed) {
      const before = this.#delayed;
      // By then all others have continued without it.
      this.#world.scheduler.after(2 * delayMs, () => {
        if (before !== this.#delayed) this.#release(before);
      });
      this.#delayed = primary;
      this.turns++;
      this.#world.note("trouble", primary, `${primary} is delayed`);
      for (const { id } of this.#world.writers)
        if (id !== primary) this.#world.links.block(primary, id);
    }
    this.#world.scheduler.after(pollMs, () => this.begin());
  }

  end(): void {
    this.#isOver = true;
    this.#release(this.#delayed);
    this.#delayed = undefined;
  }

  #release(delayed: string | undefined): void {
    for (const { id } of this.#world.writers)
      if (delayed !== undefined && id !== delayed) this.#world.links.unblock(delayed, id);
  }

  /** Delays the leader's block of each round of the DAG until the others have stopped waiting for it. */
  #delayLeaders(): void {
    const { writers } = this.#world;
    for (const writer of writers)
      writer.outgoing = (frame) => {
        const round = this.#isOver ? undefined : ownBlock(writer, frame)?.ref.round;
        const [leader] = round === undefined ? [] : leadersOf(round, writers.length, 1);
        if (leader?.author !== writer.author) return [{ frame }];
        this.turns = Math.max(this.turns, leader.round);
        return [{ frame, extraMs: 2 * leaderTimeoutMs }];
      };
  }

  /**
   * Returns the primary of the lowest view. The delayed host does not count: it receives from the others and may be
   * ahead.
   */
  #currentPrimary(): string {
    const { writers } = this.#world;
    const others = writers.filter(({ id }) => id !== this.#delayed);
    const [{ view = 0, leader = view % writers.length } = {}] = others
      .map(({ machine }) => machine?.vitals.own ?? {})
      .sort((a, b) => (a["view"] ?? 0) - (b["view"] ?? 0));
    return `w${leader}`;
  }
}
