import { Archive } from "../../src/app/host/store/index.ts";
import { assert, defined } from "../../src/core/base/index.ts";
import { resizeCommittee } from "../../src/core/committee/index.ts";
import type { Signer } from "../../src/core/crypto/index.ts";
import { decodeLeaf } from "../../src/core/mirror/index.ts";
import { signRefounding, verifyHop, verifyLastCheckpoint } from "../../src/core/proof/index.ts";
import type { EpochHost } from "./epoch-host.ts";
import type { EpochWorld } from "./epoch-world.ts";

/**
 * Refounds the network from the newest checkpoint that any host in `left` has. The writers among them stay, and new
 * hosts join. `back` takes a checkpoint that many places earlier, as administrators do who asked too few hosts. With
 * `isLost` false the other writers live on, and these become a second network of the same name.
 */
export function refound(
  world: EpochWorld,
  left: readonly EpochHost[],
  {
    joining,
    back = 0,
    isLost = true,
  }: {
    readonly joining: readonly EpochHost[];
    readonly back?: number;
    readonly isLost?: boolean;
  },
): void {
  const epoch = Math.max(...left.map((host) => host.epoch));
  const shown = left.flatMap((host) => {
    const head = [...new Archive(host.state, host.network).checkpoints()][back];
    return head !== undefined && host.epoch === epoch
      ? [{ network: host.network, state: host.state, head }]
      : [];
  });
  const [best] = shown.sort((a, b) => b.head.due.size - a.head.due.size);
  const { network, state, head } = defined(best, "somebody was in the newest epoch");
  const isOfUse = verifyLastCheckpoint({ network, verifier: world.verifier }, head.note).ok;
  assert(isOfUse, "an epoch that certified nothing begins with a checkpoint");
  const last = defined(new Archive(state, network).lastCommit(head), "a checkpoint has a commit");
  const kept = network.configuration.members.filter(({ name }) =>
    left.some((one) => one.name === name),
  );
  const isKept = ({ name }: EpochHost): boolean => kept.some((one) => one.name === name);
  // If there are too few new hosts, readers become writers, provided they still have the keys to ask for it.
  const readers = left.filter((one) => !isKept(one) && one.keys.has(`${one.name} 0`));
  const others = [...new Set([...joining, ...readers])];
  const requests = others
    .slice(0, Math.max(joining.length, 4 - kept.length))
    .map((one) => world.joinOf(one));
  const members = [...kept, ...requests.map(({ member }) => member)];
  const size = resizeCommittee(network.configuration, members.length, network.algorithms);
  if (!size.ok) throw new Error(size.error.detail);
  const configuration = { ...network.configuration, ...size.value, members, epoch: epoch + 1 };
  const { group } = network;
  const document = { ...last, group, epoch, configuration, joining: requests, timeMs: world.nowMs };
  const [one, two] = world.administrators as [Signer, Signer];
  const wire = signRefounding(document, [one, two]);
  const trust = { network, verifier: world.verifier };
  assert(!verifyHop(trust, signRefounding(document, [one])).ok, "one of three founds nothing");
  const founded = verifyHop(trust, wire);
  if (!founded.ok) throw new Error(founded.error.detail);
  const commit = decodeLeaf(last.leaf);
  if (!commit.ok || commit.value.kind !== "commit") throw new Error("a commit's leaf");
  const at = { commit: commit.value.index, size: head.due.size };
  const { refounded } = defined(founded.value.parent, "it follows the lost epoch").at;
  if (isLost) world.lost({ ...at, epoch });
  else world.branch(defined(refounded, "administrators founded it").document, at);
  for (const one of left) if (one.epoch === epoch) one.learn([wire]);
}
