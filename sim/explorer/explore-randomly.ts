import { Author, assert, Digest, defined, Prng } from "../../src/core/base/index.ts";
import {
  type AcceptedBatch,
  type ConsensusEffect,
  type Protocol,
  segmentOf,
} from "../../src/core/consensus/index.ts";
import { sha256Text } from "../../src/core/crypto/index.ts";
import {
  conflictOf,
  decodeMessage,
  encodeMessage,
  pbft,
  type Vote,
} from "../../src/core/pbft/index.ts";
import { Rewriter } from "../adversaries/rewrite.ts";
import { createSignatures } from "../kernel/crypto.ts";
import { Scheduler } from "../kernel/scheduler.ts";
import { BareWriter, type Surroundings } from "./bare-writer.ts";

/** The result of one seed. */
export interface RandomRun {
  readonly failure: string | undefined;
  readonly heights: number;
  /** The rare states that it has reached. */
  readonly reached: ReadonlySet<string>;
}

/** One direction of a link. It keeps frames in order. */
interface Link {
  readonly to: BareWriter;
  lastMs: number;
}

const chaosMs = 30_000;
/** The time that the honest writers get for each step after the chaos. */
const progressMs = 120_000;

/**
 * Runs whole instances of the algorithm while frames are lost and delayed, links break, and writers restart or lose their
 * disks. In most seeds, f writers also run twice and alter their messages. Then those f stop, and the honest writers
 * alone must order all that they have pending.
 */
export function exploreRandomly(seed: number, writers: number): Promise<RandomRun> {
  return new RandomWorld(seed, writers).run();
}

/** A twin that saw the other's vote would stop signing. */
function withoutEcho(frame: Uint8Array): Uint8Array {
  const message = decodeMessage(frame);
  if (!message.ok || message.value.type !== "status") return frame;
  return encodeMessage({ ...message.value, echo: null });
}

class RandomWorld implements Surroundings {
  readonly scheduler = new Scheduler();
  readonly signatures = createSignatures(false);
  readonly protocol: Protocol;
  readonly #random: Prng;
  readonly #rewriter: Rewriter;
  readonly #honest: readonly BareWriter[];
  /** Two instances of each Byzantine writer. */
  readonly #twins: readonly (readonly BareWriter[])[];
  /** The writers that may recover at once, so that every quorum still has an honest and intact one. */
  readonly #spare: number;
  /** The writers that have voted during a recovery. */
  readonly #seconders = new Set<Author>();
  readonly #links = new Map<BareWriter, Map<Author, Link>>();
  readonly #digests = new Map<number, string>();
  /** Author and height → the votes that an honest writer has sent, by their signatures. */
  readonly #votes = new Map<string, Map<string, Vote>>();
  /** The tickets of each running process that are not ordered yet, oldest first. */
  readonly #pending = new Map<BareWriter, number[]>();
  readonly #ordered = new Set<number>();
  readonly #reached = new Set<string>();
  #chaos: { readonly loss: number; readonly delayMs: number; readonly rewriting: number };
  #tickets = 0;
  #failure: string | undefined;

  constructor(seed: number, n: number) {
    const random = new Prng(seed);
    const f = Math.floor((n - 1) / 3);
    const authors = random.shuffled(Array.from({ length: n }, (_, i) => Author(i)));
    const keys = authors.map((_, i) => this.signatures.signer(`w${i} block`).publicKey);
    const configured = pbft.configure({}, { n, f, c: 0, k: 0 });
    assert(configured.ok, "the committee tolerates f faults");
    const group = Digest(sha256Text(`${seed}`));
    this.protocol = configured.value.protocolOf({
      group,
      epoch: 0,
      keys,
      startMs: 0,
      batchesBefore: 0,
    });
    this.#random = random;
    this.#rewriter = new Rewriter(random);
    const byzantine = random.chance(0.7) ? f : 0;
    this.#spare = n - f - 1 - byzantine;
    this.#honest = authors
      .slice(byzantine)
      .map((author) => new BareWriter(`w${author}`, author, this));
    this.#twins = authors.slice(0, byzantine).map((author) => {
      this.signatures.compromise(`w${author}`);
      return ["a", "b"].map((twin) => new BareWriter(`w${author}${twin}`, author, this));
    });
    this.#chaos = {
      loss: this.#pick([0, 0.02, 0.2]),
      delayMs: this.#pick([20, 200, 1000]),
      rewriting: this.#pick([0, 0.02, 0.3]),
    };
  }

  #pick<T>(items: readonly T[]): T {
    return items[this.#random.below(items.length)] as T;
  }

  async run(): Promise<RandomRun> {
    try {
      await this.#runPhases();
    } catch (error) {
      this.#fail(error instanceof Error ? (error.stack ?? "") : String(error));
    }
    return { failure: this.#failure, heights: this.#digests.size, reached: this.#reached };
  }

  async #runPhases(): Promise<void> {
    const all = [...this.#honest, ...this.#twins.flat()];
    for (const writer of all) this.#restart(writer);
    while (this.scheduler.nowMs < chaosMs) {
      this.#disturb(this.#pick(all));
      await this.#runFor(this.#random.below(400));
    }
    this.#chaos = { loss: 0, delayMs: this.#pick([20, 200, 1500]), rewriting: 0 };
    // A writer that has lost its disk needs n−f others, so the Byzantine ones help once more.
    for (const twin of this.#twins.flat()) this.#stop(twin);
    for (const [twin] of this.#twins) this.#restart(defined(twin, "an instance"));
    await this.#until(
      "a writer does not recover",
      (writer) => writer.consensus?.isCurrent === true,
    );
    for (const twin of this.#twins.flat()) this.#stop(twin);
    for (const writer of this.#honest) this.#submit(writer);
    await this.#until(
      "a submission is not ordered",
      (writer) => this.#pending.get(writer)?.length === 0,
    );
  }

  #runFor(ms: number): Promise<void> {
    return this.scheduler.run(this.scheduler.nowMs + ms, () => true);
  }

  async #until(failure: string, holds: (writer: BareWriter) => boolean): Promise<void> {
    const endMs = this.scheduler.nowMs + progressMs;
    while (!this.#honest.every(holds) && this.#failure === undefined) {
      if (this.scheduler.nowMs > endMs) return this.#fail(`${failure}: ${this.#describe()}`);
      await this.#runFor(3000);
      for (const writer of [...this.#honest, ...this.#twins.flat()])
        writer.fetchFrom(this.#pick(this.#honest));
    }
  }

  #describe(): string {
    const running = [...this.#honest, ...this.#twins.flat()].flatMap(({ id, consensus }) => {
      if (consensus === undefined) return [];
      const { lastCommit, own, isSigning } = consensus.vitals;
      return `${id} at ${lastCommit + 1}/${own["view"]}${isSigning ? "" : ", recovering"}`;
    });
    return running.join("; ");
  }

  #fail(detail: string): void {
    this.#failure ??= `at ${Math.round(this.scheduler.nowMs)} ms: ${detail}`;
  }

  // ── faults ──

  #disturb(writer: BareWriter): void {
    const draw = this.#random.below(100);
    if (draw < 70) return this.#submit(writer);
    if (draw < 80) return writer.fetchFrom(this.#pick(this.#honest));
    if (draw < 90) return this.#relink(writer);
    if (draw < 98) return this.#restart(writer);
    for (const one of this.#random.shuffled(this.#honest).slice(0, 1 + this.#random.below(2)))
      this.#wipe(one);
  }

  #wipe(writer: BareWriter): void {
    const recovering = this.#honest.filter(({ consensus }) => !consensus?.vitals.isSigning);
    if (recovering.length >= this.#spare) return;
    this.#reached.add("a lost disk");
    writer.wipe();
    this.#restart(writer);
  }

  #submit(writer: BareWriter): void {
    const ticket = ++this.#tickets;
    const message = Buffer.alloc(this.#random.chance(0.2) ? 20_000 : 4);
    message.writeUInt32BE(ticket);
    this.#pending.get(writer)?.push(ticket);
    writer.step({ type: "submit", ticket, segment: segmentOf(0, [message]) });
  }

  #stop(writer: BareWriter): void {
    writer.consensus = undefined;
    for (const peer of [...(this.#links.get(writer)?.keys() ?? [])]) this.#unlink(writer, peer);
  }

  #restart(writer: BareWriter): void {
    this.#stop(writer);
    this.#links.set(writer, new Map());
    this.#pending.set(writer, []);
    writer.start();
    this.#relink(writer);
  }

  #unlink(writer: BareWriter, peer: Author): void {
    const other = this.#links.get(writer)?.get(peer)?.to;
    if (other === undefined) return;
    this.#links.get(writer)?.delete(peer);
    this.#links.get(other)?.delete(writer.author);
    writer.step({ type: "peer-down", peer });
    other.step({ type: "peer-down", peer: writer.author });
  }

  /** Gives a writer new links. Of two twins, it reaches either. */
  #relink(writer: BareWriter): void {
    const running = (instances: readonly BareWriter[]) =>
      instances.filter(
        ({ consensus, author }) => consensus !== undefined && author !== writer.author,
      );
    const twins = this.#twins.flatMap((pair) => this.#random.shuffled(running(pair)).slice(0, 1));
    for (const other of [...running(this.#honest), ...twins]) {
      this.#unlink(writer, other.author);
      this.#unlink(other, writer.author);
      this.#links.get(writer)?.set(other.author, { to: other, lastMs: 0 });
      this.#links.get(other)?.set(writer.author, { to: writer, lastMs: 0 });
      writer.step({ type: "peer-up", peer: other.author });
      other.step({ type: "peer-up", peer: writer.author });
    }
  }

  // ── effects ──

  perform(writer: BareWriter, effect: ConsensusEffect): void {
    if (this.#honest.includes(writer)) this.#check(writer, effect);
    if (effect.type === "send") this.#carry(writer, effect.peer, effect.frame);
    if (effect.type === "broadcast")
      for (const peer of this.#links.get(writer)?.keys() ?? [])
        if (!effect.except?.includes(peer)) this.#carry(writer, peer, effect.frame);
    if (effect.type === "serve-records")
      this.#carry(writer, effect.peer, this.protocol.recordsFrame(writer.read(effect.names)));
    if (effect.type === "lag")
      this.scheduler.after(100, () => writer.fetchFrom(this.#pick(this.#honest)));
  }

  #carry(from: BareWriter, peer: Author, genuine: Uint8Array): void {
    const { loss, delayMs, rewriting } = this.#chaos;
    const link = this.#links.get(from)?.get(peer);
    if (link === undefined || this.#random.chance(loss)) return;
    const isAltered = !this.#honest.includes(from) && this.#random.chance(rewriting);
    const positions = [link.to.consensus?.progress.lastCommit ?? 0];
    const shown = this.#honest.includes(link.to) ? genuine : withoutEcho(genuine);
    const frame = isAltered ? this.#rewriter.rewrite(shown, positions) : shown;
    const { nowMs } = this.scheduler;
    link.lastMs = Math.max(link.lastMs + 0.001, nowMs + 1 + this.#random.below(delayMs));
    this.scheduler.after(link.lastMs - nowMs, () => {
      if (this.#links.get(from)?.get(peer) === link && link.to.consensus?.isMessage(frame))
        link.to.step({ type: "message", peer: from.author, frame });
    });
  }

  // ── invariants of an honest writer ──

  #check(writer: BareWriter, effect: ConsensusEffect): void {
    if (effect.type === "accept") this.#checkBatch(writer, effect.batch);
    if (effect.type === "broadcast") this.#checkVote(writer, effect.frame);
    if (effect.type === "violation") this.#fail(`${writer.id} reports a fork`);
    if (effect.type === "serve-records") this.#reached.add("a fetch");
    if (effect.type === "fault") this.#checkBlame(writer, effect.peer, effect.detail);
    if (effect.type !== "misbehaviour") return;
    const finding = this.protocol.judge(effect.proof, this.signatures.verifier);
    if (!finding.ok) return this.#fail(`${writer.id} reports an invalid proof`);
    this.#reached.add("a conviction");
    this.#checkBlame(writer, finding.value.author, finding.value.deed);
  }

  #checkBlame({ id }: BareWriter, blamed: Author, detail: string): void {
    if (!this.#seconders.has(blamed) && this.#honest.some(({ author }) => author === blamed))
      this.#fail(`${id} blames the honest w${blamed}: ${detail}`);
  }

  #checkVote({ id, author, consensus }: BareWriter, frame: Uint8Array): void {
    const message = decodeMessage(frame);
    if (!message.ok) return this.#fail(`${id} sends an unreadable message`);
    if (!("vote" in message.value)) return;
    // It may contradict a vote that it has forgotten.
    if (consensus?.vitals.isSigning === false) {
      this.#reached.add("a seconded vote");
      return void this.#seconders.add(author);
    }
    const { vote } = message.value;
    if (vote.phase === "round-change" && vote.prepared) this.#reached.add("a prepared round fails");
    const key = `${id} ${vote.height}`;
    const earlier = this.#votes.get(key) ?? new Map<string, Vote>();
    for (const deed of [...earlier.values()].flatMap((other) => conflictOf(vote, other) ?? []))
      this.#fail(`${id} ${deed}`);
    this.#votes.set(key, earlier.set(Buffer.from(vote.signature).toString("hex"), vote));
  }

  #checkBatch(writer: BareWriter, { index, digest, payloads }: AcceptedBatch): void {
    const known = this.#digests.get(index);
    if (known !== undefined && known !== digest)
      this.#fail(`${writer.id} has another batch ${index}`);
    this.#digests.set(index, digest);
    for (const ticket of payloads.flatMap(({ tickets }) => tickets))
      if (this.#pending.get(writer)?.shift() !== ticket)
        this.#fail(`${writer.id} reorders ${ticket}`);
    for (const [name, { size, most }] of Object.entries(writer.consensus?.vitals.bounds ?? {}))
      if (size > most) this.#fail(`${writer.id} exceeds its bound on ${name}`);
    if (known === undefined) this.#checkOnce(payloads);
  }

  #checkOnce(payloads: AcceptedBatch["payloads"]): void {
    const honest = payloads.filter(({ author }) =>
      this.#honest.some((one) => one.author === author),
    );
    for (const { data } of honest.flatMap(({ segments }) => segments)) {
      const ticket = Buffer.from(data.subarray(0, 4)).readUInt32BE();
      if (this.#ordered.has(ticket)) this.#fail(`${ticket} is ordered twice`);
      this.#ordered.add(ticket);
    }
  }
}
