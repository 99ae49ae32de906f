import assert from "node:assert/strict";
import { type Evidence, encodeEvidence } from "../../../../src/core/accountability/index.ts";
import { Author, defined } from "../../../../src/core/base/index.ts";
import { lineageOf, type Network } from "../../../../src/core/committee/index.ts";
import {
  encodeShareMessage,
  encodeThresholdMessage,
  messageKinds,
  type OrderedMessage,
  readShareMessage,
  readThresholdMessage,
} from "../../../../src/core/mirror/index.ts";
import { type Opinion, opinions, signStatement } from "../../../../src/core/opinion/index.ts";
import {
  encodeGroup,
  encodePlan,
  networkAfterSplit,
  readGroup,
  signJoin,
} from "../../../../src/core/split/index.ts";
import { misbehaviours } from "../evidence-cases.ts";
import { type Cast, noteOf } from "../evidence-cast.ts";
import { signAgain } from "./mutate.ts";
import { type FuzzWorld, verifier } from "./world.ts";
import { messageOf } from "./writers.ts";

/** The keys of a committee under the names that the evidence cases use: `w1 block`. */
export function castOf({ dice }: FuzzWorld, network: Network): Cast {
  const signer: Cast["signer"] = (name) => {
    const [writer = "", role] = name.split(" ");
    const member = network.writers[Number(writer.slice(1))];
    return dice.signerOf(member?.[`${role as "node" | "block" | "cosign"}Key`]);
  };
  return { network, verifier, signer, court: { network, verifier } };
}

/** Orders evidence under the number of its own epoch, or of any other one. */
export function accuse(
  world: FuzzWorld,
  evidence: Evidence,
  epoch = world.network,
): OrderedMessage {
  const named = world.dice.oneOf(
    epoch,
    world.network,
    world.dice.oneOf(...lineageOf(world.network)),
  );
  return messageOf(world, ["evidence", encodeEvidence(named, evidence)]);
}

/** Misbehaviour of any kind, signed by a writer of any epoch. */
export function misbehaviour(world: FuzzWorld): OrderedMessage {
  const { dice } = world;
  const network = dice.oneOf(...lineageOf(world.network).filter(({ faults }) => faults.n > 1));
  const evidence = dice.oneOf(...Object.values(misbehaviours))(castOf(world, network));
  return accuse(world, evidence, network);
}

/** Evidence of false shares that any writer of any epoch signs now, whether or not it is still a writer. */
export function falseShares(world: FuzzWorld): readonly OrderedMessage[] {
  const network = world.dice.oneOf(...lineageOf(world.network).slice(-3));
  const { epoch, writers } = network;
  const index = 1 + world.dice.below(writers.length);
  const cast = castOf(world, network);
  const [share, part] = [misbehaviours["false-share"](cast), misbehaviours["false-part"](cast)];
  assert.ok(share.kind === "false-share" && part.kind === "false-part");
  return [
    messageOf(world, ["share", encodeShareMessage({ ...share.message, epoch, index })]),
    messageOf(world, ["joint", encodeThresholdMessage({ ...part.message, epoch, index })]),
  ].flatMap((unsigned) => {
    const message = { ...unsigned, bytes: signAgain(unsigned, world) };
    return slander(world, message, message);
  });
}

/** Accuses the signer of an ordered message about a share, whether or not it lied. `other` is any further message. */
export function slander(
  world: FuzzWorld,
  { kind, bytes }: OrderedMessage,
  other: OrderedMessage,
): readonly OrderedMessage[] {
  if (kind === messageKinds.share) {
    const word = readShareMessage(bytes);
    return word.ok ? [accuse(world, { kind: "false-share", message: word.value })] : [];
  }
  const word = readThresholdMessage(bytes);
  const about = world.dice.oneOf(other.bytes, new Uint8Array(0));
  return word.ok ? [accuse(world, { kind: "false-part", message: word.value, about })] : [];
}

function statementOf(
  world: FuzzWorld,
  [by, about]: readonly number[],
  opinion: Opinion,
): Uint8Array {
  const { dice, network, state } = world;
  const pair = { by: Author(by ?? 0), about: Author(about ?? 0) };
  const reason = { code: "silent", sinceMs: 0, rounds: 0, unanswered: 1 } as const;
  const statement = { ...pair, opinion, reason, serial: state.commit.index + 1 };
  return signStatement(network, statement, dice.signerOf(network.writers[pair.by]?.nodeKey)).wire;
}

export function opinion(world: FuzzWorld): OrderedMessage {
  const pair = world.dice.shuffled(world.network.writers.map(({ index }) => index));
  const wire = statementOf(world, pair, world.dice.oneOf(...opinions));
  return messageOf(world, ["opinion", wire], pair[0]);
}

/** Splits the network into halves and continues as one of them. Returns the message that admits the other one. */
export function split(world: FuzzWorld): readonly OrderedMessage[] {
  const { dice, network, state, end } = world;
  const authors = dice.shuffled(network.writers.map(({ index }) => index));
  const half = Math.ceil(authors.length / 2);
  if (authors.length < 4 || half >= network.quorum || end.size === 0) return [];
  const [near, far] = [authors.slice(0, half).sort(), authors.slice(half).sort()];
  const { group, epoch, origin } = network;
  const note = noteOf(castOf(world, network), { origin, epoch, size: end.size, root: end.root });
  const plan = encodePlan({
    parent: { ...end, note, group, epoch, height: state.height, tsMs: state.tsMs },
    sides: [near, far],
    statements: near.flatMap((by) => far.map((about) => statementOf(world, [by, about], "dead"))),
    evidence: [],
  });
  const [own, other] = ([0, 1] as const).map((side) => {
    const join = (author: Author) =>
      [author, signJoin(plan, side, dice.signerOf(network.writers[author]?.nodeKey))] as const;
    return encodeGroup(plan, side, new Map(plan.sides[side].map(join)));
  });
  const document = defined(own, "a group");
  const read = readGroup(document, { network, verifier });
  const fraction = read.ok ? networkAfterSplit(network, read.value) : read;
  assert.ok(fraction.ok, fraction.ok ? "" : fraction.error.detail);
  world.continueAs(fraction.value, { kind: "split", document });
  world.count("split");
  return [messageOf(world, ["origin", defined(other, "a group")])];
}
