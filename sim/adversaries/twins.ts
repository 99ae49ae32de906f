import {
  Author,
  type Digest,
  Digest as digestOf,
  type PublicKey,
} from "../../src/core/base/index.ts";
import { segmentOf } from "../../src/core/consensus/index.ts";
import {
  commitRule,
  type DagConfig,
  type DagEffect,
  type DagInput,
  DagMachine,
  type Ref,
  type VerifiedBlock,
} from "../../src/core/dag/index.ts";

/** Four writers, one of which runs twice. */
const writers = 4;
const instances = writers + 1;
/** Number of partitions of the five instances into two sides. Instance 1 is always on side 0. */
export const splitsPerRound = 2 ** (instances - 1);
const signature = new Uint8Array(64);
const timeoutMs = 300;
/** The first blocks of a writer carry no payload, so twins do not differ in them. */
const emptyRounds = 2;
/** No scenario needs more rounds. One that runs longer fails for lack of liveness. */
const roundsMax = 40;

/** Result of a scenario. */
export interface TwinsOutcome {
  /** Undefined if the honest writers agree, all payload is ordered, and each of them has evidence against the twins. */
  readonly failure: string | undefined;
  readonly rounds: number;
}

interface Delivery {
  readonly to: number;
  readonly from: number;
  readonly block: VerifiedBlock;
  readonly delivery: "pushed" | "fetched";
}

interface Instance {
  readonly author: Author;
  readonly machine: DagMachine;
  readonly digests: Digest[];
  readonly texts: string[];
  hasTimer: boolean;
  hasEvidence: boolean;
  violation: string | undefined;
}

export function twinsConfig(leadersPerRound: number): DagConfig {
  const rule = commitRule("three", { n: writers, f: 1, c: 0, k: 0 });
  if (!rule.ok) throw new Error(rule.error.detail);
  return {
    group: digestOf("ab".repeat(32)),
    epoch: 0,
    keys: Array.from({ length: writers }, (_, i) => `${i}`.repeat(64) as PublicKey),
    rule: rule.value,
    leadersPerRound,
    genesisTimeMs: 1000,
    gcRounds: 50,
  };
}

/** Returns the side of an instance in a split: one bit each, except for instance 1, which is always on side 0. */
function sideOf(split: number, instance: number): number {
  if (instance === 1) return 0;
  return (split >> (instance === 0 ? 0 : instance - 1)) & 1;
}

/** Returns the split with the two copies exchanged. */
export function swapCopies(split: number): number {
  const [first, second] = [split & 1, (split >> 3) & 1];
  return (split & 0b0110) | second | (first << 3);
}

/**
 * One scenario of Twins (Bano et al. 2020) for this protocol. At first, blocks of the r-th round with payload reach
 * only the instances on the same side of `splits[r − 1]`. When no messages are left, timeouts fire; after them the
 * lowest partitioned round is healed. The state machines are the real ones, without signatures.
 */
export class TwinsScenario {
  readonly #config: DagConfig;
  readonly #splits: readonly number[];
  readonly #instances: Instance[] = [];
  readonly #queue: Delivery[] = [];
  #delayed: Delivery[] = [];
  #nowMs = 1000;
  /** A batch was accepted or evidence against the twins was found, so the scenario may be over. */
  #hasProgress = false;

  /** `twin` is the author that runs twice. Authors are numbered from it on, so that leaders differ. */
  constructor(config: DagConfig, splits: readonly number[], twin: number) {
    this.#config = config;
    this.#splits = splits;
    for (let i = 0; i < instances; i++)
      this.#instances.push(this.#createInstance(Author((twin + (i % writers)) % writers)));
  }

  #createInstance(author: Author): Instance {
    const machine = new DagMachine({
      config: this.#config,
      pacing: { leaderTimeoutMs: timeoutMs - 50, minRoundMs: 0 },
      signer: { author, sign: () => signature },
      recovery: { blocks: [], commits: [], signedRound: 0, maySign: true },
    });
    return {
      author,
      machine,
      digests: [],
      texts: [],
      hasTimer: false,
      hasEvidence: false,
      violation: undefined,
    };
  }

  run(): TwinsOutcome {
    for (const [i, { author }] of this.#instances.entries()) {
      const others = this.#config.keys.map((_, other) => Author(other));
      const authors = new Set(others.filter((other) => other !== author));
      this.#step(i, { type: "start" });
      this.#step(i, { type: "submit", ticket: 1, segment: segmentOf(0, [Buffer.from(`by ${i}`)]) });
      this.#step(i, { type: "reachable", authors });
    }
    while (this.#advance());
    return this.#outcome();
  }

  /**
   * Whether the honest writers have everything and all rounds are healed. The copies would run forever, since nothing
   * takes time in this model.
   */
  get #isOver(): boolean {
    if (this.#instances.some(({ machine }) => machine.round > roundsMax)) return true;
    return this.#delayed.length === 0 && findViolation(this.#honest) === undefined;
  }

  get #honest(): readonly Instance[] {
    return this.#instances.slice(1, writers);
  }

  /**
   * Delivers all messages, then fires timeouts, then heals the lowest partitioned round. Returns false when nothing is
   * left to do.
   */
  #advance(): boolean {
    for (let next = this.#queue.shift(); next !== undefined; next = this.#queue.shift()) {
      this.#hasProgress = false;
      this.#deliver(next);
      if (this.#hasProgress && this.#isOver) return false;
    }
    const due = this.#instances.flatMap((instance, i) => (instance.hasTimer ? [i] : []));
    if (due.length > 0) {
      this.#nowMs += timeoutMs;
      for (const i of due) {
        (this.#instances[i] as Instance).hasTimer = false;
        this.#step(i, { type: "tick" });
      }
      if (this.#queue.length > 0) return true;
    }
    const lowest = Math.min(...this.#delayed.map(({ block }) => block.ref.round));
    this.#queue.push(...this.#delayed.filter(({ block }) => block.ref.round === lowest));
    this.#delayed = this.#delayed.filter(({ block }) => block.ref.round > lowest);
    return this.#queue.length > 0;
  }

  #deliver({ to, from, block, delivery }: Delivery): void {
    const sender = this.#instances[from]?.author ?? Author(0);
    this.#step(to, { type: "block", block, from: sender, delivery }, from);
  }

  #step(i: number, input: DagInput, from = i): void {
    const instance = this.#instances[i] as Instance;
    for (const effect of instance.machine.step(input, this.#nowMs)) this.#perform(i, effect, from);
  }

  #perform(i: number, effect: DagEffect, from: number): void {
    const instance = this.#instances[i] as Instance;
    switch (effect.type) {
      case "broadcast":
        return this.#broadcast(i, effect.block);
      case "missing":
        for (const ref of effect.refs) this.#fetch(i, ref, from);
        return;
      case "wake":
        instance.hasTimer = true;
        return;
      case "accept":
        this.#hasProgress = true;
        instance.digests.push(effect.batch.digest);
        for (const { segments } of effect.batch.payloads)
          for (const { data } of segments) instance.texts.push(Buffer.from(data).toString());
        return;
      case "equivocation":
        this.#hasProgress = true;
        instance.hasEvidence = true;
        return;
      case "violation":
        instance.violation = effect.detail;
        return;
      default:
        return;
    }
  }

  #broadcast(from: number, block: VerifiedBlock): void {
    const split = this.#splits[block.ref.round - 1 - emptyRounds];
    for (const [to, { author }] of this.#instances.entries()) {
      if (author === block.ref.author) continue;
      const delivery: Delivery = { to, from, block, delivery: "pushed" };
      const isPartitioned = split !== undefined && sideOf(split, from) !== sideOf(split, to);
      if (isPartitioned) this.#delayed.push(delivery);
      else this.#queue.push(delivery);
    }
  }

  /** Fetches a block from the instance that referenced it, or else from any that has it. */
  #fetch(to: number, ref: Ref, referrer: number): void {
    for (const from of [referrer, ...this.#instances.keys()]) {
      const block = this.#instances[from]?.machine.block(ref);
      if (block === undefined) continue;
      return void this.#queue.push({ to, from, block, delivery: "fetched" });
    }
  }

  #outcome(): TwinsOutcome {
    const rounds = Math.max(...this.#honest.map(({ machine }) => machine.round));
    return { failure: findViolation(this.#honest), rounds };
  }
}

/**
 * Checks I1 and I2 among the honest writers. Since everything is healed, each of them must also have every honest
 * payload, and evidence against the twins.
 */
function findViolation(honest: readonly Instance[]): string | undefined {
  const longest = honest.reduce((a, b) => (b.digests.length > a.digests.length ? b : a));
  for (const { author, digests, texts, hasEvidence, violation } of honest) {
    if (violation !== undefined) return `writer ${author}: ${violation}`;
    const fork = digests.findIndex((digest, i) => digest !== longest.digests[i]);
    if (fork >= 0) return `writers ${author} and ${longest.author} differ at commit ${fork + 1}`;
    const missing = [1, 2, 3].filter((i) => !texts.includes(`by ${i}`));
    if (missing.length > 0) return `writer ${author} lacks the payload of ${missing.join(", ")}`;
    if (!hasEvidence) return `writer ${author} has no evidence against the twins`;
  }
  return undefined;
}
