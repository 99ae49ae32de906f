import { Archive } from "../../src/app/host/store/index.ts";
import { assert, defined, protocolVersions } from "../../src/core/base/index.ts";
import { resizeCommittee } from "../../src/core/committee/index.ts";
import type { Signer } from "../../src/core/crypto/index.ts";
import { decodeLeaf } from "../../src/core/mirror/index.ts";
import { signRefounding, verifyHop, verifyLastCheckpoint } from "../../src/core/proof/index.ts";
import type { EpochHost } from "./epoch-host.ts";
import type { EpochWorld } from "./epoch-world.ts";

/**
 * Refounds the network from the newest checkpoint that any of the `survivors` has. The writers among them stay with
 * fresh keys, as do the `absent` ones, and new hosts join. `back` selects a checkpoint that many entries earlier, as happens when administrators query too few
 * hosts. With `isLost` false the other writers keep running, and the survivors become a second network of the same
 * name.
 */
export function refound(
  world: EpochWorld,
  survivors: readonly EpochHost[],
  {
    joining,
    absent = [],
    back = 0,
    isLost = true,
  }: {
    readonly joining: readonly EpochHost[];
    readonly absent?: readonly EpochHost[];
    readonly back?: number;
    readonly isLost?: boolean;
  },
): void {
  const epoch = Math.max(...survivors.map((host) => host.epoch));
  const candidates = survivors.flatMap((host) => {
    const head = [...new Archive(host.state, host.network).checkpoints()][back];
    return head !== undefined && host.epoch === epoch
      ? [{ network: host.network, state: host.state, head }]
      : [];
  });
  const [best] = candidates.sort((a, b) => b.head.due.size - a.head.due.size);
  const { network, state, head } = defined(best, "a survivor is in the newest epoch");
  const isUsable = verifyLastCheckpoint({ network, verifier: world.verifier }, head.note).ok;
  assert(isUsable, "an epoch that certified nothing begins with a checkpoint");
  const last = defined(new Archive(state, network).lastCommit(head), "a checkpoint has a commit");
  const staying = network.configuration.members.flatMap((member) => {
    const host = [...survivors, ...absent].find(({ name }) => name === member.name);
    if (host === undefined) return [];
    const pair = `${host.name} refounding ${epoch + 1}`;
    const keyOf = (role: string) => world.signer(`${pair} ${role}`).publicKey;
    host.keys.add(pair);
    return { ...member, blockKey: keyOf("block"), cosignKey: keyOf("cosign") };
  });
  const isStaying = ({ name }: EpochHost): boolean =>
    staying.some((member) => member.name === name);
  // If there are too few new hosts, readers become writers, provided they still have the keys to sign a request to
  // join.
  const readers = survivors.filter((host) => !isStaying(host) && host.keys.has(`${host.name} 0`));
  const others = [...new Set([...joining, ...readers])];
  const requests = others
    .slice(0, Math.max(joining.length, 4 - staying.length))
    .map((host) => world.joinRequestFor(host));
  const members = [...staying, ...requests.map(({ member }) => member)];
  const size = resizeCommittee(network.configuration, members.length, {
    algorithms: network.algorithms,
    protocol: protocolVersions.newest,
  });
  if (!size.ok) throw new Error(size.error.detail);
  const configuration = { ...network.configuration, ...size.value, members, epoch: epoch + 1 };
  const { group } = network;
  const document = { ...last, group, epoch, configuration, joining: requests, timeMs: world.nowMs };
  const [first, second] = world.administrators as [Signer, Signer];
  const wire = signRefounding(document, [first, second]);
  const trust = { network, verifier: world.verifier };
  assert(
    !verifyHop(trust, signRefounding(document, [first])).ok,
    "one administrator of three cannot refound",
  );
  const founded = verifyHop(trust, wire);
  if (!founded.ok) throw new Error(founded.error.detail);
  const commit = decodeLeaf(last.leaf);
  if (!commit.ok || commit.value.kind !== "commit")
    throw new Error("the last leaf is not a commit");
  const at = { commit: commit.value.index, size: head.due.size };
  const { refounded } = defined(founded.value.parent, "it follows the lost epoch").at;
  if (isLost) world.discardAfter({ ...at, epoch });
  else world.branch(defined(refounded, "administrators founded it").document, at);
  for (const host of survivors) if (host.epoch === epoch) void host.post(wire);
  for (const host of joining) {
    host.configured = survivors.map(({ name }) => `http://${name}`);
    void host.boot();
  }
}

/**
 * Two documents give one epoch number to two committees. The writer `stray` is in both, with the same keys, and accepts
 * the one in which it is alone. The committees then meet, and the operators discard that one.
 */
export async function refoundWithRival(
  world: EpochWorld,
  survivors: readonly EpochHost[],
  { joining, stray }: { readonly joining: readonly EpochHost[]; readonly stray: EpochHost },
): Promise<void> {
  const others = survivors.filter((host) => host !== stray);
  for (const other of [...others, ...joining]) world.links.cut(stray, other);
  refound(world, [stray], { joining: [], isLost: false });
  refound(world, others, { joining, absent: [stray] });
  await world.run(30_000);
  world.links.heal();
  await world.run(20_000);
  for (const host of world.branchedHosts) host.destroy();
}
