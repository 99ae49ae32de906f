import { Author, assert, equalBytes, fail, limits, ok, type Result } from "../base/index.ts";
import { bytes, fields, natural, optional, type Shape } from "../codec/index.ts";
import type { Finding, MisbehaviourKind } from "../consensus/index.ts";
import {
  areSignedTwins,
  type SignedTwins,
  sha256,
  signedBodyShape,
  twinValues,
  type Verifier,
} from "../crypto/index.ts";
import {
  blockParts,
  blockSigningBytes,
  type DagConfig,
  headerBodyDigest,
  type InvalidBlock,
  type SignedHeader,
  type SlotName,
  signedHeaderShape,
  signedHeaderValue,
  slotIdentity,
  verifyBlock,
  wireOf,
} from "./block.ts";

assert(limits.headerBytesMax + 256 < limits.evidenceBytesMax, "invalid headers can be proven");

/** Proof that a writer signed two blocks for one round. Each `body` is the hash of a header's bytes. */
export interface Equivocation extends SignedTwins {
  readonly kind: "equivocation";
  readonly author: Author;
  readonly epoch: number;
  readonly round: number;
}

/** A validly signed block that no correct host would sign. `payload` is present only if it breaks the rules. */
export interface SignedInvalidBlock {
  readonly kind: "invalid-block";
  readonly signed: SignedHeader;
  readonly payload: Uint8Array | undefined;
}

/** A proof that a writer violated the DAG protocol. */
export type DagMisbehaviour = Equivocation | SignedInvalidBlock;

/** Builds the proof against the author of two different headers for one slot. */
export function proveEquivocation(twins: {
  readonly author: Author;
  readonly epoch: number;
  readonly round: number;
  readonly first: SignedHeader;
  readonly second: SignedHeader;
}): Equivocation {
  assert(!equalBytes(twins.first.bytes, twins.second.bytes), "twins are two different blocks");
  const signedBody = ({ bytes: header, signature }: SignedHeader) => ({
    body: headerBodyDigest(header),
    signature,
  });
  const { author, epoch, round } = twins;
  return {
    kind: "equivocation",
    author,
    epoch,
    round,
    first: signedBody(twins.first),
    second: signedBody(twins.second),
  };
}

/** Builds the proof against the author of an invalid block; `undefined` if the fault proves nothing about it. */
export function proveInvalidBlock(
  wire: Uint8Array,
  fault: InvalidBlock,
): SignedInvalidBlock | undefined {
  const parts = fault.by === "author" ? blockParts(wire) : undefined;
  assert(fault.by !== "author" || parts !== undefined, "a block that convicts can be read");
  if (parts === undefined) return undefined;
  const payload = fault.code === "INVALID_PAYLOAD" ? parts.payload : undefined;
  return { kind: "invalid-block", signed: parts.signed, payload };
}

const authorShape: Shape<Author> = (value, what) =>
  Author(natural(limits.committeeWritersMax - 1)(value, what));

const equivocationKind: MisbehaviourKind<Equivocation> = {
  kind: "equivocation",
  code: 0,
  value: (proof) => [proof.author, proof.epoch, proof.round, ...twinValues(proof)],
  shape: (value, what) => {
    const [author, epoch, round, first, second] = fields(5)(value, what);
    return {
      kind: "equivocation",
      author: authorShape(author, `${what}.author`),
      epoch: natural(2 ** 32 - 1)(epoch, `${what}.epoch`),
      round: natural(2 ** 32 - 1)(round, `${what}.round`),
      first: signedBodyShape(first, `${what}.first`),
      second: signedBodyShape(second, `${what}.second`),
    };
  },
};

const invalidBlockKind: MisbehaviourKind<SignedInvalidBlock> = {
  kind: "invalid-block",
  code: 1,
  value: ({ signed, payload }) => [signedHeaderValue(signed), payload ?? null],
  shape: (value, what) => {
    const [signed, payload] = fields(2)(value, what);
    const payloadShape = optional(bytes(limits.payloadBytesMax));
    return {
      kind: "invalid-block",
      signed: signedHeaderShape(signed, `${what}.signed`),
      payload: payloadShape(payload, `${what}.payload`) ?? undefined,
    };
  },
};

export const dagMisbehaviours: readonly MisbehaviourKind[] = [equivocationKind, invalidBlockKind];

interface JudgeContext {
  readonly config: DagConfig;
  readonly verifier: Verifier;
}

/** Verifies a proof and names the writer that it convicts. Error codes: NOT_PROVEN. */
export function judgeDag(proof: DagMisbehaviour, context: JudgeContext): Result<Finding> {
  return proof.kind === "equivocation" ? judgeTwins(proof, context) : judgeInvalid(proof, context);
}

function judgeTwins(proof: Equivocation, { config, verifier }: JudgeContext): Result<Finding> {
  const { author, epoch, round } = proof;
  const key = config.keys[author];
  if (key === undefined || epoch !== config.epoch || round < 1)
    return notProven("no such writer, epoch or round");
  const slot = { group: config.group, epoch, author, round } as SlotName;
  const isProven = areSignedTwins(proof, ({ body, signature }) =>
    verifier.verify(key, blockSigningBytes(slotIdentity(slot, body)), signature),
  );
  if (!isProven) return notProven("not two different blocks that the writer signed");
  const description = `signed two blocks of round ${round}`;
  return ok({ author, offence: `${author} ${epoch} ${round}`, deed: description });
}

function judgeInvalid(
  { signed, payload }: SignedInvalidBlock,
  context: JudgeContext,
): Result<Finding> {
  const { config, verifier } = context;
  const headerOnly = verifyBlock(wireOf(signed, new Uint8Array(0)), config, verifier);
  // One offence has one proof, so the proof includes a payload only if the header is valid.
  if (payload !== undefined && !headerOnly.ok && headerOnly.error.by === "author")
    return notProven("the header itself is invalid, so the proof must not include the payload");
  const verified =
    payload === undefined ? headerOnly : verifyBlock(wireOf(signed, payload), config, verifier);
  if (verified.ok) return notProven("the block is valid");
  const { error } = verified;
  if (error.by !== "author") return notProven(error.detail);
  assert(error.author < config.keys.length, "only writers are convicted");
  return ok({
    author: error.author,
    // The round in an invalid header means nothing, so the signed bytes identify the offence.
    offence: `${error.author} ${sha256(signed.bytes)}`,
    deed: `signed an invalid block: ${error.detail}`,
    ...(error.code === "INVALID_HEADER" && { dependsOnCommittee: true }),
  });
}

function notProven(detail: string): Result<never> {
  return fail("NOT_PROVEN", detail);
}
