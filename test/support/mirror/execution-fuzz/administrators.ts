import assert from "node:assert/strict";
import {
  type Digest,
  defined,
  type PublicKey,
  protocolVersions,
} from "../../../../src/core/base/index.ts";
import {
  type CommitteeChange,
  type JoinRequest,
  signJoinRequest,
  signSupport,
  successorOf,
} from "../../../../src/core/committee/index.ts";
import {
  announcedRecipients,
  dealImportedKey,
  decodeConviction,
  logRule,
  type OrderedMessage,
  signChange,
  signPardon,
  signPolicy,
  writeRule,
} from "../../../../src/core/mirror/index.ts";
import { type FuzzWorld, faultsOf } from "./world.ts";
import { messageOf } from "./writers.ts";

/** The request of a new host to join the committee. */
export function joinRequest(world: FuzzWorld): JoinRequest {
  const { dice, network } = world;
  const member = world.newMember();
  return signJoinRequest(network.group, member, {
    node: dice.signerOf(member.nodeKey),
    block: dice.signerOf(member.blockKey),
    cosign: dice.signerOf(member.cosignKey),
  });
}

const anyWriter = ({ dice, network }: FuzzWorld): PublicKey =>
  dice.oneOf(...network.writers).nodeKey;

/** The pardon of a convicted host, if there is one. */
export function pardonOf({ dice, host }: FuzzWorld): Record<"reason", string> & {
  readonly culprit: PublicKey;
  readonly evidence: Digest;
} {
  const [key, stored] = dice.pick(host.range({ start: "x/", end: "x0" })) ?? [];
  const conviction = stored && decodeConviction(stored);
  return {
    culprit: (key?.slice(2) ?? dice.hex(32)) as PublicKey,
    evidence: conviction?.ok ? conviction.value.evidence : (dice.hex(32) as Digest),
    reason: dice.oneOf("", "a reason"),
  };
}

/** One maker for each kind of change, so that the compiler asks for a new kind. */
const changes: Readonly<Record<CommitteeChange["kind"], (world: FuzzWorld) => CommitteeChange>> = {
  add: (world) => ({ kind: "add", join: joinRequest(world) }),
  remove: (world) => ({ kind: "remove", nodeKey: anyWriter(world) }),
  replace: (world) => ({ kind: "replace", nodeKey: anyWriter(world), join: joinRequest(world) }),
  describe: (world) => {
    const name = world.dice.hex(2);
    const at = { address: `${name}:1`, http: `http://${name}`, labels: { operator: name } };
    return { ...at, kind: "describe", nodeKey: anyWriter(world) };
  },
  rule: ({ dice, network: { faults, configuration } }) => ({
    kind: "rule",
    faults: dice.oneOf(faults, { ...faults, f: 0, c: 1 }),
    consensus: configuration.consensus,
  }),
  administrators: ({ dice, network }) => ({
    kind: "administrators",
    administrators: [...network.configuration.administrators.slice(-1), dice.newKey().publicKey],
    threshold: dice.oneOf(1, 1, 2),
  }),
  length: ({ dice }) => ({ kind: "length", lengthMs: dice.oneOf(0, 3_600_000, 86_400_000) }),
  budget: ({ dice }) => ({ kind: "budget", changes: dice.oneOf(1, 100_000, 250_000, 1_000_000) }),
  "reset-time": ({ dice, nowMs }) => ({
    kind: "reset-time",
    timeMs: dice.oneOf(0, nowMs - 60_000, nowMs + 60_000),
  }),
  grant: ({ dice, publishers, nowMs }) => ({
    kind: "grant",
    publishers: publishers.slice(dice.below(2), 2) as PublicKey[],
    needs: dice.oneOf(1, 2, 2),
    name: "p",
    trees: dice.oneOf(["*"], ["*"], ["alpha", "import:b*"], []),
    perHour: dice.oneOf(undefined, undefined, 2),
    untilMs: dice.oneOf(undefined, undefined, nowMs + 60_000),
  }),
  pardon: (world) => ({ ...pardonOf(world), kind: "pardon" }),
  "joint-key": ({ dice, state, network: { configuration } }) => {
    const name = dice.oneOf("one", "one", "two");
    if (dice.chance(0.7)) return { kind: "joint-key", name };
    const recipients = announcedRecipients({ shareKeys: state.shareKeys, configuration }, "dkg");
    const target = { to: configuration, recipients, random: dice.bytes };
    const brought = { createdS: 1, dealt: dealImportedKey(name, dice.bytes(32), target) };
    return { kind: "joint-key", name, brought };
  },
  upgrade: ({ dice, network: { group, writers } }) => {
    const version = protocolVersions.newest;
    const support = writers.map(({ nodeKey }) =>
      signSupport(group, version, dice.signerOf(nodeKey)),
    );
    return { kind: "upgrade", version, release: protocolVersions.newestSince, support };
  },
  withdraw: ({ dice, state: { membership } }) => {
    const ids = [...membership.proposals.keys(), ...membership.planned.map(({ id }) => id)];
    return { kind: "withdraw", id: dice.pick(ids) ?? (dice.hex(32) as Digest) };
  },
  "end-epoch": () => ({ kind: "end-epoch" }),
};

/** Signs a change, sometimes by too few administrators. */
function signed(world: FuzzWorld, change: CommitteeChange): OrderedMessage {
  const { dice, network, nowMs } = world;
  const joining = change.kind === "administrators" ? change.administrators : [];
  const keys = [...new Set([...network.configuration.administrators, ...joining])];
  const signers = keys.slice(Number(dice.chance(0.1))).map((key) => dice.signerOf(key));
  const record = { group: network.group, nonce: dice.hex(16), untilMs: nowMs + 600_000, change };
  return messageOf(world, ["change", signChange(record, signers).wire]);
}

/** A change of this kind, or of any. */
export function change(world: FuzzWorld, kind?: CommitteeChange["kind"]): OrderedMessage {
  const make = kind === undefined ? world.dice.oneOf(...Object.values(changes)) : changes[kind];
  return signed(world, make(world));
}

/** From now on the first two publishers must both sign each update. */
export function jointGrant(world: FuzzWorld): OrderedMessage {
  const publishers = world.publishers.slice(0, 2) as PublicKey[];
  return signed(world, { kind: "grant", publishers, needs: 2, name: "both", trees: ["*"] });
}

/** Gives a threshold key a signing rule, or revokes it. Creates a key if there is none. */
export function signingRule(world: FuzzWorld): OrderedMessage {
  const { dice, state } = world;
  const [name, key] = dice.pick(state.thresholdKeys) ?? [];
  if (name === undefined || key?.publicKey === undefined) return change(world, "joint-key");
  const path = ["dists", "*", "Release"];
  const timeoutS = dice.oneOf(undefined, 60);
  const rule = writeRule({ form: "openpgp", tree: "debian", path, timeoutS });
  const trees = dice.oneOf([rule], [rule, logRule], [rule, logRule], []);
  return signed(world, { kind: "grant", publishers: [key.publicKey], needs: 1, name, trees });
}

export function policy(world: FuzzWorld): OrderedMessage {
  const { dice, network, state } = world;
  const signer = dice.signerOf(dice.pick(state.policy.administrators));
  const record = {
    group: network.group,
    administrator: signer.publicKey,
    version: state.policy.version,
    publisher: dice.oneOf(...world.publishers) as PublicKey,
    name: "p",
    trees: dice.oneOf(["*"], ["*"], ["*"], []),
  };
  return messageOf(world, ["policy", signPolicy(record, signer).wire]);
}

export function pardon(world: FuzzWorld): OrderedMessage {
  const signer = world.dice.signerOf(world.dice.pick(world.state.policy.administrators));
  const by = { group: world.network.group, administrator: signer.publicKey };
  return messageOf(world, ["pardon", signPardon({ ...pardonOf(world), ...by }, signer).wire]);
}

/** Refounds the network at its present state. Some of the old writers stay, at other indices and with new keys. */
export function refound(world: FuzzWorld): void {
  const { dice, network, nowMs } = world;
  const staying = dice.shuffled(network.configuration.members).slice(0, dice.below(3));
  const members = [0, 1, 2, 3].map((i) => {
    const member = world.newMember();
    return { ...member, nodeKey: staying[i]?.nodeKey ?? member.nodeKey };
  });
  const epoch = network.epoch + 1;
  const { consensus } = defined(network.genesis, "the genesis");
  const configuration = {
    ...network.configuration,
    epoch,
    members,
    faults: faultsOf(4),
    consensus,
  };
  const signers = network.configuration.administrators;
  const refounded = { timeMs: nowMs, document: dice.hex(32) as Digest, signers };
  const at = { ...world.end, refounded };
  const next = successorOf(network, { configuration, at, tsMs: nowMs });
  assert.ok(next.ok);
  world.continueAs(next.value, {
    kind: "refounding",
    configuration,
    refounded,
    commit: at.commit.index,
  });
  world.count("refounding");
}
