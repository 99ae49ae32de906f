import {
  Author,
  assert,
  type Digest,
  fail,
  fromHex,
  limits,
  ok,
  type Result,
} from "../base/index.ts";
import {
  digest,
  encode,
  exactBytes,
  fields,
  list,
  natural,
  require,
  type Shape,
  type Value,
} from "../codec/index.ts";
import type { BatchPoint } from "../consensus/index.ts";
import { signingBytes, taggedDigest, type Verifier } from "../crypto/index.ts";
import type { PbftConfig } from "./config.ts";

/** A writer votes twice for a batch: that the primary proposed it (prepare), and that a quorum prepared it (commit). */
export type Phase = "prepare" | "commit";
const phases: readonly Phase[] = ["prepare", "commit"];

/** A writer votes at most once for each slot. */
export interface Slot {
  readonly phase: Phase;
  readonly view: number;
  readonly index: number;
}

/** One writer's signed vote for one batch. */
export interface Vote extends Slot {
  readonly digest: Digest;
  readonly author: Author;
  readonly signature: Uint8Array;
}

/** Bytes that a vote signs. With epoch, phase and view in them, it counts nowhere else. */
export function voteBytes(
  { group, epoch }: Pick<PbftConfig, "group" | "epoch">,
  { phase, view, index, digest: batch }: Slot & { readonly digest: Digest },
): Uint8Array {
  const body = encode([fromHex(group), epoch, phases.indexOf(phase), view, index, fromHex(batch)]);
  return signingBytes("vote", taggedDigest("vote", body));
}

/** Whether the vote's author signed it and is a writer of the committee. */
export function isSigned(vote: Vote, config: PbftConfig, verifier: Verifier): boolean {
  const key = config.keys[vote.author];
  return key !== undefined && verifier.verify(key, voteBytes(config, vote), vote.signature);
}

export const authorShape: Shape<Author> = (value, what) =>
  Author(natural(limits.committeeWritersMax - 1)(value, what));

/** View numbers. Each view costs the committee a timeout, so the last one is never reached. */
const viewShape = natural(2 ** 32 - 1);

export function slotValues({ phase, view, index }: Slot): readonly Value[] {
  return [phases.indexOf(phase), view, index];
}

/** Reads {@link slotValues} and the digest after them. */
function readSlotAndDigest(
  values: readonly Value[],
  what: string,
): Slot & { readonly digest: Digest } {
  const [phase, view, index, batch] = values;
  const known = phases[natural(phases.length - 1)(phase, `${what}.phase`)];
  require(known !== undefined, `${what}.phase is known`);
  return {
    phase: known,
    view: viewShape(view, `${what}.view`),
    index: natural()(index, `${what}.index`),
    digest: digest(batch, `${what}.digest`),
  };
}

export function voteValue(vote: Vote): Value {
  assert(vote.signature.length === 64, "a signature has 64 bytes");
  return [...slotValues(vote), fromHex(vote.digest), vote.author, vote.signature];
}

export const voteShape: Shape<Vote> = (value, what) => {
  const values = fields(6)(value, what);
  return {
    ...readSlotAndDigest(values, what),
    author: authorShape(values[4], `${what}.author`),
    signature: exactBytes(64)(values[5], `${what}.signature`),
  };
};

/** Votes of a quorum for one batch in one view. Anyone who knows the committee can verify it, whatever its source. */
export interface VoteCertificate extends Slot, BatchPoint {
  readonly votes: readonly Pick<Vote, "author" | "signature">[];
}

export function certificateValue(certificate: VoteCertificate): Value {
  const { votes } = certificate;
  assert(votes.length <= limits.committeeWritersMax, "peers accept this many votes");
  return [
    ...slotValues(certificate),
    fromHex(certificate.digest),
    votes.map(({ author, signature }) => [author, signature]),
  ];
}

export const certificateShape: Shape<VoteCertificate> = (value, what) => {
  const values = fields(5)(value, what);
  return {
    ...readSlotAndDigest(values, what),
    votes: list((item, name) => {
      const [author, signature] = fields(2)(item, name);
      return {
        author: authorShape(author, `${name}.author`),
        signature: exactBytes(64)(signature, `${name}.signature`),
      };
    }, limits.committeeWritersMax)(values[4], `${what}.votes`),
  };
};

/** Verifies that n−f different writers signed exactly this. Error codes: NO_QUORUM. */
export function verifyCertificate(
  { votes, ...point }: VoteCertificate,
  config: PbftConfig,
  verifier: Verifier,
): Result<undefined> {
  const authors = new Set(votes.map(({ author }) => author));
  const isValid =
    authors.size === votes.length &&
    votes.length >= config.quorum &&
    votes.every((vote) => isSigned({ ...vote, ...point }, config, verifier));
  assert(
    !isValid || 2 * authors.size > config.keys.length + config.f,
    "two certificates share an honest writer",
  );
  return isValid
    ? ok(undefined)
    : fail("NO_QUORUM", `batch ${point.index} lacks valid votes of ${config.quorum} writers`);
}

/** The highest prepared batch that a host knows. `certificate` is `undefined` only for the genesis. */
export interface Tip extends BatchPoint {
  readonly view: number;
  readonly certificate: VoteCertificate | undefined;
}

export function tipOf(certificate: VoteCertificate): Tip {
  assert(certificate.votes.length > 0, "a tip is proven by votes");
  const { view, index, digest: batch } = certificate;
  return { view, index, digest: batch, certificate };
}

/** Whether `a` is of a later view than `b`, or of the same view with a higher index, and so descends from `b`. */
export function isHigher(a: Pick<Tip, "view" | "index">, b: Pick<Tip, "view" | "index">): boolean {
  return a.view > b.view || (a.view === b.view && a.index > b.index);
}

/** The tip while nothing is prepared. */
export function genesisTip({ batchesBefore, genesisDigest }: PbftConfig): Tip {
  assert(batchesBefore >= 0, "the first batch has a predecessor");
  return { view: 0, index: batchesBefore, digest: genesisDigest, certificate: undefined };
}
