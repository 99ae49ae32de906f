import type { PublicKey } from "../../../../core/base/index.ts";

/** One host's opinion on another, with a human-readable reason. */
export interface OpinionRow {
  readonly by: string;
  readonly about: string;
  readonly opinion: string;
  readonly explained: string;
  /** The reason in one word: `punctual`, `no-link`, `no-block`, `silent`, `operator` or `convicted`. */
  readonly code: string;
  /** Rounds without a block. */
  readonly rounds: number;
  /** Since when, in POSIX milliseconds. 0 if the opinion never changed. */
  readonly sinceMs: number;
}

/** A host that evidence convicted. */
export interface ConvictionRow {
  readonly host: string;
  readonly key: PublicKey;
  readonly role: "writer" | "reader";
  readonly kind: string;
  /** Number of offences for which evidence was ordered. */
  readonly count: number;
  /** The last proof: `/.smalti/evidence/ID`. */
  readonly evidence: string;
  readonly tsMs: number;
  /** Reason of an administrator's pardon. Empty without one. */
  readonly pardon: string;
}

/** A host that serves this network: `/.smalti/mirrors.json`. */
export interface MirrorRow {
  readonly url: string;
  readonly role: "writer" | "reader";
  readonly name: string | undefined;
  readonly key: PublicKey | undefined;
  /** Height that it claims to serve. `undefined` if this host did not ask, or got no response. */
  readonly height: number | undefined;
  /** How many heights it was behind this host when it reported that height. */
  readonly behind?: number | undefined;
  /** The newest checkpoint that it sent to this host, which anybody can verify. */
  readonly checkpoint?: string | undefined;
  /** Why it should not be used; `undefined` for those in `mirrors.txt`. */
  readonly problem: string | undefined;
}

/** The opinions of hosts on one another: `/.smalti/opinions.json`. */
export interface OpinionsReport {
  readonly version: 1;
  readonly host: string;
  readonly network: string;
  /** The matrix is the same at every host that has executed this commit. */
  readonly commit: number;
  readonly writers: readonly string[];
  /** The ordered opinions. The row is the writer that holds the opinion, and the column is its subject. */
  readonly matrix: Readonly<Record<string, Readonly<Record<string, string>>>>;
  /** Reasons of all opinions in the matrix that are not "ok". */
  readonly reasons: readonly OpinionRow[];
  /** Current opinions of this host. They may not be ordered yet. */
  readonly own: readonly OpinionRow[];
  /** The same, signed with this host's key: canonical statements, base64. */
  readonly signed: readonly string[];
  readonly convicted: readonly ConvictionRow[];
  /** Writers that the next change of membership removes. */
  readonly leaving: readonly string[];
}

/** An entry in the list of proofs of misbehaviour. */
export interface EvidenceRow {
  readonly id: string;
  readonly kind: string;
  readonly host: string;
  readonly key: PublicKey;
  readonly detail: string;
  readonly bytes: number;
  /** Whether the proof is ordered, or so far known only to this host. */
  readonly state: "ordered" | "found";
}
