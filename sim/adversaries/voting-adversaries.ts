import type { Author, Digest } from "../../src/core/base/index.ts";
import {
  decodePbftMessage,
  encodePbftMessage,
  genesisTip,
  isPbftMessage,
  makeBatch,
  type PbftMessage,
  readBatch,
  type Vote,
  viewChangeBytes,
  voteBytes,
  votingConfigOf,
} from "../../src/core/pipelined-pbft/index.ts";
import type { AdversaryName } from "../consensus/plan.ts";
import type { WorldContext } from "../consensus/world-context.ts";
import { type Adversary, interceptOutgoing, perFrame, randomDigest } from "./adversary.ts";

type MessageOfType<T extends PbftMessage["type"]> = Extract<PbftMessage, { readonly type: T }>;

interface Context {
  readonly world: WorldContext;
  readonly author: Author;
  readonly peer: Author;
}

/** What is sent to a peer instead of a message. Undefined leaves the message unchanged. */
type Replacement =
  readonly { readonly message: PbftMessage; readonly extraMs?: number }[] | undefined;

/** Returns an adversary that changes messages of one type. */
function perMessage<T extends PbftMessage["type"]>(
  name: AdversaryName,
  description: string,
  {
    type,
    change,
  }: {
    readonly type: T;
    readonly change: (original: MessageOfType<T>, context: Context) => Replacement;
  },
): Adversary {
  return perFrame(name, description, (frame, { world, writer, peer }) => {
    const message = isPbftMessage(frame) ? decodePbftMessage(frame) : undefined;
    if (!message?.ok || message.value.type !== type) return undefined;
    const changed = change(message.value as MessageOfType<T>, {
      world,
      author: writer.author,
      peer,
    });
    return changed?.map(({ message: next, extraMs }) => ({
      frame: encodePbftMessage(next),
      ...(extraMs === undefined ? {} : { extraMs }),
    }));
  });
}

function signVote({ world, author }: Context, body: Omit<Vote, "author" | "signature">): Vote {
  const { block } = world.signersOf(author);
  const signature = block.sign(voteBytes(votingConfigOf(world.network), body));
  return { ...body, author, signature };
}

/** Returns a proposal with changed content, signed as if it were the only one. */
function forgeProposal(
  original: MessageOfType<"propose">,
  context: Context,
  change: Partial<Parameters<typeof makeBatch>[0]>,
): Replacement {
  const batch = readBatch(original.batch);
  if (!batch.ok) return undefined;
  const other = makeBatch({ ...batch.value, ...change });
  const vote = signVote(context, { ...original.vote, digest: other.digest });
  return [{ message: { ...original, batch: other.wire, vote } }];
}

const doubleProposer = perMessage(
  "double-proposer",
  "shows odd and even writers different batches for one index",
  {
    type: "propose",
    change: (original, context) => {
      const batch = readBatch(original.batch);
      if (context.peer % 2 === 0 || !batch.ok) return undefined;
      return forgeProposal(original, context, { tsMs: batch.value.tsMs + 1 });
    },
  },
);

const partialProposer = perMessage(
  "partial-proposer",
  "proposes to f+1 of the others, and to nobody else",
  {
    type: "propose",
    change: (_, { world, author, peer }) =>
      (peer - author + world.network.writers.length) % world.network.writers.length <=
      world.network.faults.f + 1
        ? undefined
        : [],
  },
);

const skipper = perMessage("skipper", "skips every third index when it proposes", {
  type: "propose",
  change: ({ vote }) => (vote.index % 3 === 0 ? [] : undefined),
});

const lateProposer = perMessage("late-proposer", "proposes just before the others time out", {
  type: "propose",
  change: (message) => [{ message, extraMs: 900 }],
});

const inventiveProposer = perMessage(
  "inventive-proposer",
  "proposes requests that were never submitted",
  {
    type: "propose",
    change: (original, context) => {
      const batch = readBatch(original.batch);
      if (!batch.ok || context.world.random.chance(0.5)) return undefined;
      const [first, ...others] = batch.value.requests;
      if (first === undefined) return undefined;
      const requests = [{ ...first, digest: randomDigest(context.world) }, ...others];
      return forgeProposal(original, context, { requests });
    },
  },
);

const doubleVoter = perMessage("double-voter", "votes for two batches at one index", {
  type: "vote",
  change: (original, context) => {
    if (context.world.random.chance(0.5)) return undefined;
    const digest: Digest = randomDigest(context.world);
    const other = { ...original, vote: signVote(context, { ...original.vote, digest }) };
    return [{ message: other }, { message: original }];
  },
});

const lastWithholder = perFrame(
  "last-withholder",
  "withholds from half of the others the commit votes that let them accept",
  (frame, { peer }) => {
    const message = isPbftMessage(frame) ? decodePbftMessage(frame) : undefined;
    if (!message?.ok || peer % 2 === 0) return undefined;
    const { value } = message;
    const isCommitPhase =
      (value.type === "vote" && value.vote.phase === "commit") ||
      (value.type === "certificate" && value.certificate.phase === "commit");
    return isCommitPhase ? [] : undefined;
  },
);

const mixer = perFrame(
  "mixer",
  "puts votes of one view into a certificate of another",
  (frame, { world }) => {
    const message = isPbftMessage(frame) ? decodePbftMessage(frame) : undefined;
    if (!message?.ok || !("certificate" in message.value)) return undefined;
    const { value } = message;
    if (value.certificate === undefined || world.random.chance(0.5)) return undefined;
    const certificate = { ...value.certificate, view: value.certificate.view + 1 };
    return [{ frame: encodePbftMessage({ ...value, certificate } as PbftMessage) }];
  },
);

const hider = perMessage("hider", "leaves a view and hides what was prepared in it", {
  type: "view-change",
  change: (original, { world, author }) => {
    const { view } = original.change;
    const config = votingConfigOf(world.network);
    const { certificate: _, ...tip } = genesisTip(config);
    const signature = world
      .signersOf(author)
      .block.sign(viewChangeBytes(config, { view, tip, isReturning: false }));
    const change = { view, tip, isReturning: false, author, signature };
    return [{ message: { ...original, change, certificate: undefined } }];
  },
});

/**
 * Precedes each new-view message (`opening`) with a false one, which has one view change too few, or those of an
 * earlier view.
 */
const reopener: Adversary = {
  name: "reopener",
  description: "opens a view with one view change too few, or with an old justification",
  corrupt: (writer, world) => {
    let first: MessageOfType<"new-view"> | undefined;
    interceptOutgoing(writer, (frame) => {
      const message = isPbftMessage(frame) ? decodePbftMessage(frame) : undefined;
      if (!message?.ok || message.value.type !== "new-view") return [{ frame }];
      world.countMisbehaviour("reopener");
      const { newView } = message.value;
      first ??= message.value;
      const outdated = { ...first.newView, view: newView.view };
      const incomplete = { ...newView, changes: newView.changes.slice(1) };
      const forgery = world.random.chance(0.5) ? outdated : incomplete;
      return [{ frame: encodePbftMessage({ type: "new-view", newView: forgery }) }, { frame }];
    });
  },
};

/** Returns an adversary that sends extra messages after some of its frames, to waste the resources of the others. */
function withExtraMessages(
  name: AdversaryName,
  description: string,
  extraMessages: (context: Context, count: number) => readonly PbftMessage[],
): Adversary {
  return {
    name,
    description,
    corrupt: (writer, world) => {
      let count = 0;
      interceptOutgoing(writer, (frame, peer) => {
        if (!isPbftMessage(frame) || !world.random.chance(0.3)) return [{ frame }];
        world.countMisbehaviour(name);
        const extra = extraMessages({ world, author: writer.author, peer }, ++count);
        return [{ frame }, ...extra.map((message) => ({ frame: encodePbftMessage(message) }))];
      });
    },
  };
}

const forcer = withExtraMessages(
  "forcer",
  "keeps requesting view changes",
  ({ world, author }, count) => {
    const config = votingConfigOf(world.network);
    const { certificate: _, ...tip } = genesisTip(config);
    const signature = world
      .signersOf(author)
      .block.sign(viewChangeBytes(config, { view: count, tip, isReturning: false }));
    const change = { view: count, tip, isReturning: false, author, signature };
    const status = { accepted: 0, clockMs: world.epochMs };
    return [{ type: "view-change", change, certificate: undefined, ...status }];
  },
);

const nudger = withExtraMessages(
  "nudger",
  "sends requests that are expensive to serve",
  ({ world }) => [
    { type: "nudge", until: 2 ** 40 },
    { type: "sync", after: 0 },
    { type: "fetch", names: [{ place: 1, digest: randomDigest(world) }] },
  ],
);

/** Withholds its requests from half of the others. */
const doubleAsker: Adversary = {
  name: "double-asker",
  description: "gives some writers a request that others never get",
  corrupt: (writer, world) => {
    interceptOutgoing(writer, (frame, peer) => {
      const message = isPbftMessage(frame) ? decodePbftMessage(frame) : undefined;
      if (!message?.ok || message.value.type !== "request" || peer % 2 === 0) return [{ frame }];
      world.countMisbehaviour("double-asker");
      return [];
    });
  },
};

/** Adversaries for PBFT and the collector algorithm. */
export const votingAdversaries: readonly Adversary[] = [
  doubleProposer,
  partialProposer,
  skipper,
  lateProposer,
  inventiveProposer,
  doubleVoter,
  lastWithholder,
  mixer,
  hider,
  reopener,
  forcer,
  nudger,
  doubleAsker,
];
