import type { Author } from "../base/index.ts";
import type { Shape, Value } from "../codec/index.ts";

/**
 * Proof that a writer violated its algorithm. Anyone who knows the committee can verify it, and it cannot be forged.
 */
export interface Misbehaviour {
  readonly kind: string;
}

/** The encoding of one kind of misbehaviour. */
export interface MisbehaviourKind<Proof extends Misbehaviour = Misbehaviour> {
  readonly kind: Proof["kind"];
  /** Its number in records and leaves. It is unique among the kinds of all algorithms and never changes. */
  readonly code: number;
  /** The value that {@link shape} reads. Two contradicting messages give the same value in either order. */
  value(proof: Proof): Value;
  readonly shape: Shape<Proof>;
}

/** The writer that a proof convicts, and its offence. */
export interface Finding {
  readonly author: Author;
  /** Equal for every proof of the same offence. */
  readonly offence: string;
  /** Describes the misbehaviour, as the predicate of a sentence: "signed two blocks of round 7". */
  readonly deed: string;
  /** Set if the signed message could be valid for another committee with the same epoch number. */
  readonly dependsOnCommittee?: true;
}
