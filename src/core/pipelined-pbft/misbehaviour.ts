import { type Author, assert, fail, ok, type Result } from "../base/index.ts";
import { fields, natural, type Value } from "../codec/index.ts";
import type { Finding, MisbehaviourKind } from "../consensus/index.ts";
import {
  areSignedTwins,
  type SignedTwins,
  signedBodyShape,
  twinValues,
  type Verifier,
} from "../crypto/index.ts";
import type { PbftConfig, VoteRouting } from "./config.ts";
import {
  isViewChangeSigned,
  type ViewChange,
  viewChangeShape,
  viewChangeValue,
} from "./view-change.ts";
import {
  authorShape,
  isHigher,
  isSigned,
  type Phase,
  type Slot,
  slotValues,
  type Vote,
  voteBytes,
  voteShape,
  voteValue,
} from "./vote.ts";

/** Two votes of one writer for the same slot. A primary that proposes two batches for one index votes twice too. */
export interface DoubleVote extends SignedTwins {
  readonly kind: `${string}double-vote`;
  readonly author: Author;
  readonly epoch: number;
  readonly slot: Slot;
}

/**
 * A writer sent a commit vote for a batch, and then a view change to a later view with a tip below that batch. An honest
 * one that lost its disk does so too. Only releases up to 0.3.0 report it, and protocol versions up to 4 execute it.
 */
interface HiddenBatch {
  readonly kind: `${string}hidden-batch`;
  readonly vote: Vote;
  readonly change: ViewChange;
}

/** A proof against a writer of the pipelined algorithms. */
export type PbftMisbehaviour = DoubleVote | HiddenBatch;

/** Both algorithms have the same kinds of misbehaviour, each under codes of its own that never change. */
const names: Readonly<
  Record<VoteRouting, { readonly prefix: string; readonly codes: readonly [number, number] }>
> = {
  "to-everybody": { prefix: "", codes: [16, 17] },
  "to-the-primary": { prefix: "collector-", codes: [18, 19] },
};

const allCodes = Object.values(names).flatMap(({ codes }) => codes);
assert(new Set(allCodes).size === allCodes.length, "every kind of misbehaviour has its own code");

export function proveDoubleVote(config: PbftConfig, first: Vote, second: Vote): DoubleVote {
  const signedBody = ({ digest: body, signature }: Vote) => ({ body, signature });
  const { author, phase, view, index } = first;
  return {
    kind: `${names[config.votes].prefix}double-vote`,
    author,
    epoch: config.epoch,
    slot: { phase, view, index },
    first: signedBody(first),
    second: signedBody(second),
  };
}

const readSlot = (values: readonly (Value | undefined)[], what: string): Slot => {
  const [phase, view, index] = values;
  const phases: readonly Phase[] = ["prepare", "commit"];
  return {
    phase: phases[natural(1)(phase, `${what}.phase`)] ?? "prepare",
    view: natural(2 ** 32 - 1)(view, `${what}.view`),
    index: natural()(index, `${what}.index`),
  };
};

/** Returns the kinds of proof of `pbft` or of `collector`, which differ in where they send votes. */
export function pbftMisbehaviours(votes: VoteRouting): readonly MisbehaviourKind[] {
  const { prefix, codes } = names[votes];
  const doubleVote: MisbehaviourKind<DoubleVote> = {
    kind: `${prefix}double-vote`,
    code: codes[0],
    value: ({ author, epoch, slot, ...twins }) => [
      author,
      epoch,
      ...slotValues(slot),
      ...twinValues(twins),
    ],
    shape: (value, what) => {
      const [author, epoch, phase, view, index, first, second] = fields(7)(value, what);
      return {
        kind: `${prefix}double-vote`,
        author: authorShape(author, `${what}.author`),
        epoch: natural(2 ** 32 - 1)(epoch, `${what}.epoch`),
        slot: readSlot([phase, view, index], what),
        first: signedBodyShape(first, `${what}.first`),
        second: signedBodyShape(second, `${what}.second`),
      };
    },
  };
  const hiddenBatch: MisbehaviourKind<HiddenBatch> = {
    kind: `${prefix}hidden-batch`,
    code: codes[1],
    value: ({ vote, change }) => [voteValue(vote), viewChangeValue(change)],
    shape: (value, what) => {
      const [vote, change] = fields(2)(value, what);
      return {
        kind: `${prefix}hidden-batch`,
        vote: voteShape(vote, `${what}.vote`),
        change: viewChangeShape(change, `${what}.change`),
      };
    },
  };
  return [doubleVote, hiddenBatch];
}

/** Verifies a proof of misbehaviour. Pure: every host comes to the same verdict, offline. Error codes: NOT_PROVEN. */
export function judgePbft(
  proof: PbftMisbehaviour,
  context: { readonly config: PbftConfig; readonly verifier: Verifier },
): Result<Finding> {
  return "slot" in proof ? judgeTwins(proof, context) : judgeHidden(proof, context);
}

interface JudgeContext {
  readonly config: PbftConfig;
  readonly verifier: Verifier;
}

function judgeTwins(proof: DoubleVote, { config, verifier }: JudgeContext): Result<Finding> {
  const { author, epoch, slot } = proof;
  const key = config.keys[author];
  if (key === undefined || epoch !== config.epoch)
    return fail("NOT_PROVEN", "no such writer or epoch");
  const isProven = areSignedTwins(proof, ({ body, signature }) =>
    verifier.verify(key, voteBytes(config, { ...slot, digest: body }), signature),
  );
  if (!isProven) return fail("NOT_PROVEN", "not two different votes that the writer signed");
  assert(proof.first.body !== proof.second.body, "a conviction needs two different votes");
  const { phase, view, index } = slot;
  return ok({
    author,
    offence: `${author} ${epoch} ${phase} ${view} ${index}`,
    deed: `voted for two batches ${index} in view ${view}`,
  });
}

function judgeHidden(
  { vote, change }: HiddenBatch,
  { config, verifier }: JudgeContext,
): Result<Finding> {
  const isContradiction =
    vote.author === change.author &&
    vote.phase === "commit" &&
    !change.isReturning &&
    vote.view < change.view &&
    isHigher(vote, change.tip);
  if (!isContradiction) return fail("NOT_PROVEN", "the view change does not contradict the vote");
  if (!isSigned(vote, config, verifier) || !isViewChangeSigned(change, config, verifier))
    return fail("NOT_PROVEN", "the writer did not sign both");
  const { author, view } = change;
  assert(author < config.keys.length, "only writers are convicted");
  return ok({
    author,
    offence: `${author} ${config.epoch} hidden ${view}`,
    deed: `left for view ${view} and hid batch ${vote.index}, for which it had voted`,
  });
}
