import {
  type Author,
  assert,
  type Digest,
  limits,
  type PublicKey,
  type Result,
  type RuleContext,
} from "../../base/index.ts";
import type { EpochConfiguration } from "../../committee/index.ts";
import { sha256Text, type Verifier } from "../../crypto/index.ts";
import { type SignedStatement, type Statement, withStatement } from "../../opinion/index.ts";
import { stateKeys } from "../keys.ts";
import type { LogLeaf } from "../leaves.ts";
import {
  type ConvictionRecord,
  decodeConviction,
  decodeReaderProof,
  encodeConviction,
  encodeReaderProof,
} from "../records.ts";
import { type MirrorState, originsMax } from "../state.ts";
import { type PardonRecord, readPardon } from "../update/update.ts";

/** The verdict on a proof of misbehaviour. The mirror leaves judging to its {@link HostJudge}. */
export interface Conviction {
  readonly id: Digest;
  /** Number of the kind of misdeed, as in leaves of the log. */
  readonly of: number;
  readonly culprit: PublicKey;
  /** The culprit's index in the committee; `undefined` for a reader. */
  readonly author: Author | undefined;
  /** Equal for every proof of one misdeed. */
  readonly offence: string;
  readonly detail: string;
  readonly wire: Uint8Array;
}

/** Reads and judges statements about hosts, with the same result on every host. */
export interface HostJudge {
  readonly idOf: (evidence: Uint8Array) => Digest;
  /** `ordered` says by which rules the evidence is executed. */
  readonly judge: (evidence: Uint8Array, ordered: RuleContext) => Result<Conviction>;
  readonly statement: (wire: Uint8Array) => Result<SignedStatement>;
  /** Identity of the other group of the split that this one came from, by its founding document. */
  readonly sibling: (wire: Uint8Array) => Result<Digest>;
}

export type HostEvent =
  | { readonly type: "opinion"; readonly statement: Statement }
  | { readonly type: "convicted"; readonly conviction: Conviction }
  | { readonly type: "origin"; readonly group: Digest }
  | { readonly type: "pardoned"; readonly culprit: PublicKey; readonly author: Author | undefined };

/** Effect of an ordered message about a host on the replicated state. `ignored` carries the code to count it by. */
export type AboutHost =
  | {
      readonly kind: "taken";
      readonly state: MirrorState;
      readonly event: HostEvent;
      readonly leaf?: LogLeaf;
      /** Store writes, given the index of the leaf. A value of `undefined` removes the key. */
      readonly writes?: (leaf: number) => readonly (readonly [string, Uint8Array | undefined])[];
    }
  | { readonly kind: "ignored"; readonly code: string };

interface Context {
  readonly state: MirrorState;
  readonly get: (key: string) => Uint8Array | undefined;
  readonly court: HostJudge;
}

const ignored = (code: string): AboutHost => ({ kind: "ignored", code });

/** Takes an opinion that its author's own block carried, if it is newer than the author's last one on that writer. */
export function onOpinion(wire: Uint8Array, author: Author, { state, court }: Context): AboutHost {
  const read = court.statement(wire);
  if (!read.ok) return ignored(read.error.code);
  const { statement } = read.value;
  if (statement.by !== author) return ignored("NOT_OWN_OPINION");
  const opinions = withStatement(state.opinions, statement);
  if (opinions === state.opinions) return ignored("OLD_OPINION");
  assert(opinions.size <= limits.committeeWritersMax ** 2, "one opinion of each writer on each");
  return {
    kind: "taken",
    state: { ...state, opinions },
    event: { type: "opinion", statement },
  };
}

/** The store key that marks a misdeed as proven. */
export function offenceKey(offence: string): string {
  return stateKeys.offence(sha256Text(offence));
}

function convictionOf(culprit: PublicKey, { get }: Context): ConvictionRecord | undefined {
  const stored = get(stateKeys.conviction(culprit));
  const record = stored === undefined ? undefined : decodeConviction(stored);
  return record?.ok ? record.value : undefined;
}

/**
 * Convicts a host. A misdeed counts once, whoever reports it, and a host is convicted up to `limits.evidencePerHostMax`
 * times. `reporter` is the writer whose block carried the proof.
 */
export function onEvidence(wire: Uint8Array, reporter: Author, context: Context): AboutHost {
  const { state, get, court } = context;
  if (wire.length > limits.evidenceBytesMax) return ignored("EVIDENCE_TOO_LONG");
  if (get(stateKeys.evidence(court.idOf(wire))) !== undefined) return ignored("DUPLICATE_EVIDENCE");
  const judged = court.judge(wire, state);
  if (!judged.ok) return ignored("FALSE_EVIDENCE");
  const conviction = judged.value;
  const { culprit, id, of, author } = conviction;
  const offence = offenceKey(conviction.offence);
  if (get(offence) !== undefined) return ignored("DUPLICATE_EVIDENCE");
  const before = convictionOf(culprit, context);
  if ((before?.count ?? 0) >= limits.evidencePerHostMax) return ignored("ENOUGH_EVIDENCE");
  assert(id === court.idOf(wire), "a verdict names the proof that was judged");
  assert(of >= 0 && of <= 255, "the kind of a misdeed has a number that leaves can hold");
  assert((author ?? 0) < limits.committeeWritersMax, "a convicted writer is in the committee");
  const convicted = author === undefined ? state.convicted : new Set([...state.convicted, author]);
  const slot =
    author === undefined ? slotFor({ culprit, id, offence }, reporter, context) : undefined;
  const record = {
    count: (before?.count ?? 0) + 1,
    evidence: id,
    of,
    tsMs: state.tsMs,
    pardon: "",
  };
  return {
    kind: "taken",
    state: { ...state, convicted, readerProofs: slot?.readerProofs ?? state.readerProofs },
    event: { type: "convicted", conviction },
    leaf: { kind: "evidence", id, culprit, of },
    writes: (leaf) => [
      ...(slot?.writes ?? []),
      [stateKeys.evidence(id), wire],
      [offence, new Uint8Array(0)],
      [stateKeys.conviction(culprit), encodeConviction({ ...record, leaf })],
    ],
  };
}

/**
 * Puts a proof against a reader into its reporter's ring of `limits.readerProofsPerWriterMax` slots, in place of the
 * oldest one. Anybody can make a key, call it a reader's and convict it: a writer that reports invented readers evicts
 * only its own proofs.
 */
function slotFor(
  proof: { readonly culprit: PublicKey; readonly id: Digest; readonly offence: string },
  reporter: Author,
  context: Context,
): {
  readonly readerProofs: MirrorState["readerProofs"];
  readonly writes: readonly (readonly [string, Uint8Array | undefined])[];
} {
  const { state, get } = context;
  assert(reporter < limits.committeeWritersMax, "only writers report misdeeds");
  const count = state.readerProofs.get(reporter) ?? 0;
  const slot = stateKeys.readerProof(reporter, count % limits.readerProofsPerWriterMax);
  const stored = get(slot);
  const old = stored === undefined ? undefined : decodeReaderProof(stored);
  const writes: [string, Uint8Array | undefined][] = [[slot, encodeReaderProof(proof)]];
  if (old?.ok) {
    writes.push([stateKeys.evidence(old.value.id), undefined], [old.value.offence, undefined]);
    // The conviction may rest on a later proof against the same host, which has a slot of its own.
    if (convictionOf(old.value.culprit, context)?.evidence === old.value.id)
      writes.push([stateKeys.conviction(old.value.culprit), undefined]);
  }
  return { readerProofs: new Map([...state.readerProofs, [reporter, count + 1]]), writes };
}

/** Pardons a host on the word of one administrator, where one alone may decide. */
export function onPardon(
  wire: Uint8Array,
  by: PardonedBy & { readonly group: Digest; readonly verifier: Verifier },
  context: Context,
): AboutHost {
  const read = readPardon(wire, by.group, by.verifier);
  if (!read.ok) return ignored(read.error.code);
  const { record } = read.value;
  if (!context.state.policy.administrators.includes(record.administrator))
    return ignored("NOT_ADMINISTRATOR");
  if (by.configuration.threshold > 1) return ignored("TOO_FEW_SIGNATURES");
  return pardon(record, by, context);
}

interface PardonedBy {
  readonly configuration: Pick<EpochConfiguration, "threshold">;
  readonly authorOf: (key: PublicKey) => Author | undefined;
}

/** Clears a host's conviction. A pardon names the last proof against the host, so it never covers misdeeds to come. */
export function pardon(
  { culprit, evidence, reason }: Pick<PardonRecord, "culprit" | "evidence" | "reason">,
  by: Pick<PardonedBy, "authorOf">,
  context: Context,
): AboutHost {
  const { state } = context;
  const before = convictionOf(culprit, context);
  if (before === undefined || before.evidence !== evidence || before.pardon !== "")
    return ignored("NOTHING_TO_PARDON");
  const author = by.authorOf(culprit);
  const convicted = new Set([...state.convicted].filter((one) => one !== author));
  // This text becomes replicated state, so all versions must word it alike.
  const pardon = reason === "" ? "no reason given" : reason;
  return {
    kind: "taken",
    state: { ...state, convicted },
    event: { type: "pardoned", culprit, author },
    leaf: { kind: "pardon", id: evidence, culprit },
    // The count starts anew: the next misdeed convicts the host again.
    writes: () => [
      [stateKeys.conviction(culprit), encodeConviction({ ...before, count: 0, pardon })],
    ],
  };
}

/** Admits the other group of a split: records that publishers signed for it are accepted here too. */
export function onOrigin(wire: Uint8Array, { state, court }: Context): AboutHost {
  const group = court.sibling(wire);
  if (!group.ok) return ignored(group.error.code);
  if (state.origins.has(group.value) || state.origins.size >= originsMax)
    return ignored("KNOWN_ORIGIN");
  return {
    kind: "taken",
    state: { ...state, origins: new Set([...state.origins, group.value]) },
    event: { type: "origin", group: group.value },
  };
}
