import { Author, assert, Digest, Prng } from "../../src/core/base/index.ts";
import { type ConsensusEffect, type Protocol, segmentOf } from "../../src/core/consensus/index.ts";
import { sha256Text } from "../../src/core/crypto/index.ts";
import { configOf, pbft } from "../../src/core/pbft/index.ts";
import { createSignatures } from "../kernel/crypto.ts";
import { Scheduler } from "../kernel/scheduler.ts";
import { BareWriter, type Surroundings } from "./bare-writer.ts";
import { type Delayed, SlowDown } from "./slow-down.ts";

/** The times from a submission until all honest writers have ordered it, milliseconds. */
export interface Latency {
  readonly medianMs: number;
  readonly slowestMs: number;
}

/** The delay of a link between honest writers, milliseconds. Faulty ones are next to everybody. */
const linkMs = 75;
/** Bytes per millisecond of an uplink: 50 Mbit/s, and 1 Mbit/s. */
const rates = { usual: 6250, slow: 125 };
/** Submissions that let the writers adapt to the faulty ones, and those that are timed. */
const submissions = { warmUp: 15, timed: 15 };
/** A submission that takes longer counts as never ordered, milliseconds. */
const giveUpMs = 120_000;

/**
 * Times small submissions of honest writers on wide-area links, while f writers slow them down as well as a seed lets
 * them. In some seeds, one honest uplink is slow, or the timeouts have grown before.
 */
export function exploreLatency(seed: number, writers: number): Promise<Latency> {
  return new LatencyWorld(seed, writers).run();
}

/**
 * Cuts off one honest writer, while f writers withhold their votes and drive the others from round to round. Returns the
 * time from its return until a submission is ordered, milliseconds.
 */
export function exploreOutage(seed: number, writers: number, outageMs: number): Promise<number> {
  return new LatencyWorld(seed, writers).recover(outageMs);
}

class LatencyWorld implements Surroundings {
  readonly scheduler = new Scheduler();
  readonly signatures = createSignatures(false);
  readonly protocol: Protocol;
  readonly #random: Prng;
  readonly #writers: readonly BareWriter[];
  readonly #honest: readonly BareWriter[];
  readonly #faulty: ReadonlyMap<BareWriter, SlowDown>;
  readonly #slow: BareWriter | undefined;
  /** Writer → when its uplink is free again. */
  readonly #freeMs = new Map<BareWriter, number>();
  /** Honest writer → the number of honest submissions that it has ordered. */
  readonly #ordered = new Map<BareWriter, number>();
  #linkMs = linkMs;
  #cutOff: BareWriter | undefined;
  #submitted = 0;

  constructor(seed: number, n: number) {
    const random = new Prng(seed);
    const f = Math.floor((n - 1) / 3);
    const authors = Array.from({ length: n }, (_, i) => Author(i));
    const signers = authors.map((author) => this.signatures.signer(`w${author} block`));
    const keys = signers.map(({ publicKey }) => publicKey);
    const epoch = {
      group: Digest(sha256Text(`${seed}`)),
      epoch: 0,
      keys,
      startMs: 0,
      batchesBefore: 0,
    };
    const configured = pbft.configure({}, { n, f, c: 0, k: 0 });
    assert(configured.ok, "the committee tolerates f faults");
    this.protocol = configured.value.protocolOf(epoch);
    const config = configOf({
      ...epoch,
      f,
      quorum: n - f,
      genesisDigest: this.protocol.genesisDigest,
    });
    this.#random = random;
    this.#writers = authors.map((author) => new BareWriter(`w${author}`, author, this));
    const shuffled = random.shuffled(this.#writers);
    this.#honest = shuffled.slice(f);
    this.#faulty = new Map(
      shuffled.slice(0, f).map((writer) => {
        const { sign } = this.signatures.signer(`${writer.id} block`);
        return [writer, new SlowDown(random, { config, self: writer.author, sign })];
      }),
    );
    this.#slow = random.chance(0.4) ? this.#honest[0] : undefined;
  }

  #start(): void {
    for (const writer of this.#writers) writer.start();
    for (const writer of this.#writers) this.#link(writer, "peer-up");
  }

  /** Tells a writer and each later one of their link; or each other one, if it is cut off. */
  #link(writer: BareWriter, type: "peer-up" | "peer-down"): void {
    for (const other of this.#writers) {
      if (other === writer || (other.author < writer.author && writer !== this.#cutOff)) continue;
      writer.step({ type, peer: other.author });
      other.step({ type, peer: writer.author });
    }
  }

  async recover(outageMs: number): Promise<number> {
    const [away, present] = this.#honest;
    assert(away !== undefined && present !== undefined, "several writers are honest");
    this.#start();
    await this.#time(1 + this.#random.below(this.#writers.length));
    for (const tactics of this.#faulty.values()) tactics.abstain();
    this.#cutOff = away;
    this.#link(away, "peer-down");
    this.#submit(present);
    await this.#raceRounds(outageMs);
    if (this.#random.chance(0.5)) away.start();
    this.#link(away, "peer-up");
    this.#cutOff = undefined;
    return this.#awaitOrder();
  }

  /** The faulty writers announce the honest ones' round, or the next. In the end they stay in one that they lead. */
  async #raceRounds(forMs: number): Promise<void> {
    const { scheduler } = this;
    const endMs = scheduler.nowMs + forMs;
    const [lead, stayMs] = [Number(this.#random.chance(0.7)), 1500 + this.#random.below(forMs / 2)];
    const faulty = [...this.#faulty.keys()].map(({ author }): number => author);
    for (let announced = 0; scheduler.nowMs < endMs;) {
      const present = this.#honest.filter((writer) => writer !== this.#cutOff);
      const views = present.map(({ consensus }) => consensus?.vitals.own ?? {});
      const [{ view = 0, leader = -1 } = {}] = views.toSorted(
        (a, b) => (a["view"] ?? 0) - (b["view"] ?? 0),
      );
      const stays = endMs - scheduler.nowMs < stayMs && faulty.includes(leader);
      const round = stays ? view : view + lead;
      if (round > announced) this.#announce(round);
      announced = Math.max(announced, round);
      await scheduler.run(scheduler.nowMs + 20, () => true);
    }
  }

  #announce(round: number): void {
    for (const to of this.#honest)
      for (const [from, tactics] of this.#faulty) {
        const frame = tactics.roundChange((to.consensus?.progress.lastCommit ?? 0) + 1, round);
        this.#deliver(from, to, { frame, delayMs: 1 });
      }
  }

  async run(): Promise<Latency> {
    this.#start();
    for (const writer of this.#faulty.keys()) this.#flood(writer);
    if (this.#random.chance(0.4)) {
      this.#linkMs = 2000;
      await this.#time(3);
      this.#linkMs = linkMs;
    }
    await this.#time(submissions.warmUp);
    const timesMs = (await this.#time(submissions.timed)).toSorted((a, b) => a - b);
    return { medianMs: timesMs[timesMs.length >> 1] ?? 0, slowestMs: timesMs.at(-1) ?? 0 };
  }

  async #time(count: number): Promise<readonly number[]> {
    const timesMs: number[] = [];
    while (timesMs.length < count && (timesMs.length === 0 || this.#isOrdered)) {
      await this.scheduler.run(this.scheduler.nowMs + this.#random.below(1000), () => true);
      this.#submit(this.#honest[(this.#submitted + 1) % this.#honest.length]);
      timesMs.push(await this.#awaitOrder());
    }
    return timesMs;
  }

  #submit(writer: BareWriter | undefined): void {
    const ticket = ++this.#submitted;
    writer?.step({ type: "submit", ticket, segment: segmentOf(0, [Buffer.from(`${ticket}`)]) });
  }

  get #isOrdered(): boolean {
    return this.#honest.every((writer) => this.#ordered.get(writer) === this.#submitted);
  }

  async #awaitOrder(): Promise<number> {
    const startMs = this.scheduler.nowMs;
    await this.scheduler.run(startMs + giveUpMs, () => !this.#isOrdered);
    return this.#isOrdered ? this.scheduler.nowMs - startMs : Number.POSITIVE_INFINITY;
  }

  /** Keeps a faulty writer's queue filled. */
  #flood(writer: BareWriter): void {
    const bytes = this.#faulty.get(writer)?.messageBytes ?? 0;
    if (bytes === 0) return;
    if ((writer.consensus?.vitals.pendingBytes ?? 0) <= bytes + 200) {
      const pieces = Math.ceil(bytes / 60_000);
      const segment = segmentOf(0, Array(pieces).fill(Buffer.alloc(Math.ceil(bytes / pieces))));
      writer.step({ type: "submit", ticket: 0, segment });
    }
    this.scheduler.after(100, () => this.#flood(writer));
  }

  perform(writer: BareWriter, effect: ConsensusEffect): void {
    if (effect.type === "send") this.#send(writer, effect.peer, effect.frame);
    if (effect.type === "broadcast")
      for (const { author } of this.#writers)
        if (author !== writer.author && !effect.except?.includes(author))
          this.#send(writer, author, effect.frame);
    if (effect.type === "serve-records")
      this.#send(writer, effect.peer, this.protocol.recordsFrame(writer.read(effect.names)));
    if (effect.type === "lag") this.scheduler.after(2 * this.#linkMs, () => this.#catchUp(writer));
    if (effect.type !== "accept") return;
    const honest = effect.batch.payloads.filter(({ author }) =>
      this.#honest.some((one) => one.author === author),
    );
    this.#ordered.set(writer, (this.#ordered.get(writer) ?? 0) + honest.length);
  }

  #catchUp(writer: BareWriter): void {
    for (const source of this.#honest) writer.fetchFrom(source);
  }

  #send(from: BareWriter, peer: Author, genuine: Uint8Array): void {
    const to = this.#writers[peer];
    const { nowMs } = this.scheduler;
    if (to === undefined) return;
    const altered = this.#faulty.get(from)?.alter(genuine, peer);
    for (const { frame, delayMs } of altered ?? [])
      this.#deliver(from, to, { frame, delayMs: 1 + delayMs });
    if (altered !== undefined) return;
    this.#faulty.get(to)?.onReceived(genuine);
    const rate = from === this.#slow ? rates.slow : rates.usual;
    const sentMs = Math.max(nowMs, this.#freeMs.get(from) ?? 0) + genuine.length / rate;
    this.#freeMs.set(from, sentMs);
    const delayMs = sentMs - nowMs + (this.#faulty.has(to) ? 1 : this.#linkMs);
    this.#deliver(from, to, { frame: genuine, delayMs });
  }

  #deliver(from: BareWriter, to: BareWriter, { frame, delayMs }: Delayed): void {
    this.scheduler.after(delayMs, () => {
      if (from !== this.#cutOff && to !== this.#cutOff)
        to.step({ type: "message", peer: from.author, frame });
    });
  }
}
