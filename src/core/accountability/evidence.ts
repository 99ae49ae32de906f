import {
  Author,
  assert,
  type Digest,
  equalBytes,
  fail,
  fromHex,
  limits,
  ok,
  type Result,
  toHex,
} from "../base/index.ts";
import {
  bytes,
  digest,
  encode,
  exactBytes,
  fields,
  natural,
  read,
  require,
  type Shape,
  type Value,
} from "../codec/index.ts";
import type { Network } from "../committee/index.ts";
import type { Misbehaviour, MisbehaviourKind } from "../consensus/index.ts";
import { type SignedBody, signedBodyShape, taggedDigest, twinValues } from "../crypto/index.ts";
import {
  encodeShareMessage,
  encodeThresholdMessage,
  readShareMessage,
  readThresholdMessage,
  type ShareFault,
  shareFaultCodes,
} from "../mirror/index.ts";
import { type StateProof, stateProofShape, stateProofValue } from "../proof/index.ts";
import { type PossessionClaim, possessionShape, possessionValue } from "./possession.ts";
import { receiptShape, receiptValue, type ServedReceipt } from "./receipt.ts";

/** A root that a writer cosigned, as evidence holds it. */
export interface CosignedRoot {
  readonly root: Uint8Array;
  readonly timeS: number;
  readonly signature: Uint8Array;
}

/** Misbehaviour that the offender signed: anybody with the genesis can verify it, and nobody can forge it. */
export type Evidence =
  /** A writer broke the rules of the consensus algorithm. */
  | { readonly kind: "consensus"; readonly proof: Misbehaviour }
  /** A writer cosigned two roots for one log size. */
  | {
      readonly kind: "contradicting-checkpoint";
      readonly author: Author;
      readonly size: number;
      readonly first: CosignedRoot;
      readonly second: CosignedRoot;
    }
  /** A host signed a response that differs from what the writers certified for that height. */
  | {
      readonly kind: "wrong-answer";
      readonly receipt: ServedReceipt;
      readonly proof: StateProof;
    }
  /** A host signed a wrong response to a possession challenge for this content. */
  | {
      readonly kind: "false-possession";
      readonly claim: PossessionClaim;
      readonly content: Uint8Array;
    }
  /** A writer joined two groups after one split. Each `body` is the hash of what it signed. */
  | {
      readonly kind: "double-split";
      readonly author: Author;
      /** Log size of the checkpoint at which both groups begin. */
      readonly size: number;
      readonly first: SignedBody;
      readonly second: SignedBody;
    }
  | ShareFault;

type HostEvidenceKind = Exclude<Evidence["kind"], "consensus">;

/** Codes of the kinds in records and leaves, in addition to those of {@link MisbehaviourKind}. They never change. */
const codes: Readonly<Record<HostEvidenceKind, number>> = {
  "contradicting-checkpoint": 2,
  "wrong-answer": 3,
  "false-possession": 4,
  "double-split": 5,
  ...shareFaultCodes,
};
const hostEvidenceKinds = Object.keys(codes) as readonly HostEvidenceKind[];
assert(
  new Set(Object.values(codes)).size === hostEvidenceKinds.length,
  "every kind has its own code",
);

/** Kinds of misbehaviour of the algorithms that a group may run. */
export type ConsensusKinds = readonly MisbehaviourKind[];

/** Code → name, for all kinds of evidence. */
export function evidenceKinds(kinds: ConsensusKinds): ReadonlyMap<number, string> {
  const names = new Map<number, string>(kinds.map(({ code, kind }) => [code, kind]));
  for (const kind of hostEvidenceKinds) names.set(codes[kind], kind);
  assert(names.size === kinds.length + hostEvidenceKinds.length, "no two kinds share a code");
  const areBytes = [...names.keys()].every((code) => code >= 0 && code <= 255);
  assert(areBytes, "every code fits a log leaf");
  return names;
}

/** The name of the kind with this code; "unknown" if only a later version has it. */
export function kindName(network: Network, code: number): string {
  return evidenceKinds(misbehavioursOf(network)).get(code) ?? "unknown";
}

/** The name of this evidence's kind. */
export function kindOf(evidence: Evidence): string {
  return evidence.kind === "consensus" ? evidence.proof.kind : evidence.kind;
}

/** Identity of a proof, for files, URLs and leaves. */
export function evidenceId(wire: Uint8Array): Digest {
  return taggedDigest("evidence", wire);
}

const cosignedValue = ({ root, timeS, signature }: CosignedRoot): Value => [root, timeS, signature];

function bodyValue(evidence: Exclude<Evidence, { kind: "consensus" }>): Value {
  switch (evidence.kind) {
    case "double-split":
      return [evidence.author, evidence.size, ...twinValues(evidence)];
    case "contradicting-checkpoint": {
      const { author, size, first, second } = evidence;
      const isSorted = toHex(first.root) < toHex(second.root);
      const [a, b] = isSorted ? [first, second] : [second, first];
      return [author, size, cosignedValue(a), cosignedValue(b)];
    }
    case "wrong-answer":
      return [receiptValue(evidence.receipt), stateProofValue(evidence.proof)];
    case "false-possession":
      return [possessionValue(evidence.claim), evidence.content];
    case "false-share":
      return encodeShareMessage(evidence.message);
    case "false-part":
      return [encodeThresholdMessage(evidence.message), evidence.about];
  }
}

/** Encodes evidence for transport, ordering and storage: `[1, group, kind, body]`, then the epoch unless it is 0. */
export function encodeEvidence(network: Network, evidence: Evidence): Uint8Array {
  return encodeInScope(network, evidence, misbehavioursOf(network));
}

/** The committee to which the writer indices in evidence refer. */
type EvidenceScope = Pick<Network, "group" | "epoch">;

/** Kinds of misbehaviour of all algorithms that a network may run, in any epoch. */
export function misbehavioursOf({ algorithms }: Pick<Network, "algorithms">): ConsensusKinds {
  return algorithms.flatMap(({ misbehaviours }) => misbehaviours);
}

function encodeInScope(
  { group, epoch }: EvidenceScope,
  evidence: Evidence,
  kinds: ConsensusKinds,
): Uint8Array {
  const [code, body] =
    evidence.kind === "consensus"
      ? proofValue(evidence.proof, kinds)
      : [codes[evidence.kind], bodyValue(evidence)];
  return encode([1, fromHex(group), code, body, ...(epoch === 0 ? [] : [epoch])]);
}

function proofValue(proof: Misbehaviour, kinds: ConsensusKinds): readonly [number, Value] {
  const definition = kinds.find(({ kind }) => kind === proof.kind);
  assert(definition !== undefined, "a proof is of a kind of its algorithm");
  return [definition.code, definition.value(proof)];
}

const authorShape: Shape<Author> = (value, what) =>
  Author(natural(limits.committeeWritersMax - 1)(value, what));

const cosignedShape: Shape<CosignedRoot> = (value, what) => {
  const [root, timeS, signature] = fields(3)(value, what);
  return {
    root: exactBytes(32)(root, `${what}.root`),
    timeS: natural(2 ** 48 - 1)(timeS, `${what}.timeS`),
    signature: exactBytes(64)(signature, `${what}.signature`),
  };
};

const shapes: Readonly<Record<HostEvidenceKind, (group: Digest) => Shape<Evidence>>> = {
  "double-split": () => (value, what) => {
    const [author, size, first, second] = fields(4)(value, what);
    return {
      kind: "double-split",
      author: authorShape(author, `${what}.author`),
      size: natural()(size, `${what}.size`),
      first: signedBodyShape(first, `${what}.first`),
      second: signedBodyShape(second, `${what}.second`),
    };
  },
  "contradicting-checkpoint": () => (value, what) => {
    const [author, size, first, second] = fields(4)(value, what);
    return {
      kind: "contradicting-checkpoint",
      author: authorShape(author, `${what}.author`),
      size: natural()(size, `${what}.size`),
      first: cosignedShape(first, `${what}.first`),
      second: cosignedShape(second, `${what}.second`),
    };
  },
  "wrong-answer": (group) => (value, what) => {
    const [receipt, proof] = fields(2)(value, what);
    return {
      kind: "wrong-answer",
      receipt: receiptShape(group)(receipt, `${what}.receipt`),
      proof: stateProofShape(proof, `${what}.proof`),
    };
  },
  "false-possession": (group) => (value, what) => {
    const [claim, content] = fields(2)(value, what);
    return {
      kind: "false-possession",
      claim: possessionShape(group)(claim, `${what}.claim`),
      content: bytes(limits.payloadBytesMax)(content, `${what}.content`),
    };
  },
  "false-share": () => (value, what) => {
    const message = readShareMessage(bytes(limits.messageBytesMax)(value, what));
    require(message.ok, `${what} is an embargo share message`);
    return { kind: "false-share", message: message.value };
  },
  "false-part": () => (value, what) => {
    const [encoded, about] = fields(2)(value, what);
    const message = readThresholdMessage(bytes(limits.messageBytesMax)(encoded, what));
    require(message.ok, `${what} is a threshold key message`);
    const evidenceBytes = bytes(limits.evidenceBytesMax);
    return {
      kind: "false-part",
      message: message.value,
      about: evidenceBytes(about, `${what}.about`),
    };
  },
};

export interface DecodedEvidence {
  readonly id: Digest;
  readonly group: Digest;
  /** The epoch to whose committee its writer indices refer. */
  readonly epoch: number;
  readonly evidence: Evidence;
  readonly wire: Uint8Array;
}

/** The digest of the file that a proof contains, if it contains one. */
export function enclosedFile(wire: Uint8Array, network: Network): Digest | undefined {
  const decoded = decodeEvidence(wire, misbehavioursOf(network));
  const evidence = decoded.ok ? decoded.value.evidence : undefined;
  return evidence?.kind === "false-possession" ? evidence.claim.content : undefined;
}

/**
 * Reads evidence from any source without verifying it. `kinds` are those of all algorithms that its group may run.
 * Error codes: MALFORMED_*, NOT_CANONICAL, TOO_MANY_ITEMS.
 */
export function decodeEvidence(wire: Uint8Array, kinds: ConsensusKinds): Result<DecodedEvidence> {
  const decoded = read(
    wire,
    (value, what) => {
      const [version, groupValue, code, body, epochValue = 0] = fields(4, 1)(value, what);
      require(version === 1, `${what} is of version 1`);
      const group = digest(groupValue, `${what}.group`);
      const epoch = natural(limits.epochsMax)(epochValue, `${what}.epoch`);
      return { group, epoch, evidence: evidenceShape(code, { group, kinds })(body, what) };
    },
    "evidence",
  );
  if (!decoded.ok) return decoded;
  const { group, epoch, evidence } = decoded.value;
  if (!equalBytes(encodeInScope({ group, epoch }, evidence, kinds), wire))
    return fail("NOT_CANONICAL", "the evidence is not in its canonical form");
  return ok({ id: evidenceId(wire), group, epoch, evidence, wire });
}

function evidenceShape(
  code: Value | undefined,
  { group, kinds }: { readonly group: Digest; readonly kinds: ConsensusKinds },
): Shape<Evidence> {
  const hostKind = hostEvidenceKinds.find((kind) => codes[kind] === code);
  if (hostKind !== undefined) return (value) => shapes[hostKind](group)(value, hostKind);
  const consensusKind = kinds.find((kind) => kind.code === code);
  require(consensusKind !== undefined, "evidence is of a known kind");
  return (value) => ({
    kind: "consensus",
    proof: consensusKind.shape(value, consensusKind.kind),
  });
}
