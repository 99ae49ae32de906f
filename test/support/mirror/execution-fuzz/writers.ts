import { Author, hasRule, type PublicKey } from "../../../../src/core/base/index.ts";
import { joinerOf, lineageOf } from "../../../../src/core/committee/index.ts";
import { sha256 } from "../../../../src/core/crypto/index.ts";
import type { Seal } from "../../../../src/core/mirror/embargo/embargo-state.ts";
import {
  announcedRecipients,
  announceShareKeys,
  decodeSeal,
  type Embargo,
  encodeErased,
  encodeFreshKeys,
  encodeHeld,
  encodeReady,
  encodeTimeUp,
  encodeTransferred,
  hasShare,
  messageKinds,
  type OrderedMessage,
  Shareholder,
  type SigningRequest,
  signResharing,
  signReveal,
  stateKeys,
} from "../../../../src/core/mirror/index.ts";
import type { FuzzWorld } from "./world.ts";

/** The most updates that `encodeHeld` takes. */
const votesPerMessageMax = 1024;

/** A message by a present writer; by any of them unless `author` is given. */
export function messageOf(
  { dice, network }: FuzzWorld,
  [kind, bytes]: readonly [keyof typeof messageKinds, Uint8Array],
  author: number = dice.below(network.writers.length),
): OrderedMessage {
  return { author: Author(author), kind: messageKinds[kind], bytes };
}

/** What honest writers order in the present state, including writers that were replaced. */
export class Writers {
  readonly #world: FuzzWorld;
  /** By group and node key. */
  readonly #holders = new Map<string, Shareholder>();
  readonly #nodeKeys = new Set<PublicKey>();
  wants: readonly SigningRequest[] = [];

  constructor(world: FuzzWorld) {
    this.#world = world;
  }

  due(): OrderedMessage[] {
    const world = this.#world;
    return [
      ...world.network.writers.flatMap(({ index }) => [...this.#dueOf(index)]),
      ...this.#ready(),
      ...[...world.state.embargoes].flatMap(([id, embargo]) => {
        const stored = world.host.get(stateKeys.seal(id));
        return stored === undefined ? [] : [...this.#shares(embargo, decodeSeal(stored))];
      }),
      ...this.#aboutKeys(),
      messageOf(world, ["timeUp", encodeTimeUp(world.network.epoch)]),
    ];
  }

  *#dueOf(author: Author): Generator<OrderedMessage> {
    const world = this.#world;
    const { dice, state, network } = world;
    const { group, epoch } = network;
    const { membership } = state;
    const { nodeKey, blockKey } = network.writers[author] ?? {};
    const block = blockKey && dice.keys.get(blockKey);
    if (nodeKey === undefined || block === undefined) return;
    this.#nodeKeys.add(nodeKey);
    const say = (...what: Parameters<typeof messageOf>[1]) => messageOf(world, what, author);
    const lacking = [...state.pending.values()].filter(({ heldBy }) => !heldBy.has(author));
    if (lacking.length > 0)
      yield say("held", encodeHeld(lacking.slice(0, votesPerMessageMax).map(({ id }) => id)));
    if (hasRule("shareKeys", state) && !state.shareKeys.has(block.publicKey))
      yield say("shareKeys", announceShareKeys(block, group));
    if (membership.endingMs !== undefined && !membership.keys.has(nodeKey)) {
      const keys = { block: dice.newKey().signer, cosign: dice.newKey().signer };
      yield say("freshKeys", encodeFreshKeys({ group, epoch: epoch + 1, nodeKey }, keys));
    }
    if (epoch === 0 || membership.erased.has(author)) return;
    const snapshot = { digest: sha256(Uint8Array.of(epoch)), bytes: 100 };
    yield say("transferred", encodeTransferred(epoch, snapshot));
    yield say("erased", encodeErased(epoch));
  }

  *#ready(): Generator<OrderedMessage> {
    const { dice, state, network } = this.#world;
    for (const { change } of state.membership.planned) {
      const key = joinerOf(change)?.nodeKey;
      if (key !== undefined && !state.membership.ready.has(key))
        yield messageOf(this.#world, ["ready", encodeReady(network, dice.signerOf(key))]);
    }
  }

  *#shares({ phase, context, epoch }: Embargo, seal: Seal): Generator<OrderedMessage> {
    const { dice, state, network } = this.#world;
    const { configuration, group } = network;
    const recipients = announcedRecipients(
      { shareKeys: state.shareKeys, configuration },
      "embargo",
    );
    const mayDeal = epoch < network.epoch && (recipients !== undefined || state.protocol === 1);
    for (const [i, share] of seal.shares.entries()) {
      const key = dice.keys.get(seal.holders.keys[i] as PublicKey);
      if (key === undefined || !hasShare(seal, i + 1) || dice.chance(0.4)) continue;
      const form = {
        hasShareKey: !!seal.recipients,
        labelsProofs: hasRule("labelledProofs", state),
      };
      const own = { group, context, epoch, index: i + 1, share, ...form };
      const to = { to: configuration, recipients, random: dice.bytes };
      if (phase === "due")
        yield messageOf(this.#world, ["share", signReveal(own, key, dice.bytes)]);
      if (phase === "sealed" && mayDeal)
        yield messageOf(this.#world, ["share", signResharing(own, key, to)]);
    }
  }

  #aboutKeys(): readonly OrderedMessage[] {
    const { state, host, network } = this.#world;
    if (state.thresholdKeys.size === 0) return [];
    const view = { state, get: host.get, configuration: network.configuration };
    return [...this.#nodeKeys].flatMap((nodeKey) => {
      const author = network.writers.find((one) => one.nodeKey === nodeKey)?.index;
      const said = [...this.#holderOf(nodeKey).poll(view, this.wants).values()];
      return said.map((wire) => messageOf(this.#world, ["joint", wire], author));
    });
  }

  #holderOf(nodeKey: PublicKey): Shareholder {
    const { dice, network } = this.#world;
    const name = `${network.group} ${nodeKey}`;
    const isOwn = (key: PublicKey): boolean => ownerOf(this.#world, key) === nodeKey;
    const holder =
      this.#holders.get(name) ??
      new Shareholder({
        group: network.group,
        random: dice.bytes,
        nodeKey: dice.signerOf(nodeKey),
        findBlockKey: (key) => (isOwn(key) ? dice.keys.get(key) : undefined),
        savedShare: () => undefined,
      });
    this.#holders.set(name, holder);
    return holder;
  }
}

/** The node key of the writer that has or had a block key. */
function ownerOf({ network }: FuzzWorld, key: PublicKey): PublicKey | undefined {
  return lineageOf(network)
    .flatMap(({ writers }) => writers)
    .find(({ blockKey }) => blockKey === key)?.nodeKey;
}
