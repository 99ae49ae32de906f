import { limits, Prng } from "../../src/core/base/index.ts";
import type { ConsensusName } from "../consensus/plan.ts";
import { makeFaulty } from "./epoch-adversary.ts";
import type { EpochHost } from "./epoch-host.ts";
import { requireOrdered, requireStep, stepMs } from "./epoch-probe.ts";
import { refound } from "./epoch-refound.ts";
import { runAbsence, sendBulk } from "./epoch-return.ts";
import { EpochWorld } from "./epoch-world.ts";

/**
 * One seed about catching up. A writer or a reader misses batches, epochs, replaced writers, dropped history or a
 * refounding. It returns over slow lines, while f writers and some neighbours lie to it forever.
 */
export class AbsenceRun {
  readonly world: EpochWorld;
  readonly drawn = new Set<string>();
  readonly #random: Prng;
  readonly #absent: EpochHost;
  /** Hosts that have not started yet. */
  readonly #spare: EpochHost[];
  /** Whether the others cannot go on until the absent writer returns. With the faulty ones, more than f are missing. */
  #isNeeded = false;

  constructor(seed: number, consensus: ConsensusName, protocol: number) {
    this.#random = new Prng(seed ^ 0xab5e);
    const founders = this.#draw("seven writers", 0.15) ? 7 : 4;
    this.world = new EpochWorld(seed, { founders, others: 12, consensus, protocol });
    this.drawn.add(`begins with ${consensus}`);
    this.#spare = this.world.hosts.slice(founders);
    this.world.ignoresHints = this.#draw("hints are ignored", 0.25);
    const dropping = this.#draw("hosts drop their history", 0.6) ? this.#pick([0.5, 1, 1]) : 0;
    for (const host of this.world.hosts) {
      if (this.#random.chance(dropping)) host.history = "epoch";
      host.replayMax = this.#pick([0, 30, 2000]);
    }
    this.#absent = this.#draw("a reader returns", 0.35)
      ? this.#newHost("reader")
      : this.#pick(this.world.hosts.slice(0, founders));
  }

  #pick<T>(items: readonly T[]): T {
    return items[this.#random.below(items.length)] as T;
  }

  /** Decides whether something happens, and records its name if so. */
  #draw(name: string, chance: number): boolean {
    const happens = this.#random.chance(chance);
    if (happens) this.drawn.add(name);
    return happens;
  }

  #newHost(role: EpochHost["role"]): EpochHost {
    return Object.assign(this.#spare.shift() as EpochHost, { role });
  }

  get #members(): readonly EpochHost[] {
    return this.world.newest.network.writers.map(({ name }) => this.world.host(name));
  }

  get #otherMembers(): readonly EpochHost[] {
    return this.#members.filter((host) => host !== this.#absent);
  }

  async run(): Promise<void> {
    const { world } = this;
    const host = this.#absent;
    await world.boot();
    void host.boot();
    this.#startNeighbours();
    if (this.#draw("writers lie as sources", 0.7))
      for (const writer of this.#otherMembers.slice(-world.genesis.faults.f)) this.#corrupt(writer);
    await this.#sendMessages(5);
    await runAbsence(world, {
      host,
      rate: this.#pick([64, 128]),
      isOwnLine: !this.#draw("the sources have the slow lines", 0.3),
      isBusy: this.#draw("clients send during the return", 0.4),
      meanwhile: () => this.#runWithout(),
    });
  }

  /** A reader whose writers were all replaced needs an honest neighbour. */
  #startNeighbours(): void {
    const liars = this.#draw("neighbours lie", 0.4) ? 1 + this.#random.below(2) : 0;
    const count = liars + Number(this.#absent.role === "reader");
    const neighbours = Array.from({ length: count }, () => this.#newHost("reader"));
    for (const neighbour of neighbours) void neighbour.boot();
    for (const neighbour of neighbours.slice(0, liars)) this.#corrupt(neighbour);
    this.#absent.neighbours = neighbours.map(({ member }) => member.http);
  }

  #corrupt(host: EpochHost): void {
    const onLie = (tactic: string): void => void this.drawn.add(`a source is ${tactic}`);
    makeFaulty(this.world, host, { fate: "voting", onLie });
  }

  get #goesOn(): boolean {
    return this.world.failed.length === 0 && !this.#isNeeded;
  }

  async #passEpochs(): Promise<void> {
    const known = this.#otherMembers.filter(({ isHonest }) => isHonest);
    const isTurnover = known.length < 5 && this.#draw("no honest founder stays", 0.2);
    const epochs = isTurnover ? known.length : this.#pick([0, 0, 1, 2, 3]);
    for (let i = 0; i < epochs && this.#goesOn; i++) {
      await this.#sendLoad(100_000 << this.#random.below(3));
      const isReplaced = isTurnover || this.#draw("a writer is replaced", 0.3);
      await this.#changeEpoch(isReplaced ? known.shift() : undefined);
    }
  }

  async #runWithout(): Promise<void> {
    const { world } = this;
    await this.#passEpochs();
    const mayRefound = this.#absent.role === "reader" && world.epochs > 0 && this.#goesOn;
    if (mayRefound && this.#draw("a refounding is missed", 0.3)) await this.#refound();
    if (this.#goesOn) await this.#sendLoad(250_000 << this.#random.below(5));
    if (this.#draw("faulty writers fall silent", 0.5))
      for (const host of world.hosts) if (!host.isHonest) host.outgoing = () => undefined;
  }

  async #sendLoad(bytes: number): Promise<void> {
    const isBurst = this.#draw("large messages come at once", 0.3);
    await sendBulk(this.world, bytes, isBurst ? 0 : 5000);
    await this.#sendMessages(this.#pick([1, 1, 30]));
  }

  async #sendMessages(count: number): Promise<void> {
    const { world } = this;
    for (let i = 0; i < count; i++) {
      await world.run(200);
      world.send();
    }
    await requireOrdered(world);
    await world.run(2000);
  }

  /** Ends the epoch. The writer `leaving` is replaced, and turned off. */
  async #changeEpoch(leaving: EpochHost | undefined): Promise<void> {
    const { world } = this;
    const { epoch } = world.newest;
    if (leaving !== undefined) {
      const joining = this.#newHost("writer");
      joining.configured = this.#otherMembers.map(({ member }) => member.http);
      void joining.boot();
      const join = world.joinRequestFor(joining);
      world.change({ kind: "replace", nodeKey: leaving.member.nodeKey, join });
      const isReady = (): boolean =>
        world.newest.epoch > epoch ||
        world.newest.machine?.state.membership.ready.has(joining.member.nodeKey) === true;
      await requireStep(this.world, ["I23", `${joining.name} does not get ready`], isReady);
    }
    world.change({ kind: "end-epoch" });
    await this.#awaitEpoch(epoch + 1);
    if (this.#goesOn && leaving !== undefined && !this.#members.includes(leaving))
      leaving.destroy();
  }

  async #refound(): Promise<void> {
    const { world } = this;
    const { epoch, network } = world.newest;
    const lost = this.#members.slice(0, network.faults.f + 1);
    const survivors = world.hosts.filter((host) => host.isUp && !lost.includes(host));
    for (const host of lost) host.destroy();
    await world.run(3000);
    refound(world, survivors, { joining: lost.map(() => this.#newHost("writer")) });
    await this.#awaitEpoch(epoch + 1);
  }

  async #awaitEpoch(epoch: number): Promise<void> {
    const running = this.world.hosts.filter(({ isUp, isHonest }) => isUp && isHonest);
    const hasBegun = (): boolean => running.every((host) => host.epoch >= epoch);
    // A faulty writer may take the last cosignature of an epoch with it.
    const isWithheld = (): boolean =>
      this.#members.includes(this.#absent) &&
      this.world.newest.epoch < epoch &&
      this.#members.some((host) => !host.isHonest && host.epoch >= epoch);
    const startedMs = this.world.nowMs;
    await requireStep(this.world, ["I23", `epoch ${epoch} does not begin`], () => {
      this.#isNeeded = this.world.nowMs > startedMs + stepMs / 5 && isWithheld();
      return this.#isNeeded || hasBegun();
    });
    await this.world.run(limits.epochEndingMs);
  }
}
