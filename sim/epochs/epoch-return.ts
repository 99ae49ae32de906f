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
}

/** From honest sources, a host receives at most this many times what it missed, plus `overheadBytes`. */
export const copiesMax = 2.5;
/** The same for links alone. Catching up should not need them. */
const linkCopiesMax = 2;
const overheadBytes = 300_000;
/** A writer of the DAG also gets the blocks of the last rounds over its links, some of them twice. Bytes for each of f. */
const lastRoundsBytes = 1_000_000;
/** The last commits of an idle network have no certificate yet. They must not have messages. */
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
  const { host, rate, meanwhile } = absence;
  const { lines, scheduler } = world;
  host.crash("kill");
  const before = world.orderedBytes;
  await meanwhile();
  const missedBytes = world.orderedBytes - before;
  slowDown(world, absence);
  const [fromMs, fromBytes] = [scheduler.nowMs, world.honestBytesTo(host)];
  const { withinMs } = boundsOf(world, { host, rate, missedBytes });
  world.links.honestBytes.delete(host);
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
  const linkBytes = world.links.honestBytes.get(host) ?? 0;
  // It also has to receive what was ordered during its return.
  const bounds = boundsOf(world, { host, rate, missedBytes: world.orderedBytes - before });
  if (isLate)
    world.fail(
      "E-return",
      `${what} is not current after ${Math.round(tookMs)} ms: ${world.describe()}`,
    );
  else if (receivedBytes > bounds.bytesMax || linkBytes > bounds.linkBytesMax)
    world.fail("E-traffic", `${what} received ${receivedBytes}, ${linkBytes} of them over links`);
  return { missedBytes, receivedBytes, tookMs };
}

function slowDown({ hosts, lines }: EpochWorld, { host, rate, isOwnLine }: Absence): void {
  if (isOwnLine) return lines.setRates(host.name, { down: rate });
  for (const other of hosts) if (other !== host) lines.setRates(other.name, { up: rate });
}

/** The traffic and the time within which a host must get current. */
function boundsOf(
  world: EpochWorld,
  { host, rate, missedBytes }: { host: EpochHost; rate: number; missedBytes: number },
): Readonly<Record<"bytesMax" | "linkBytesMax" | "withinMs", number>> {
  const { f } = world.newest.network.faults;
  const faulty = world.hosts.filter(({ fate }) => fate !== undefined && fate !== "dead").length;
  const extraBytes = overheadBytes + (isDagWriter(world, host) ? f * lastRoundsBytes : 0);
  // Until the line is measured, every slot and poll may receive the first response. That has at least one batch.
  const firstCopies = host.role === "reader" ? 2 * (f + 1) : f + 1;
  const bytesMax =
    copiesMax * missedBytes + firstCopies * Math.max(2 ** 17, world.largestBatchBytes) + extraBytes;
  const linkBytesMax = linkCopiesMax * missedBytes + world.largestBatchBytes + extraBytes;
  const waitMs = world.ignoresHints ? noticeMs.unhinted : noticeMs.hinted;
  return { bytesMax, linkBytesMax, withinMs: waitMs + (bytesMax + faulty * missedBytes) / rate };
}

function isDagWriter({ newest: { network } }: EpochWorld, { name }: EpochHost): boolean {
  return (
    network.configuration.consensus.algorithm === "dag" &&
    network.writers.some((one) => one.name === name)
  );
}

function positionOf({ machine, head }: EpochHost): Record<"commit" | "messages" | "size", number> {
  const { commit, messages = 0 } = machine?.state ?? {};
  return { commit: commit?.index ?? 0, messages, size: head?.due.size ?? 0 };
}

function isCurrent(
  world: EpochWorld,
  host: EpochHost,
  goal: ReturnType<typeof positionOf>,
): boolean {
  const { commit, messages, size } = positionOf(host);
  const { epoch, network } = world.newest;
  const isMember = network.writers.some(({ name }) => name === host.name);
  const isCertified =
    host.epoch === epoch && size >= goal.size && commit >= goal.commit - uncertifiedMax;
  return (
    isCertified &&
    messages >= goal.messages &&
    (!isMember || host.writer?.vitals.isSigning === true)
  );
}
