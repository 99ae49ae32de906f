import { createHash } from "node:crypto";
import { limits, Prng } from "../../src/core/base/index.ts";
import type { WriterVitals } from "../../src/core/replica/index.ts";
import { MaliciousPublisher } from "../adversaries/malicious-publisher.ts";
import { withLimits } from "../kernel/small-limits.ts";
import { StateComparison } from "../kernel/state-comparison.ts";
import type { Usage, UsageCheck, UsagePeaks } from "../kernel/usage.ts";
import { Clients } from "./clients.ts";
import { Liveness } from "./liveness.ts";
import { measureUsage } from "./measure-usage.ts";
import { Nemesis } from "./nemesis.ts";
import { type ExpectedFailure, openFaultBehind } from "./open-faults.ts";
import type { Plan } from "./plan.ts";
import type { SimWriter } from "./sim-writer.ts";
import { World } from "./world.ts";

/** Result of a seed. */
export interface Outcome {
  readonly plan: Plan;
  /** Undefined if every invariant held. */
  readonly failure: string | undefined;
  /** The first bound on usage that an open fault of the algorithm exceeded. The seed goes on, with all other checks. */
  readonly expected: ExpectedFailure | undefined;
  /** `undefined` for a seed without stress. */
  readonly usage: UsagePeaks | undefined;
  readonly simulatedMs: number;
  readonly events: number;
  readonly commits: number;
  readonly messages: number;
  readonly heights: number;
  /** Longest time from the discovery of misbehaviour until every healed host had the evidence, milliseconds. */
  readonly slowestProofMs: number;
  /**
   * Longest time from a request at an honest writer until it was ordered, milliseconds. Bounded only if Byzantine
   * writers are the only fault.
   */
  readonly slowestOrderMs: number;
  /** Peak traffic of an honest writer in one simulated second, per peer. */
  readonly busiest: { readonly frames: number; readonly bytes: number };
  readonly reached: ReadonlyMap<string, number>;
  readonly misbehaviours: ReadonlyMap<string, number>;
  /** Writers that evidence accuses. */
  readonly culprits: readonly number[];
  /** Equal for equal executions. */
  readonly trace: string;
}

/** Mean milliseconds between two updates of the malicious publisher. */
const maliciousUpdateEveryMs = 1500;
/** Messages and updates that must be accepted after the fault phase. */
const progressMin = { messages: 5, updates: 1 };
/**
 * How long the network is one writer short of a quorum, milliseconds: first messages in flight arrive, then requests
 * must fail.
 */
const quorumLoss = { settleMs: 3000, forMs: 6000 };
/** Commits without payload that healed hosts may be apart at the end. */
const commitGapMax = 200;
/** Time within which a healthy host obtains what is certified, milliseconds. */
const settleMs = 4000;
/** How long the end of a seed waits for the last requests, milliseconds. */
const lastRequestsMs = 30_000;

/**
 * Runs a plan: first the fault phase, with all its faults. Then only a core quorum is healed, which must converge and
 * make progress. `watch` gets the world before its first event.
 */
export function runPlan(plan: Plan, watch?: (world: World) => void): Promise<Outcome> {
  const run = (): Promise<Outcome> => runWorld(new World(plan), watch);
  return plan.stress === undefined ? run() : withLimits(plan.stress.limits, run);
}

async function runWorld(world: World, watch?: (world: World) => void): Promise<Outcome> {
  const { plan } = world;
  let expected: ExpectedFailure | undefined;
  const onExceeded = (name: UsageCheck, detail: string): void => {
    const fault = openFaultBehind(name, detail, world);
    if (fault === undefined) world.check.fail(name, detail);
    else expected ??= { fault, failure: `${name}: ${detail}` };
  };
  const usage = plan.stress && measureUsage(world, plan.stress, onExceeded);
  const trace = createHash("sha256");
  const { scheduler, check, links } = world;
  links.conditions = { ...plan.conditions };
  watch?.(world);
  const previous = links.onFrame;
  links.onFrame = (event) => {
    trace.update(`${event.from}>${event.to} ${event.arrivesMs} ${event.frame.length};`);
    previous(event);
  };
  // More Byzantine writers than the commit rule tolerates: this run should fork, and then prove who is to blame.
  const isControl = plan.corrupt.size > plan.rule.budget.f;
  const clients = new Clients(world, new Prng(world.random.next()));
  const publisher = new MaliciousPublisher(world, new Prng(plan.seed ^ 0xbad));
  world.onFinished = (host, event) => {
    clients.paths.onFinished(host, event);
    publisher.onFinished(host, event);
  };
  world.onAcknowledged = (host, text) => clients.paths.onAcknowledged(host, text);
  const nemesis = new Nemesis(world, new Prng(world.random.next()), plan.stormMs);
  planDiskFault(world);
  await world.start();
  nemesis.start();
  clients.start(plan.everyMs, plan.stormMs);
  if (plan.stress !== undefined) clients.startBulk(plan.stress, plan.stormMs);
  if (plan.hasMaliciousPublisher) publisher.start(maliciousUpdateEveryMs, plan.stormMs);
  const liveness = new Liveness(world);
  const afterEach = (): boolean => {
    checkBounds(world);
    liveness.check();
    usage?.check();
    return check.failure === undefined || isControl;
  };
  await scheduler.run(plan.stormMs, afterEach);
  if (isControl) {
    links.heal();
    await scheduler.run(plan.stormMs + 10_000, afterEach);
    // The fork may have come at the very end, and its evidence takes time.
    if (check.failure !== undefined && check.offenders.size < plan.corrupt.size)
      await scheduler.run(scheduler.nowMs + 20_000, afterEach);
  } else {
    await runUntil(world, () => liveness.isSettled, afterEach);
    liveness.end();
    if (check.failure === undefined) await heal(world, clients, afterEach);
    await checkEnd(world, clients, usage);
  }
  trace.update(`${check.commits} ${check.messages.join()}`);
  return {
    plan,
    failure: check.failure,
    expected,
    usage: usage?.peaks,
    simulatedMs: scheduler.nowMs,
    events: scheduler.count,
    commits: check.commits,
    messages: check.messages.length,
    heights: check.heights,
    slowestProofMs: check.slowestProofMs,
    slowestOrderMs: liveness.slowestMs,
    busiest: liveness.busiest,
    reached: world.reached,
    misbehaviours: world.misbehaviours,
    culprits: [...check.offenders].sort((a, b) => a - b),
    trace: trace.digest("hex").slice(0, 16),
  };
}

/** Runs until the seed has failed or `isSettled`. The caller's checks must fail it if that takes too long. */
async function runUntil(
  { check, scheduler }: World,
  isSettled: () => boolean,
  afterEach: () => boolean,
): Promise<void> {
  while (check.failure === undefined && !isSettled()) {
    await scheduler.run(scheduler.nowMs + 100, afterEach);
    // A network that has halted may have no events.
    afterEach();
  }
}

async function checkEnd(world: World, clients: Clients, usage: Usage | undefined): Promise<void> {
  const { check, scheduler } = world;
  const endMs = scheduler.nowMs + lastRequestsMs;
  await runUntil(
    world,
    () => check.unordered === undefined || scheduler.nowMs > endMs,
    () => true,
  );
  if (check.unordered !== undefined) check.fail("L", check.unordered);
  clients.paths.check();
  if (check.failure !== undefined || usage === undefined) return;
  const old = usage.honestInputs();
  if (old.length > 0) await passHorizon(world, clients);
  usage.checkReleased(old);
  await usage.checkHeap();
}

/** Orders small messages, one at a time, until no algorithm needs what came before them. */
async function passHorizon(world: World, clients: Clients): Promise<void> {
  const { scheduler, check, honestWriters, plan } = world;
  const until = check.messages.length + limits.gcRounds + 40;
  const endMs = scheduler.nowMs + 300_000;
  while (check.messages.length < until && scheduler.nowMs < endMs) {
    const count = check.messages.length;
    const [writer] = world.random.shuffled(honestWriters.filter((one) => one.acceptsRequests));
    if (writer !== undefined) clients.append(writer);
    await scheduler.run(scheduler.nowMs + 5000, () => check.messages.length === count);
  }
  if (check.messages.length < until)
    check.fail("I24", `the order stalls before the horizon: ${summarise(honestWriters)}`);
  await scheduler.run(scheduler.nowMs + (plan.stress?.slackMs ?? 0), () => true);
}

/** Plans the fault of a crash-matrix run. The host crashes or stops, and is started again within a second. */
function planDiskFault(world: World): void {
  const { fault } = world.plan;
  const host = world.hosts.find(({ id }) => id === fault?.host);
  if (fault === undefined || host === undefined) return;
  world.recordDiskFault(host, "failed");
  host.firstFault = fault;
  host.disk.onFault = () => world.sometimes("the planned fault");
  const restart = (): void => {
    if (!host.isUp) void host.boot();
    if (world.scheduler.nowMs < world.plan.stormMs) world.scheduler.after(1000, restart);
  };
  world.scheduler.after(1000, restart);
}

/** I17: no queue exceeds its limit. */
function checkBounds(world: World): void {
  // No queue fills and empties within 16 events.
  if (world.scheduler.count % 16 !== 0) return;
  for (const writer of world.honestWriters) {
    const vitals = writer.machine?.vitals;
    if (vitals === undefined) continue;
    const exceeded = findExceededBound(vitals);
    if (exceeded !== undefined) world.check.fail("I17", `${writer.id} holds ${exceeded}`);
  }
}

function findExceededBound(vitals: WriterVitals): string | undefined {
  const rows = Object.entries(vitals.bounds).map(([name, { size, most }]) => ({
    name,
    size,
    most,
  }));
  const sizes: Readonly<Record<string, number>> = {
    ...vitals.own,
    pendingBytes: vitals.pendingBytes,
  };
  const queueLimits = {
    waitingBlocks: 13 * (limits.suspendedBlocksMax + 8 * 13),
    graphBlocks: 20_000,
    pendingBytes: limits.pendingPayloadBytesMax + limits.messageBytesMax,
  };
  for (const [name, most] of Object.entries(queueLimits))
    rows.push({ name, size: sizes[name] ?? 0, most });
  const row = rows.find(({ size, most }) => size > most);
  return row && `${row.size} of ${row.name}, not ${row.most}`;
}

/** The healed core, and the check after each event. */
interface HealedPhase {
  readonly core: readonly SimWriter[];
  readonly afterEach: () => boolean;
}

/**
 * Ends the faults for a core of at least n − f honest writers and for all honest readers. Other honest writers stay
 * down.
 */
async function heal(world: World, clients: Clients, afterEach: () => boolean): Promise<void> {
  const { scheduler, links, plan } = world;
  const { n, f } = world.network.faults;
  links.heal();
  const spare = Math.max(0, f - world.faultyCount);
  const core = world.random
    .shuffled(world.honestWriters)
    .slice(0, Math.max(n - f, world.honestWriters.length - spare));
  for (const host of world.honest) host.disk.heal();
  for (const host of world.honestWriters) if (!core.includes(host)) shutDown(host);
  const hosts = [...core, ...world.readers.filter((reader) => reader.isHonest)];
  if (plan.losesQuorum) await runWithoutQuorum(world, clients, { core, afterEach });
  for (const host of hosts) void host.boot();
  await scheduler.run(scheduler.nowMs + 6000, afterEach);
  const healedMs = scheduler.nowMs;
  const states = new StateComparison(hosts, (state) => state.image());
  await requireProgress(world, clients, { core, afterEach });
  const endMs = Math.max(scheduler.nowMs + 8000, plan.stormMs + plan.healMs);
  await scheduler.run(endMs - settleMs, afterEach);
  if (world.check.failure !== undefined) return;
  const goal = {
    leaves: Math.max(...core.map((host) => host.head?.due.size ?? 0)),
    height: world.check.heights,
    messages: world.check.messages.length,
  };
  await scheduler.run(endMs + (plan.stress?.slackMs ?? 0), afterEach);
  if (world.check.failure === undefined) checkConvergence(world, hosts, goal);
  const difference = states.end(core[0]?.id ?? "");
  if (difference !== undefined) world.check.fail("I9", difference);
  await runUntil(world, () => world.check.checkConvictions(hosts, healedMs), afterEach);
}

/**
 * Leaves one writer fewer running than a quorum needs. Requests that they get now must not be accepted, whatever they
 * do.
 */
async function runWithoutQuorum(world: World, clients: Clients, phase: HealedPhase): Promise<void> {
  const { scheduler, check, plan } = world;
  const { n, f, c } = plan.rule.budget;
  const minority = phase.core.slice(0, n - f - c - 1);
  const others = [...world.writers, ...world.twins].filter((writer) => !minority.includes(writer));
  for (const writer of others) shutDown(writer);
  for (const writer of minority) {
    writer.crash("kill");
    void writer.boot();
  }
  await scheduler.run(scheduler.nowMs + quorumLoss.settleMs, phase.afterEach);
  const submitted = minority.map((writer) => clients.append(writer));
  await scheduler.run(scheduler.nowMs + quorumLoss.forMs, phase.afterEach);
  const accepted = submitted.find((text) => text !== undefined && check.messages.includes(text));
  if (accepted !== undefined) check.fail("I6", `${minority.length} writers accepted "${accepted}"`);
  world.sometimes("a writer too few");
  for (const writer of others) writer.isRetired = writer.isHonest && !phase.core.includes(writer);
  for (const writer of others) void writer.boot();
}

function shutDown(writer: SimWriter): void {
  writer.crash("kill");
  writer.isRetired = true;
}

/**
 * I24: sends requests until enough are accepted, and one through each writer. One round may not suffice: a writer that is still recovering may drop
 * them.
 */
async function requireProgress(world: World, clients: Clients, phase: HealedPhase): Promise<void> {
  const { scheduler, check, plan } = world;
  const before = { messages: check.messages.length, updates: check.published.size };
  const earlier = new Set(world.submitted.keys());
  const idle = (): readonly SimWriter[] => {
    const ordered = check.messages.slice(before.messages).filter((text) => !earlier.has(text));
    return phase.core.filter(({ id }) => !ordered.some((text) => world.submitted.get(text) === id));
  };
  const enough = (): boolean =>
    idle().length === 0 &&
    check.messages.length - before.messages >= progressMin.messages &&
    check.published.size - before.updates >= progressMin.updates;
  const endMs = scheduler.nowMs + plan.healMs + (plan.stress?.slackMs ?? 0);
  while (scheduler.nowMs < endMs && !enough() && check.failure === undefined) {
    submitMore(world, clients, phase.core);
    await scheduler.run(scheduler.nowMs + 1500, phase.afterEach);
  }
  if (enough() || check.failure !== undefined) return;
  const messages = check.messages.length - before.messages;
  const updates = check.published.size - before.updates;
  check.fail(
    "I24",
    `${messages} messages and ${updates} updates accepted after the network healed, none through [${idle().map(({ id }) => id)}]: ${summarise(phase.core)}`,
  );
}

/**
 * Sends requests through all writers at once, so that they share rounds. Replaces damaged disks, as the error message
 * tells the operator to.
 */
function submitMore(world: World, clients: Clients, core: readonly SimWriter[]): void {
  const available = core.filter((writer) => writer.acceptsRequests);
  const [first] = world.random.shuffled(available);
  if (first !== undefined) clients.publishNew(first);
  for (const writer of [...available, ...available]) clients.append(writer);
  for (const host of core) if (host.halted !== undefined) world.replaceDisk(host);
}

/**
 * I8, I23: the healed hosts are at nearly the same commit, have every message that was ordered {@link settleMs}
 * ago, and have a checkpoint with every update that was published, and every leaf that was certified, by then.
 */
function checkConvergence(
  { check }: World,
  hosts: World["honest"],
  { leaves, height, messages }: Readonly<Record<"leaves" | "height" | "messages", number>>,
): void {
  const down = hosts.find(({ machine }) => machine === undefined);
  if (down !== undefined) return check.fail("I23", `${down.id} is down: ${down.halted}`);
  const commits = hosts.map((host) => host.machine?.state.commit.index ?? 0);
  if (Math.max(...commits) - Math.min(...commits) > commitGapMax)
    check.fail("I23", `hosts did not converge: ${summarise(hosts)}`);
  const behind = hosts.filter(
    ({ head }) => head === undefined || head.due.size < leaves || head.due.height < height,
  );
  if (behind.length > 0)
    check.fail(
      "I23",
      `${height} heights and ${leaves} leaves are not proven by: ${summarise(behind)}`,
    );
  const counts = hosts.map((host) => host.machine?.state.messages ?? 0);
  if (counts.some((count) => count < messages || count > check.messages.length))
    check.fail(
      "I8",
      `${messages} messages are ordered, not ${counts.join(" ")}: ${summarise(hosts)}`,
    );
  for (const { path, digest } of hosts[0]?.files() ?? [])
    if (!hosts.some((host) => host.blobs.has(digest)))
      return check.fail("I8", `no host has the content of ${path}`);
}

function summarise(hosts: World["honest"]): string {
  return hosts
    .map((host) => {
      const vitals =
        host.machine !== undefined && "vitals" in host.machine ? host.machine.vitals : undefined;
      const details =
        vitals === undefined
          ? ""
          : ` round ${vitals.round} of ${vitals.quorumCommit} ${vitals.isSigning ? "signing" : "not signing"} peers ${vitals.peers} waiting ${vitals.own["waitingBlocks"]} backlog ${vitals.backlog}`;
      return `${host.id} commit ${host.machine?.state.commit.index}${details}${host.halted === undefined ? "" : ` halted ${host.halted}`}`;
    })
    .join("; ");
}
