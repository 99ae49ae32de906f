import { decideContest } from "../../src/app/host/store/index.ts";
import type { EpochHost } from "./epoch-host.ts";
import { refound } from "./epoch-refound.ts";
import type { EpochWorld } from "./epoch-world.ts";

/** Both sides must have stopped ordering within this time, virtual milliseconds. */
const stopMs = 60_000;

/**
 * Administrators take a living committee for lost: one of its writers is cut off, and they refound the network from its
 * state. Once the two committees hear of each other, both stop ordering, and the operators settle on the old one.
 * Returns false if there are fewer than three new hosts, or if a writer is away: the committee may be lost indeed.
 */
export async function refoundTheLiving(world: EpochWorld): Promise<boolean> {
  const { network } = world.newest;
  // The others must go on, and a cheater is no help to them. So if there is one, it is the one that is cut off.
  const cheater = world.turncoat?.host.name;
  const names = network.writers.map(({ name }) => name);
  const [alone, ...members] = names
    .toSorted((a, b) => Number(b === cheater) - Number(a === cheater))
    .map((name) => world.host(name));
  const joining = world.hosts.filter(({ life, isBurnt }) => life === 0 && !isBurnt).slice(0, 3);
  const isLost = members.some(({ writer }) => writer === undefined);
  if (isLost || alone?.writer === undefined || joining.length < 3) return false;
  const anew = [alone, ...joining];
  const others = world.hosts.filter((host) => !anew.includes(host));
  for (const one of anew) for (const other of others) world.cut(one, other);
  for (const host of joining) void host.boot();
  // The others go on without it.
  await world.run(4000);
  refound(world, [alone], { joining, isLost: false });
  await world.run(8000);
  world.heal();
  // A writer that was away when the others stopped is one of f, and can order nothing alone.
  const isOver = (side: readonly EpochHost[]): boolean =>
    side.filter(({ writer }) => writer !== undefined).length <= network.faults.f;
  for (let ms = 0; ms < stopMs && !(isOver(anew) && isOver(members)); ms += 500)
    await world.run(500);
  if (!isOver(anew) || !isOver(members))
    world.failed.push(new Error("two networks of one name keep ordering"));
  await settle(world, members);
  return true;
}

/** The operators settle on the old network. Hosts that joined the other one are discarded. */
async function settle(world: EpochWorld, members: readonly EpochHost[]): Promise<void> {
  for (const host of world.strayed) host.burn();
  for (const host of members) {
    decideContest(host.state);
    host.crash("kill");
    void host.boot();
  }
}
