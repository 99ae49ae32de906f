import { limits, Prng } from "../../src/core/base/index.ts";
import { joinerOf } from "../../src/core/committee/index.ts";
import { encodeReady, messageKinds } from "../../src/core/mirror/index.ts";
import type { PlanOptions } from "../consensus/plan.ts";
import { type ConsensusName, consensusNames, protocolForSeed } from "../consensus/plan.ts";
import { drawLimits, withLimits } from "../kernel/small-limits.ts";
import { AbsenceRun } from "./absence-run.ts";
import { fates, makeFaulty } from "./epoch-adversary.ts";
import { refoundLiveCommittee } from "./epoch-contest.ts";
import { forgeWithOldKeys } from "./epoch-forger.ts";
import type { EpochHost } from "./epoch-host.ts";
import { probeNetwork } from "./epoch-probe.ts";
import { refound, refoundWithRival } from "./epoch-refound.ts";
import { EpochReplayer } from "./epoch-replayer.ts";
import { runAbsence, sendBulk } from "./epoch-return.ts";
import { consensusFor, EpochWorld } from "./epoch-world.ts";

/** The result of one seed. */
export interface EpochOutcome {
  readonly epochs: number;
  readonly acknowledged: number;
  readonly violation: string | undefined;
  readonly simulatedMs: number;
  /** Equal for equal executions. */
  readonly trace: string;
  /** Kinds of faults and changes that the seed drew. */
  readonly drawn: ReadonlySet<string>;
}

/** Once all faults have ended, the network must converge within this time, virtual milliseconds. */
const convergeMs = 90_000;
/** Without hints, a follower may learn of a later epoch only once its lease is stale, milliseconds. */
const staleMs = 150_000;

/**
 * Runs one seed. Hosts join, leave and are replaced, keys are rotated, and epochs end in quick succession, while hosts
 * crash at any step of the epoch change and the network partitions. Up to f writers are dead or hostile forever. The
 * other faults end, and the network must converge. At last, one host returns from an absence over slow lines.
 * With `stress`, the seed has only an absence, a longer one ({@link AbsenceRun}).
 */
export async function runEpochs(
  seed: number,
  {
    consensus = consensusForSeed(seed),
    protocol = protocolForSeed(seed),
    stress,
  }: PlanOptions = {},
): Promise<EpochOutcome> {
  const overrides = drawLimits(new Prng(seed ^ 0x11a175));
  const { world, drawn } = await withLimits(overrides, async () => {
    const run = new (stress ? AbsenceRun : EpochRun)(seed, consensus, protocol);
    if (Object.keys(overrides).length > 0) run.drawn.add("small limits");
    const { usage, failed } = run.world;
    // A scenario may not be able to go on after a failure. That failure is the result.
    await run.run().catch((error: unknown) => {
      if (failed.length === 0) throw error;
    });
    const old = usage.honestInputs();
    if (failed.length === 0) await probeNetwork(run.world);
    if (failed.length === 0) usage.checkReleased(old);
    if (failed.length === 0) await usage.checkHeap();
    return run;
  });
  return {
    epochs: world.epochs,
    acknowledged: world.acknowledged.size,
    violation: world.failed[0],
    simulatedMs: world.scheduler.nowMs,
    trace: world.links.trace(),
    drawn,
  };
}

/** Returns the same algorithm for three seeds in a row, since campaigns run only every third one with epochs. */
function consensusForSeed(seed: number): ConsensusName {
  return consensusNames[Math.floor(seed / 3) % consensusNames.length] ?? "dag";
}

class EpochRun {
  readonly world: EpochWorld;
  readonly drawn = new Set<string>();
  readonly #random: Prng;
  #isBusy = true;

  /** `first` is the algorithm of the first epoch. */
  constructor(seed: number, first: ConsensusName, protocol: number) {
    this.#random = new Prng(seed ^ 0xe90c);
    const founders = this.#random.chance(0.15) ? 7 : 4;
    this.world = new EpochWorld(seed, { founders, others: 7, consensus: first, protocol });
    this.drawn.add(`begins with ${first}`);
    this.world.ignoresHints = this.#random.chance(0.25);
    if (this.world.ignoresHints) this.drawn.add("hints are ignored");
    const dropping = [0, 0.5, 1][this.#random.below(3)] ?? 0;
    for (const host of this.world.hosts) if (this.#random.chance(dropping)) host.history = "epoch";
    if (dropping > 0) this.drawn.add("hosts drop their history");
  }

  async run(): Promise<void> {
    await this.#runFaultPhase();
    await this.#runHealedPhase();
    if (this.world.failed.length === 0) await this.#runAbsence();
  }

  async #runFaultPhase(): Promise<void> {
    const { world } = this;
    await world.boot();
    this.#generateLoad();
    this.#corruptWriter();
    const boundaries = 3 + this.#random.below(4);
    for (let i = 0; i < boundaries; i++) {
      const learner = this.#submitChange();
      await world.run(500 + this.#random.below(3000));
      // Usually the joining host gets the time that its state transfer needs. Otherwise it may have to wait for the
      // next epoch.
      if (learner !== undefined && this.#random.below(3) > 0) await world.run(4000);
      this.#injectFault();
      if (this.#random.below(4) === 0) this.#changeWithoutThreshold();
      world.change({ kind: "end-epoch" });
      if (this.#random.below(4) === 0)
        this.#runScenario("two ends at once", () => world.change({ kind: "end-epoch" }));
      await world.run(this.#random.below(2500));
      if (this.#random.below(2) === 0) this.#injectFault();
      await world.run(1000 + this.#random.below(14_000));
      this.#heal();
    }
    await this.#maybeRefound();
  }

  async #maybeRefound(): Promise<void> {
    // A refounded committee may be too small for two faulty writers.
    const end = this.#faulty.length > 1 ? 2 : this.#random.below(6);
    if (end < 2) await this.#loseCommittee();
    if (end > 3) await this.#refoundLiveCommittee();
  }

  /** Makes one writer Byzantine, which uses up one of the f faults of the committee. */
  #corruptWriter(): void {
    const { world } = this;
    const writer = this.#pick(world.writers);
    if (writer === undefined) return;
    const others = this.#random.shuffled(world.writers.filter((other) => other !== writer));
    if (this.#random.chance(0.6))
      for (const host of [writer, ...others].slice(0, world.genesis.faults.f))
        this.#makeFaulty(host);
    const draw = this.#random.below(3);
    if (draw !== 0)
      this.#runScenario("a writer keeps the keys that it says it erased", () => {
        writer.keepsOldKeys = true;
      });
    if (draw !== 1)
      this.#runScenario("a writer says again what it said an epoch ago", () => {
        world.replayer = new EpochReplayer(writer);
      });
  }

  #makeFaulty(host: EpochHost): void {
    const fate = fates[this.#random.below(fates.length)] ?? "dead";
    this.drawn.add(`a writer is ${fate} forever`);
    const onLie = (tactic: string): void => void this.drawn.add(`a source is ${tactic}`);
    makeFaulty(this.world, host, { fate, onLie });
  }

  get #faulty(): readonly EpochHost[] {
    return this.world.hosts.filter(({ fate }) => fate !== undefined);
  }

  async #refoundLiveCommittee(): Promise<void> {
    const { world } = this;
    this.#heal();
    await world.run(20_000);
    if (await refoundLiveCommittee(world))
      this.drawn.add("the network is founded anew while its committee lives");
  }

  /** Destroys more than f writers. The administrators refound the network from the survivors. */
  async #loseCommittee(): Promise<void> {
    const { world } = this;
    await world.run(20_000);
    const { network } = world.newest;
    const members = network.writers.map(({ name }) => world.host(name));
    const destroyed = members.slice(0, network.faults.f + 1 + this.#random.below(2));
    // A planned crash may have hit the only host that would survive. Nobody could refound the network then.
    const isSurvivor = (host: EpochHost): boolean =>
      host.isUp &&
      host.epoch === network.epoch &&
      host.fate === undefined &&
      !destroyed.includes(host);
    if (!world.hosts.some(isSurvivor)) return;
    const fresh = world.hosts.filter((host) => host.incarnation === 0 && !host.isDestroyed);
    const joining = fresh.slice(0, destroyed.length);
    for (const host of destroyed) host.destroy();
    await world.run(this.#random.below(3000));
    const survivors = world.hosts.filter(
      ({ store, isDestroyed }) => store !== undefined && !isDestroyed,
    );
    // The new committee can spare one writer, and the others may have banned a replayer.
    const isReplayer = (host: EpochHost): number => Number(host === world.replayer?.host);
    const [stray, other] = members.filter(isSurvivor).sort((a, b) => isReplayer(b) - isReplayer(a));
    if (stray && other && this.#faulty.length === 0 && this.#random.below(2) === 0) {
      this.drawn.add("two rival documents");
      return refoundWithRival(world, survivors, { joining, stray });
    }
    refound(world, survivors, { joining });
    this.drawn.add("the committee is lost, and the network founded anew");
    if (this.#random.below(2) === 0) this.#injectFault();
    await world.run(3000);
    this.#heal();
  }

  /** Runs a scenario, and records its name, which appears in the JSON output. */
  #runScenario(name: string, action: () => void): void {
    this.drawn.add(name);
    action();
  }

  #generateLoad(): void {
    if (!this.#isBusy) return;
    this.world.send();
    this.world.scheduler.after(20 + this.#random.below(200), () => this.#generateLoad());
  }

  #pick(hosts: readonly EpochHost[]): EpochHost | undefined {
    return hosts[this.#random.below(Math.max(1, hosts.length))];
  }

  /** Submits a random change for the next epoch. Returns the host that is to join, if there is one. */
  #submitChange({ mayShrink } = { mayShrink: true }): EpochHost | undefined {
    const { world } = this;
    const { network } = world.newest;
    const members = network.writers.map(({ name }) => world.host(name));
    const candidates = world.hosts.filter(
      (host) => !members.includes(host) && host.incarnation === 0,
    );
    const draw = this.#random.below(5);
    if (draw === 4) {
      this.drawn.add("another rule");
      const other = consensusNames[this.#random.below(consensusNames.length)] ?? "dag";
      world.change({ kind: "rule", ...consensusFor(other, members.length) });
      return undefined;
    }
    const joiner = this.#pick(candidates);
    const leaver = this.#pick(members);
    if (draw === 0 || joiner === undefined || leaver === undefined) {
      this.drawn.add("new keys only");
      return undefined;
    }
    if (draw === 3 && mayShrink && members.length > Math.max(4, 3 * this.#faulty.length + 1)) {
      this.drawn.add("a writer leaves");
      world.change({ kind: "remove", nodeKey: leaver.member.nodeKey });
      return undefined;
    }
    const isAnnouncedEarly = this.#isBusy && this.#random.below(4) === 0;
    if (isAnnouncedEarly)
      this.#runScenario("a learner says it is ready, and is not there", () =>
        this.#announceEarly(joiner),
      );
    else void joiner.boot();
    const join = world.joinRequestFor(joiner);
    if (draw === 1) {
      this.drawn.add("a writer joins");
      world.change({ kind: "add", join });
    } else {
      this.drawn.add("a writer is replaced");
      world.change({ kind: "replace", nodeKey: leaver.member.nodeKey, join });
    }
    return joiner;
  }

  /** One administrator alone signs a change that needs two. */
  #changeWithoutThreshold(): void {
    const { world } = this;
    this.drawn.add("one administrator of three wants all the power");
    const administrators = world.administrators.slice(0, 1).map(({ publicKey }) => publicKey);
    world.change({ kind: "administrators", administrators, threshold: 1 }, { signers: 1 });
  }

  /** Announces a joining host as ready several seconds before it starts. */
  #announceEarly(joiner: EpochHost): void {
    const { world } = this;
    const signer = world.signer(`${joiner.name} node`);
    world.scheduler.after(1000, () =>
      world.submitToAll(messageKinds.ready, encodeReady(world.newest.network, signer)),
    );
    world.scheduler.after(5000 + this.#random.below(15_000), () => void joiner.boot());
  }

  /** Injects one random fault. The caller chooses the worst moments: just before and after the end of an epoch. */
  #injectFault(): void {
    const { world } = this;
    const victim = this.#pick(world.writers);
    if (victim === undefined) return;
    switch (this.#random.below(8)) {
      case 0:
        return this.#runScenario("a kill", () => this.#kill(victim, "kill"));
      case 1:
        return this.#runScenario("a power cut", () => this.#kill(victim, "power"));
      case 2:
        return this.#runScenario("a crash at a step of the disk", () => {
          const what = this.#random.below(2) === 0 ? "crash-before" : "crash-after";
          victim.disk.plan({ step: 1 + this.#random.below(60), what });
        });
      case 3:
        return this.#runScenario("everybody loses power", () => {
          for (const host of world.hosts) if (host.isUp) this.#kill(host, "power");
        });
      case 4:
        return this.#runScenario("one is cut off", () => {
          for (const other of world.hosts) if (other !== victim) world.links.cut(victim, other);
        });
      case 5:
        return this.#runScenario("a state is lost", () => this.#loseState(victim));
      case 6:
        return this.#runScenario("every state is lost", () => {
          for (const host of world.hosts) if (host.isUp) this.#loseState(host);
        });
      default:
        return this.#runScenario("no quorum on either side", () => {
          const [sideA, sideB] = [world.writers.slice(0, 2), world.writers.slice(2)];
          for (const a of sideA) for (const b of sideB) world.links.cut(a, b);
        });
    }
  }

  #kill(host: EpochHost, cause: "kill" | "power"): void {
    const { world } = this;
    host.crash(cause);
    const downtimeMs = 50 + this.#random.below(20_000);
    world.scheduler.after(downtimeMs, () => void host.boot());
  }

  /** The host may also crash while it rebuilds the state. */
  #loseState(host: EpochHost): void {
    this.#kill(host, "kill");
    host.state.clear();
    if (this.#random.below(3) === 0)
      host.disk.plan({ step: 1 + this.#random.below(20), what: "crash-after" });
  }

  #heal(): void {
    this.world.links.heal();
    for (const host of this.world.hosts)
      if (host.incarnation > 0 && !host.isDestroyed) void host.boot();
  }

  /** Ends the faults of the honest hosts. All must reach the same epoch, and every accepted message must be ordered once. */
  async #runHealedPhase(): Promise<void> {
    const { world } = this;
    this.#isBusy = false;
    if (!(await this.#converge(() => this.#heal()))) return;
    forgeWithOldKeys(world);
  }

  get #hasConverged(): boolean {
    const { world } = this;
    const { epoch, network, machine } = world.newest;
    const erased = machine?.state.membership.erased ?? new Set();
    const isHonest = ({ fate, isDestroyed }: EpochHost): boolean =>
      fate === undefined && !isDestroyed;
    const honest = network.writers.filter(({ name }) => isHonest(world.host(name)));
    const isErased = ({ index, name }: (typeof honest)[number]): boolean =>
      erased.has(index) || !world.host(name).isUp || name === world.replayer?.host.name;
    if (epoch > 0 && !honest.every(isErased)) return false;
    const up = world.hosts.filter((host) => host.isUp && isHonest(host));
    return up.every((host) => host.epoch === epoch) && world.unordered.length === 0;
  }

  /** Runs until the running honest hosts agree, and calls `everySecond` meanwhile. Fails the seed if they never do. */
  async #converge(everySecond: () => void = () => undefined): Promise<boolean> {
    const { world } = this;
    const withinMs = convergeMs + (world.ignoresHints ? staleMs : 0);
    for (let ms = 0; ms < withinMs && world.failed.length === 0; ms += 1000) {
      everySecond();
      await world.run(1000);
      if (ms > 5000 && this.#hasConverged) return true;
    }
    if (world.failed.length === 0)
      world.fail(
        "I23",
        `the network did not converge: ${world.describe()}; unordered: ${world.unordered}`,
      );
    return false;
  }

  /** Lets a host miss large messages, epochs and replacements, and return over slow lines. */
  async #runAbsence(): Promise<void> {
    const { world } = this;
    const { writers, quorum } = world.newest.network;
    const isMember = (host: EpochHost): boolean => writers.some(({ name }) => name === host.name);
    // The others ban a writer that replays old messages, so they cannot rely on it.
    const voting = world.hosts
      .filter((host) => isMember(host) && host.isUp && host !== world.replayer?.host)
      .filter(({ fate }) => fate === undefined || fate === "voting");
    // The others must be able to go on without it, also once the planned changes have taken effect.
    const planned = world.newest.machine?.state.membership.planned ?? [];
    const isNeeded = (one: EpochHost): boolean =>
      isMember(one)
        ? voting.length <= quorum
        : planned.some(({ change }) => joinerOf(change)?.name === one.name);
    const host = this.#pick(
      world.hosts.filter((one) => one.isUp && one.isHonest && !isNeeded(one)),
    );
    for (const { disk } of world.hosts) disk.heal();
    if (host === undefined) return;
    const [rate, isOwnLine] = [this.#random.chance(0.5) ? 64 : 128, this.#random.chance(0.7)];
    this.drawn.add(`a ${isMember(host) ? "writer" : "follower"} returns over a slow line`);
    const meanwhile = (): Promise<void> => this.#goOnWithout();
    await runAbsence(world, { host, rate, isOwnLine, meanwhile });
  }

  async #goOnWithout(): Promise<void> {
    const { world } = this;
    for (let epochs = this.#random.below(3); world.failed.length === 0; epochs--) {
      await sendBulk(world, 250_000 << this.#random.below(4));
      if (epochs === 0) break;
      this.#submitChange({ mayShrink: false });
      await world.run(5000);
      world.change({ kind: "end-epoch" });
      await world.run(limits.epochEndingMs + 3000);
    }
    await this.#converge();
  }
}
