import { limits } from "../../src/core/base/index.ts";
import type { EpochHost } from "./epoch-host.ts";
import type { EpochWorld } from "./epoch-world.ts";

/** How a host returns after an absence. */
export interface Absence {
  readonly host: EpochHost;
  /** The slow lines, kB/s: the host's own, or those of all other hosts. */
  readonly rate: number;
  readonly isOwnLine: boolean;
  /** Whether clients send a small message every few seconds while it returns. */
  readonly isBusy?: boolean;
  /** What happens while it is away. */
  readonly meanwhile: () => Promise<void>;
}

/** What it took a host to get current. */
export interface ReturnReport {
  readonly missedBytes: number;
  /** From honest hosts. */
  readonly receivedBytes: number;
  readonly tookMs: number;
  readonly failure: string | undefined;
}

/** With honest sources at 128 kB/s, a host receives at most this many times what it missed, plus `overheadBytes`. */
export const copiesMax = 2.5;
const overheadBytes = 300_000;
/** A writer of the DAG also gets the blocks of the last rounds over its links, some of them twice. Bytes. */
const lastRoundsBytes = 1_000_000;
/** The last commits of an idle network have no certificate yet. */
const uncertifiedMax = 8;
/** Without hints, a returning host may wait until its lease is stale, milliseconds. */
const noticeMs = { hinted: 45_000, unhinted: 200_000 };

/** Sends about `bytes` of large messages through the running writers, within `withinMs`. */
export async function sendBulk(world: EpochWorld, bytes: number, withinMs = 10_000): Promise<void> {
  const size = limits.messageBytesMax - 100;
  const pauseMs = Math.min(200, (withinMs * size) / bytes);
  for (let sent = 0; sent < bytes && world.failed.length === 0; sent += size) {
    world.send(size);
    await world.run(pauseMs);
  }
}

/**
 * Stops a host, lets the network go on, and starts the host again behind slow lines. It must get current, and sign if it
 * is a member, in a time and with a traffic that follow from what it missed.
 */
export async function runAbsence(world: EpochWorld, absence: Absence): Promise<ReturnReport> {
  const { host, rate, isOwnLine, meanwhile } = absence;
  const { lines, scheduler } = world;
  host.crash("kill");
  const before = world.orderedBytes;
  await meanwhile();
  const missedBytes = world.orderedBytes - before;
  const slow = world.hosts.filter((one) => (one === host) === isOwnLine);
  for (const { name } of slow) lines.setRates(name, isOwnLine ? { down: rate } : { up: rate });
  const [fromMs, fromBytes] = [scheduler.nowMs, world.honestBytesTo(host)];
  const { bytesMax, withinMs } = boundsOf(world, { host, rate, missedBytes });
  const goal = positionOf(world.newest);
  void host.boot();
  const isWaiting = (): boolean => !isCurrent(world, host, goal) && world.failed.length === 0;
  for (let ms = 0; isWaiting() && ms < withinMs; ms += 500) {
    if (absence.isBusy === true && ms % 4000 === 0) world.send();
    await world.run(500);
  }
  const [tookMs, isLate] = [scheduler.nowMs - fromMs, isWaiting()];
  // Copies that are still on their way count too.
  await world.run(Math.min(tookMs, 20_000));
  const receivedBytes = world.honestBytesTo(host) - fromBytes;
  for (const { name } of world.hosts) lines.setRates(name, {});
  const what = `${host.name} missed ${missedBytes} bytes, and at ${rate} kB/s`;
  const failure = isLate
    ? `${what} is not current after ${Math.round(tookMs)} ms: ${world.describe()}`
    : receivedBytes > bytesMax
      ? `${what} received ${receivedBytes}`
      : undefined;
  return { missedBytes, receivedBytes, tookMs, failure };
}

/** The traffic and the time within which a host must get current. */
function boundsOf(
  world: EpochWorld,
  { host, rate, missedBytes }: { host: EpochHost; rate: number; missedBytes: number },
): { readonly bytesMax: number; readonly withinMs: number } {
  const { f } = world.newest.network.faults;
  const faulty = world.hosts.filter(({ fate }) => fate !== undefined && fate !== "dead").length;
  // One copy per slot: the committee's, the strangers', the configured source's, and a long poll.
  const copies = faulty === 0 && rate >= 128 ? copiesMax : f + 4;
  const bytesMax =
    copies * missedBytes + overheadBytes + (isDagWriter(world, host) ? lastRoundsBytes : 0);
  const waitMs = world.ignoresHints ? noticeMs.unhinted : noticeMs.hinted;
  return { bytesMax, withinMs: waitMs + (bytesMax + faulty * missedBytes) / rate };
}

function isDagWriter({ newest: { network } }: EpochWorld, { name }: EpochHost): boolean {
  return (
    network.configuration.consensus.algorithm === "dag" &&
    network.writers.some((one) => one.name === name)
  );
}

function positionOf({ machine, head }: EpochHost): { commit: number; size: number } {
  return { commit: machine?.state.commit.index ?? 0, size: head?.due.size ?? 0 };
}

function isCurrent(
  world: EpochWorld,
  host: EpochHost,
  goal: ReturnType<typeof positionOf>,
): boolean {
  const { commit, size } = positionOf(host);
  const { epoch, network } = world.newest;
  const isMember = network.writers.some(({ name }) => name === host.name);
  const isCertified =
    host.epoch === epoch && size >= goal.size && commit >= goal.commit - uncertifiedMax;
  return isCertified && (!isMember || host.writer?.vitals.isSigning === true);
}
