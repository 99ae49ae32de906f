import { decideContest } from "../../src/app/host/store/index.ts";
import type { EpochHost } from "./epoch-host.ts";
import { refound } from "./epoch-refound.ts";
import type { EpochWorld } from "./epoch-world.ts";

/** Both sides must have stopped ordering within this time, virtual milliseconds. */
const stopMs = 60_000;
/** How long they must then stay stopped, virtual milliseconds. */
const staysMs = 10_000;

/**
 * The administrators wrongly declare a running committee lost: one of its writers is cut off, and they refound the
 * network from its state. Once the two committees learn of each other, both stop ordering, and the operators choose the
 * old one. Returns false if there are fewer than three new hosts, or if a writer is down: the committee may then really
 * be lost.
 */
export async function refoundLiveCommittee(world: EpochWorld): Promise<boolean> {
  const { network } = world.newest;
  // The others must make progress, which a Byzantine writer does not help with. So that writer, if any, is cut off.
  const byzantine =
    world.hosts.find(({ fate }) => fate !== undefined)?.name ?? world.replayer?.host.name;
  const names = network.writers.map(({ name }) => name);
  const [isolated, ...members] = names
    .toSorted((a, b) => Number(b === byzantine) - Number(a === byzantine))
    .map((name) => world.host(name));
  const joining = world.hosts
    .filter(({ incarnation, isDestroyed }) => incarnation === 0 && !isDestroyed)
    .slice(0, 3);
  const isLost = members.some(({ writer }) => writer === undefined);
  if (isLost || isolated?.writer === undefined || joining.length < 3) return false;
  const refounded = [isolated, ...joining];
  const others = world.hosts.filter((host) => !refounded.includes(host));
  for (const member of refounded) for (const other of others) world.links.cut(member, other);
  // The others continue without it.
  await world.run(4000);
  refound(world, [isolated], { joining, isLost: false });
  await world.run(8000);
  world.links.heal();
  // A writer that was down when the others stopped is one of f, and can order nothing alone.
  const hasStopped = (side: readonly EpochHost[]): boolean =>
    side.filter(({ writer }) => writer !== undefined).length <= network.faults.f;
  // A side that is only between two epochs has not stopped.
  let stoppedMs = 0;
  for (let ms = 0; ms < stopMs + staysMs && stoppedMs < staysMs; ms += 500) {
    await world.run(500);
    stoppedMs = hasStopped(refounded) && hasStopped(members) ? stoppedMs + 500 : 0;
  }
  if (stoppedMs < staysMs) world.fail("E-contest", "two networks of one name keep ordering");
  await chooseOldNetwork(world, members);
  return true;
}

/** The operators choose the old network. Hosts that joined the other one are discarded. */
async function chooseOldNetwork(world: EpochWorld, members: readonly EpochHost[]): Promise<void> {
  for (const host of world.branchedHosts) host.destroy();
  for (const host of members) {
    decideContest(host.state);
    host.crash("kill");
    void host.boot();
  }
}
