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
  /** The code of the kind of misbehaviour, as in leaves of the transparency log. */
  readonly misbehaviourCode: number;
  readonly culprit: PublicKey;
  /** The offender's index in the committee; `undefined` for a reader. */
  readonly author: Author | undefined;
  /** Identifies the offence. It is equal in every proof of the same offence. */
  readonly offence: string;
  readonly detail: string;
  readonly wire: Uint8Array;
}

/** Verifies evidence and opinions about hosts, with the same result on every host. */
export interface HostJudge {
  readonly idOf: (evidence: Uint8Array) => Digest;
  /** `ordered` selects the protocol rules under which the evidence is executed. */
  readonly judge: (evidence: Uint8Array, ordered: RuleContext) => Result<Conviction>;
  readonly statement: (wire: Uint8Array) => Result<SignedStatement>;
  /** Reads a founding document, and returns the id of the other group of the split that created this group. */
  readonly sibling: (wire: Uint8Array) => Result<Digest>;
}

export type HostEvent =
  | { readonly type: "opinion"; readonly statement: Statement }
  | { readonly type: "convicted"; readonly conviction: Conviction }
  | { readonly type: "origin"; readonly group: Digest }
  | { readonly type: "pardoned"; readonly culprit: PublicKey; readonly author: Author | undefined };

/**
 * The effect of an ordered message about a host on the replicated state. `ignored` carries the code by which it is
 * counted.
 */
export type HostEffect =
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
  readonly evidenceVerifier: HostJudge;
}

const ignored = (code: string): HostEffect => ({ kind: "ignored", code });

/** Records an opinion that its author's own block carried, if it is newer than the author's last one on that writer. */
export function onOpinion(
  wire: Uint8Array,
  author: Author,
  { state, evidenceVerifier: verifier }: Context,
): HostEffect {
  const decoded = verifier.statement(wire);
  if (!decoded.ok) return ignored(decoded.error.code);
  const { statement } = decoded.value;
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

/** The store key that marks an offence as proven. */
export function offenceKey(offence: string): string {
  return stateKeys.offence(sha256Text(offence));
}

function readConviction(culprit: PublicKey, { get }: Context): ConvictionRecord | undefined {
  const stored = get(stateKeys.conviction(culprit));
  const record = stored === undefined ? undefined : decodeConviction(stored);
  return record?.ok ? record.value : undefined;
}

/**
 * Convicts a host. An offence counts once, however many writers report it, and a host is convicted up to
 * `limits.evidencePerHostMax` times. `reporter` is the writer whose block carried the proof.
 */
export function onEvidence(wire: Uint8Array, reporter: Author, context: Context): HostEffect {
  const { state, get, evidenceVerifier: verifier } = context;
  if (wire.length > limits.evidenceBytesMax) return ignored("EVIDENCE_TOO_LONG");
  if (get(stateKeys.evidence(verifier.idOf(wire))) !== undefined)
    return ignored("DUPLICATE_EVIDENCE");
  const judged = verifier.judge(wire, state);
  if (!judged.ok) return ignored("FALSE_EVIDENCE");
  const conviction = judged.value;
  const { culprit, id, misbehaviourCode, author } = conviction;
  const offence = offenceKey(conviction.offence);
  if (get(offence) !== undefined) return ignored("DUPLICATE_EVIDENCE");
  const before = readConviction(culprit, context);
  if ((before?.count ?? 0) >= limits.evidencePerHostMax) return ignored("ENOUGH_EVIDENCE");
  assert(id === verifier.idOf(wire), "a verdict names the proof that was judged");
  assert(
    misbehaviourCode >= 0 && misbehaviourCode <= 255,
    "the code of the misbehaviour fits into a leaf",
  );
  assert((author ?? 0) < limits.committeeWritersMax, "a convicted writer is in the committee");
  const convicted = author === undefined ? state.convicted : new Set([...state.convicted, author]);
  const slot =
    author === undefined
      ? storeReaderProof({ culprit, id, offence }, reporter, context)
      : undefined;
  const record = {
    count: (before?.count ?? 0) + 1,
    evidence: id,
    misbehaviourCode,
    tsMs: state.tsMs,
    pardon: "",
  };
  return {
    kind: "taken",
    state: { ...state, convicted, readerProofs: slot?.readerProofs ?? state.readerProofs },
    event: { type: "convicted", conviction },
    leaf: { kind: "evidence", id, culprit, misbehaviourCode },
    writes: (leaf) => [
      ...(slot?.writes ?? []),
      [stateKeys.evidence(id), wire],
      [offence, new Uint8Array(0)],
      [stateKeys.conviction(culprit), encodeConviction({ ...record, leaf })],
    ],
  };
}

/**
 * Puts a proof against a reader into its reporter's ring buffer of `limits.readerProofsPerWriterMax` slots, replacing
 * the oldest one. Anyone can generate a key, call it a reader's and convict it. So a writer that reports invented
 * readers evicts only its own proofs.
 */
function storeReaderProof(
  proof: { readonly culprit: PublicKey; readonly id: Digest; readonly offence: string },
  reporter: Author,
  context: Context,
): {
  readonly readerProofs: MirrorState["readerProofs"];
  readonly writes: readonly (readonly [string, Uint8Array | undefined])[];
} {
  const { state, get } = context;
  assert(reporter < limits.committeeWritersMax, "only writers report misbehaviour");
  const count = state.readerProofs.get(reporter) ?? 0;
  const slot = stateKeys.readerProof(reporter, count % limits.readerProofsPerWriterMax);
  const stored = get(slot);
  const old = stored === undefined ? undefined : decodeReaderProof(stored);
  const writes: [string, Uint8Array | undefined][] = [[slot, encodeReaderProof(proof)]];
  if (old?.ok) {
    writes.push([stateKeys.evidence(old.value.id), undefined], [old.value.offence, undefined]);
    // The conviction may rest on a later proof against the same host, which has a slot of its own.
    if (readConviction(old.value.culprit, context)?.evidence === old.value.id)
      writes.push([stateKeys.conviction(old.value.culprit), undefined]);
  }
  return { readerProofs: new Map([...state.readerProofs, [reporter, count + 1]]), writes };
}

/** Executes a pardon that one administrator signed, in a network whose threshold is one administrator. */
export function onPardon(
  wire: Uint8Array,
  config: PardonConfig & { readonly group: Digest; readonly verifier: Verifier },
  context: Context,
): HostEffect {
  const decoded = readPardon(wire, config.group, config.verifier);
  if (!decoded.ok) return ignored(decoded.error.code);
  const { record } = decoded.value;
  if (!context.state.policy.administrators.includes(record.administrator))
    return ignored("NOT_ADMINISTRATOR");
  if (config.configuration.threshold > 1) return ignored("TOO_FEW_SIGNATURES");
  return pardon(record, config, context);
}

interface PardonConfig {
  readonly configuration: Pick<EpochConfiguration, "threshold">;
  readonly authorOf: (key: PublicKey) => Author | undefined;
}

/** Clears a host's conviction. A pardon names the last proof against the host, so it never covers future offences. */
export function pardon(
  { culprit, evidence, reason }: Pick<PardonRecord, "culprit" | "evidence" | "reason">,
  config: Pick<PardonConfig, "authorOf">,
  context: Context,
): HostEffect {
  const { state } = context;
  const before = readConviction(culprit, context);
  if (before === undefined || before.evidence !== evidence || before.pardon !== "")
    return ignored("NOTHING_TO_PARDON");
  const author = config.authorOf(culprit);
  const convicted = new Set([...state.convicted].filter((writer) => writer !== author));
  // This text becomes replicated state, so it must be the same in all versions.
  const pardon = reason === "" ? "no reason given" : reason;
  return {
    kind: "taken",
    state: { ...state, convicted },
    event: { type: "pardoned", culprit, author },
    leaf: { kind: "pardon", id: evidence, culprit },
    // Reset the count, so that the next offence convicts the host again.
    writes: () => [
      [stateKeys.conviction(culprit), encodeConviction({ ...before, count: 0, pardon })],
    ],
  };
}

/** Admits the other group of a split: records that publishers signed for it are then accepted by this group too. */
export function onOrigin(
  wire: Uint8Array,
  { state, evidenceVerifier: verifier }: Context,
): HostEffect {
  const group = verifier.sibling(wire);
  if (!group.ok) return ignored(group.error.code);
  if (state.origins.has(group.value) || state.origins.size >= originsMax)
    return ignored("KNOWN_ORIGIN");
  return {
    kind: "taken",
    state: { ...state, origins: new Set([...state.origins, group.value]) },
    event: { type: "origin", group: group.value },
  };
}
