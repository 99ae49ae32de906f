import {
  type Author,
  assert,
  type Digest,
  hasRule,
  limits,
  type PublicKey,
  type Result,
  type RuleContext,
} from "../../base/index.ts";
import type { EpochConfiguration } from "../../committee/index.ts";
import { sha256Text, type Verifier } from "../../crypto/index.ts";
import { type SignedStatement, type Statement, withStatement } from "../../opinion/index.ts";
import type { SignedShareMessage } from "../embargo/share-message.ts";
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
import { keyOffences, withoutOffender } from "../threshold/key-state.ts";
import type { SignedThresholdMessage } from "../threshold/messages.ts";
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

/** Evidence of a false message about the share of a secret. */
export type ShareFault =
  /** A writer signed a false proof about its share of an embargo's key. */
  | { readonly kind: "false-share"; readonly message: SignedShareMessage }
  /** A writer signed a false message about its share of a threshold key, or complained about an honest dealer. */
  | {
      readonly kind: "false-part";
      readonly message: SignedThresholdMessage;
      /** The dealing that a complaint is about, or the signing attempt of a signature share; otherwise empty. */
      readonly about: Uint8Array;
    };

/** Codes of the kinds of {@link ShareFault} in records and leaves. They never change. */
export const shareFaultCodes: Readonly<Record<ShareFault["kind"], number>> = {
  "false-share": 6,
  "false-part": 7,
};

/**
 * Whether a kind of evidence, by its name or its code, is about the share of a secret. Nobody avoids a host for such
 * evidence: it concerns one key or embargo.
 */
export function isAboutShare(kind: string | number): boolean {
  return Object.entries(shareFaultCodes).some((nameAndCode) => nameAndCode.includes(kind));
}

/** A threshold key by its name, or an embargo by its sealed tree. */
export interface SharedSecret {
  readonly kind: "key" | "embargo";
  readonly name: string;
}

/** Verifies evidence and opinions about hosts, with the same result on every host. */
export interface HostJudge {
  readonly idOf: (evidence: Uint8Array) => Digest;
  readonly encode: (fault: ShareFault) => Pick<Conviction, "wire" | "misbehaviourCode">;
  /** `ordered` selects the protocol rules under which the evidence is executed. */
  readonly judge: (evidence: Uint8Array, ordered: RuleContext) => Result<Conviction>;
  readonly statement: (wire: Uint8Array) => Result<SignedStatement>;
  /** Reads a founding document, and returns the id of the other group of the split that created this group. */
  readonly sibling: (wire: Uint8Array) => Result<Digest>;
}

export type HostEvent =
  | { readonly type: "opinion"; readonly statement: Statement }
  | { readonly type: "convicted"; readonly conviction: Conviction }
  /** Execution found and recorded a false message of the writer `name`. From protocol version 5 on. */
  | {
      readonly type: "share-fault";
      readonly kind: ShareFault["kind"];
      readonly culprit: PublicKey;
      readonly name: string;
      readonly evidence: Digest;
      readonly secret: SharedSecret;
    }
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

/** Reads a host's conviction, pardoned or not. */
export function readConviction(
  culprit: PublicKey,
  { get }: Pick<Context, "get">,
): ConvictionRecord | undefined {
  const stored = get(stateKeys.conviction(culprit));
  const record = stored === undefined ? undefined : decodeConviction(stored);
  return record?.ok ? record.value : undefined;
}

/** Whether a conviction makes other hosts avoid the convicted one. */
export function isAvoided(
  conviction: Pick<ConvictionRecord, "pardon" | "misbehaviourCode"> | undefined,
): boolean {
  return conviction?.pardon === "" && !isAboutShare(conviction.misbehaviourCode);
}

/** Whether execution ignores further proofs against a host. `author` is its index, if it is a writer. */
export function isProvenEnough(
  record: Pick<ConvictionRecord, "count" | "pardon" | "misbehaviourCode">,
  author: Author | undefined,
  state: Pick<MirrorState, "protocol">,
): boolean {
  // A further proof against a reader would let its reporter evict the conviction.
  if (author === undefined && isAvoided(record) && hasRule("lastingVerdicts", state)) return true;
  return record.count >= limits.evidencePerHostMax;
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
  if (before !== undefined && isProvenEnough(before, author, state))
    return ignored("ENOUGH_EVIDENCE");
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
  let count = state.readerProofs.get(reporter) ?? 0;
  // Each epoch counts from zero again, but the slots stay in use.
  while (
    count < limits.readerProofsPerWriterMax &&
    hasRule("lastingVerdicts", state) &&
    get(stateKeys.readerProof(reporter, count)) !== undefined
  )
    count++;
  const slot = stateKeys.readerProof(reporter, count % limits.readerProofsPerWriterMax);
  const stored = get(slot);
  const old = stored === undefined ? undefined : decodeReaderProof(stored);
  const writes: [string, Uint8Array | undefined][] = [[slot, encodeReaderProof(proof)]];
  for (const key of old?.ok ? evictedKeys(old.value, context) : []) writes.push([key, undefined]);
  return { readerProofs: new Map([...state.readerProofs, [reporter, count + 1]]), writes };
}

/** The keys that leave the store with a proof against a reader. */
function evictedKeys(
  proof: { readonly culprit: PublicKey; readonly id: Digest; readonly offence: string },
  context: Context,
): readonly string[] {
  const record = readConviction(proof.culprit, context);
  // The conviction may rest on a later proof against the same host, which has a slot of its own.
  const isLatest = record?.evidence === proof.id;
  const isPardoned = record !== undefined && (!isLatest || record.pardon !== "");
  // Only administrators pardon, so what stays is bounded.
  if (isPardoned && hasRule("lastingVerdicts", context.state)) return [];
  const conviction = isLatest ? [stateKeys.conviction(proof.culprit)] : [];
  return [stateKeys.evidence(proof.id), proof.offence, ...conviction];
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

type PardonTerms = Pick<PardonRecord, "culprit" | "evidence">;

/** The conviction whose last proof a pardon names, unless it is pardoned already. */
function namedConviction(
  { culprit, evidence }: PardonTerms,
  context: Pick<Context, "get">,
): ConvictionRecord | undefined {
  const record = readConviction(culprit, context);
  return record?.evidence === evidence && record.pardon === "" ? record : undefined;
}

/** Whether a pardon has an effect. It names the last proof against the host, so it never covers future offences. */
export function isPardonable(terms: PardonTerms, context: Pick<Context, "state" | "get">): boolean {
  return (
    namedConviction(terms, context) !== undefined ||
    keyOffences(context.state.thresholdKeys).some(
      ({ nodeKey, evidence }) => nodeKey === terms.culprit && evidence === terms.evidence,
    )
  );
}

/** Clears the conviction that a pardon names. From protocol version 5 on, it also readmits the host to all threshold keys. */
export function pardon(
  { reason, ...terms }: PardonTerms & Pick<PardonRecord, "reason">,
  config: Pick<PardonConfig, "authorOf">,
  context: Context,
): HostEffect {
  if (!isPardonable(terms, context)) return ignored("NOTHING_TO_PARDON");
  const { state } = context;
  const { culprit, evidence } = terms;
  const before = namedConviction(terms, context);
  const author = config.authorOf(culprit);
  const convicted = new Set([...state.convicted].filter((writer) => !before || writer !== author));
  const thresholdKeys = hasRule("containedShareFaults", state)
    ? withoutOffender(state.thresholdKeys, culprit)
    : state.thresholdKeys;
  // This text becomes replicated state, so it must be the same in all versions.
  const pardon = reason === "" ? "no reason given" : reason;
  // Reset the count, so that the next offence convicts the host again.
  const record = before && encodeConviction({ ...before, count: 0, pardon });
  return {
    kind: "taken",
    state: { ...state, convicted, thresholdKeys },
    event: { type: "pardoned", culprit, author },
    leaf: { kind: "pardon", id: evidence, culprit },
    writes: () => (record === undefined ? [] : [[stateKeys.conviction(culprit), record]]),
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
