import { StateComparison } from "../kernel/state-comparison.ts";
import type { EpochHost } from "./epoch-host.ts";
import type { EpochWorld } from "./epoch-world.ts";
import { sharedImage } from "./shared-entries.ts";

/** The time within which the running hosts must complete a step, milliseconds. A stale lease may have to start it. */
export const stepMs = 300_000;

/** Runs a world until a condition holds. Fails `check` if it never does. */
export async function requireStep(
  world: EpochWorld,
  [check, detail]: readonly ["I23" | "I24", string],
  holds: () => boolean,
): Promise<void> {
  for (let ms = 0; world.failed.length === 0 && !holds(); ms += 500) {
    if (ms >= stepMs) world.fail(check, `${detail}: ${world.describe()}`);
    await world.run(500);
  }
}

export function requireOrdered(world: EpochWorld): Promise<void> {
  return requireStep(
    world,
    ["I24", "messages are not ordered"],
    () => world.unordered.length === 0,
  );
}

const runningHosts = ({ hosts }: EpochWorld): readonly EpochHost[] =>
  hosts.filter(({ isUp, isHonest }) => isUp && isHonest);

/** The end of every seed: the network still orders and changes its epoch, and all honest hosts follow with one state. */
export async function probeNetwork(world: EpochWorld): Promise<void> {
  await probeOrder(world);
  await requireStep(world, ["I23", "a joining host does not get ready"], () => !isJoining(world));
  // A real writer also brings order time up to date before a change. Otherwise the wait for new keys is over at once.
  // Nobody waits for the messages of a replayer.
  const sender = world.writers.find(
    (host) => host.fate === undefined && host !== world.replayer?.host,
  );
  world.send(0, sender);
  await requireOrdered(world);
  const { epoch, network } = world.newest;
  world.change({ kind: "end-epoch" });
  await requireStep(world, ["I23", `epoch ${epoch} does not end`], () =>
    runningHosts(world).every((host) => host.epoch > epoch),
  );
  const oldKeys = network.writers.map(({ cosignKey }) => cosignKey);
  if (world.newest.network.writers.every(({ cosignKey }) => oldKeys.includes(cosignKey)))
    world.fail("E-old-keys", `no writer has new keys after epoch ${epoch}`);
  await probeOrder(world);
}

/** Whether a running honest host is to join, and is not ready yet. */
function isJoining(world: EpochWorld): boolean {
  const { planned = [], ready } = world.newest.machine?.state.membership ?? {};
  const keys = planned.flatMap(({ change }) =>
    "join" in change ? change.join.member.nodeKey : [],
  );
  return runningHosts(world).some(
    ({ member: { nodeKey } }) => keys.includes(nodeKey) && !ready?.has(nodeKey),
  );
}

/** Every honest writer accepts a message. Every honest host executes them, and has a checkpoint of them and the same state. */
export async function probeOrder(world: EpochWorld): Promise<void> {
  const members = (): readonly EpochHost[] =>
    runningHosts(world).filter(
      (host) =>
        host !== world.replayer?.host &&
        world.newest.network.writers.some(({ name }) => name === host.name),
    );
  await requireStep(world, ["I24", "a writer does not sign"], () =>
    members().every(({ writer }) => writer?.vitals.isSigning === true),
  );
  const states = new StateComparison(runningHosts(world), sharedImage);
  const before = world.executedTexts;
  for (const host of members()) world.send(0, host);
  await requireStep(
    world,
    ["I24", "messages are not ordered"],
    () => world.unordered.length === 0 && world.executedTexts > before,
  );
  await requireCheckpoint(world);
  const messages = world.newest.machine?.state.messages ?? 0;
  const certified = world.newest.head?.due.size ?? 0;
  const hasThem = ({ machine, head }: EpochHost): boolean =>
    (machine?.state.messages ?? 0) >= messages && (head?.due.size ?? 0) >= certified;
  await requireStep(world, ["I23", "a host does not follow"], () =>
    runningHosts(world).every(hasThem),
  );
  const difference = states.end(members()[0]?.id ?? "");
  if (difference !== undefined) world.fail("I9", difference);
}

/** All that is executed gets certified. A checkpoint that nobody awaits is due only with a later batch. */
async function requireCheckpoint(world: EpochWorld): Promise<void> {
  const leaves = world.newest.machine?.state.log.size ?? 0;
  await requireStep(world, ["I23", `${leaves} leaves are not certified`], () => {
    const isCertified = (world.newest.head?.due.size ?? 0) >= leaves;
    if (!isCertified) world.send();
    return isCertified;
  });
  await requireOrdered(world);
}
