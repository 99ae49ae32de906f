import {
  type Author,
  assert,
  type Digest,
  equalBytes,
  fail,
  hasDatedRule,
  hasRule,
  newestRulesAt,
  ok,
  type PublicKey,
  type Result,
  type RuleContext,
} from "../base/index.ts";
import { decode } from "../codec/index.ts";
import {
  configurationDigest,
  consensusVerifier,
  type EpochConfiguration,
  epochOf,
  lineageOf,
  type Network,
  refoundingsOf,
  supportsEmbargoes,
  supportsThresholdKeys,
} from "../committee/index.ts";
import { areSignedTwins, sha256, signingBytes, verifyCosignature } from "../crypto/index.ts";
import {
  decodeStateBody,
  findFaultyMessage,
  isShareMessageSigned,
  isShareProofValid,
  isThresholdMessageSigned,
  isV2Message,
  type SignedThresholdMessage,
  signingKeysOf,
} from "../mirror/index.ts";
import { provenEntry, type StateProof } from "../proof/index.ts";
import { isLabelled } from "../secret/index.ts";
import {
  type CosignedRoot,
  decodeEvidence,
  type Evidence,
  kindOf,
  misbehavioursOf,
} from "./evidence.ts";
import type { EvidenceContext } from "./evidence-context.ts";
import { isPossessionSigned, possessionHash } from "./possession.ts";
import {
  isNonce,
  isSigned,
  receiptFilePath,
  type ServedReceipt,
  stateTag,
  type TagFields,
} from "./receipt.ts";
import { splitIdentity } from "./split-point.ts";

/** What verified evidence proves. Every host comes to the same verdict, at any time. */
export interface Verdict {
  /** Identity of the evidence. */
  readonly id: Digest;
  /** Identity of the network in which it counts. */
  readonly group: Digest;
  readonly kind: string;
  /** Node key of the offender. */
  readonly culprit: PublicKey;
  /** Its index in the current committee, if it is a writer there. */
  readonly author: Author | undefined;
  /**
   * Identifies the offence: equal for every proof of it from any reporter, so that it counts once. The replicated state
   * stores its hash, so the text must never change.
   */
  readonly offence: string;
  /** One sentence for users. */
  readonly detail: string;
  readonly wire: Uint8Array;
  /** Set for a wrong receipt that names a height but no state. An honest host can be led to sign one. */
  readonly hasOldTag?: true;
}

/** The context in the epoch of the offence. */
interface OffenceContext extends EvidenceContext {
  /** The same group in the newest known epoch. */
  readonly newest: Network;
  readonly ordered: RuleContext;
}

const newestRules: RuleContext = newestRulesAt(0);

type Finding = Pick<Verdict, "culprit" | "offence" | "detail" | "hasOldTag">;

/**
 * Verifies evidence from any source. Pure: every host gets the same result, offline. Error codes: those of
 * {@link decodeEvidence} and {@link provenEntry}, WRONG_GROUP, OTHER_EPOCH, and NOT_PROVEN if it convicts nobody. It never
 * throws: evidence that triggers a bug convicts nobody, with the fault JUDGE_FAILED.
 */
export function judge(wire: Uint8Array, context: EvidenceContext): Result<Verdict> {
  try {
    return verify(wire, context);
  } catch (error) {
    return fail(
      "JUDGE_FAILED",
      `cannot verify the evidence because of a bug in smalti: ${String(error)}`,
    );
  }
}

/** Like {@link judge}, but throws on a bug. */
export function verify(wire: Uint8Array, context: EvidenceContext): Result<Verdict> {
  const decoded = decodeEvidence(wire, misbehavioursOf(context.network));
  if (!decoded.ok) return decoded;
  const { id, group, epoch, evidence } = decoded.value;
  if (group !== context.network.group)
    return fail("WRONG_GROUP", "the evidence is from another network");
  // An offence never expires. It is judged by the committee and keys of its own epoch.
  const network = epochOf(context.network, epoch);
  if (network === undefined)
    return fail(
      "OTHER_EPOCH",
      `the evidence is from epoch ${epoch}, which is unknown to this host`,
    );
  const { verifier, ordered = newestRules } = context;
  const finding = verifyEvidence(evidence, { network, newest: context.network, verifier, ordered });
  if (!finding.ok) return finding;
  const { culprit } = finding.value;
  // Findings name the offender by its node key. An index is valid in one epoch only.
  const author = context.network.writers.find(({ nodeKey }) => nodeKey === culprit)?.index;
  // Writer indices belong to one group and epoch. After a split or in another epoch, they name other hosts.
  const kind = kindOf(evidence);
  const scope = namesWriterByIndex(evidence) && epoch > 0 ? `${group}/${epoch}` : group;
  const offence = `${kind} ${scope} ${finding.value.offence}`;
  return ok({ id, group, kind, wire, ...finding.value, author, offence });
}

/** Whether the offence names its writer by index. Others name a node key, which is the same in every epoch. */
function namesWriterByIndex({ kind }: Evidence): boolean {
  return kind === "consensus" || kind === "contradicting-checkpoint";
}

function notProven(detail: string): Result<never> {
  return fail("NOT_PROVEN", detail);
}

function verifyEvidence(evidence: Evidence, context: OffenceContext): Result<Finding> {
  switch (evidence.kind) {
    case "consensus":
      return verifyConsensusMisbehaviour(evidence, context);
    case "contradicting-checkpoint":
      return verifyContradictingCheckpoints(evidence, context);
    case "wrong-answer":
      return verifyWrongResponse(evidence, context);
    case "false-possession":
      return verifyFalsePossession(evidence, context);
    case "double-split":
      return verifyDoubleSplit(evidence, context);
    case "false-share":
      return verifyFalseEmbargoShare(evidence, context);
    case "false-part":
      return verifyFalseKeyShare(evidence, context);
  }
}

type EvidenceOfKind<K extends Evidence["kind"]> = Extract<Evidence, { kind: K }>;

/** Whether a kind of evidence is about a PBFT view change that omits a batch. */
export function isHiddenBatch(kind: string): boolean {
  return kind.endsWith("hidden-batch");
}

function verifyConsensusMisbehaviour(
  { proof }: EvidenceOfKind<"consensus">,
  { network, verifier, ordered }: OffenceContext,
): Result<Finding> {
  if (isHiddenBatch(proof.kind) && hasRule("forgottenVotes", ordered))
    return notProven("the writer may have lost its vote with its disk");
  if (proof.kind === "conflicting-votes" && !hasRule("sequentialPbft", ordered))
    return notProven("this protocol version has no such votes");
  // Proofs of every algorithm can be decoded, but a protocol can verify only its own.
  const { misbehaviours } = network.consensus.configured.algorithm;
  if (!misbehaviours.some(({ kind }) => kind === proof.kind))
    return notProven("the committee ran another algorithm");
  const finding = network.consensus.judge(
    proof,
    hasRule("boundSignatures", ordered) ? consensusVerifier(network, verifier) : verifier,
  );
  if (!finding.ok) return finding;
  const { author, offence, deed: description, dependsOnCommittee } = finding.value;
  // The group identifies only the first committee. A refounding can give a later number to two.
  if (dependsOnCommittee && network.epoch > 0 && hasRule("rivalEpochs", ordered))
    return notProven("the message may be valid in an abandoned epoch with the same number");
  const writer = network.writers[author];
  if (writer === undefined) return notProven("no such writer");
  assert(writer.index === author, "writers are in the order of their indexes");
  return ok({ culprit: writer.nodeKey, offence, detail: `${writer.name} ${description}` });
}

function verifyContradictingCheckpoints(
  evidence: EvidenceOfKind<"contradicting-checkpoint">,
  { network, verifier }: EvidenceContext,
): Result<Finding> {
  const { author, size, first, second } = evidence;
  const writer = network.writers[author];
  const cosigner = network.cosigners[author];
  if (writer === undefined || cosigner === undefined) return notProven("no such writer");
  assert(cosigner.key === writer.cosignKey, "writers and cosigners are in the same order");
  const isCosigned = ({ root, timeS, signature }: CosignedRoot): boolean =>
    verifyCosignature(
      { origin: network.origin, epoch: network.epoch, size, root },
      { name: cosigner.name, timeS, signature },
      { cosigner, verifier },
    );
  if (equalBytes(first.root, second.root) || !isCosigned(first) || !isCosigned(second))
    return notProven("the writer did not cosign two different roots");
  return ok({
    culprit: writer.nodeKey,
    offence: `${author} ${size}`,
    detail: `${writer.name} cosigned two roots of a log of ${size} leaves`,
  });
}

/** Name of the host with this key. */
function hostName(network: Network, key: PublicKey): string {
  const writer = network.writers.find(({ nodeKey }) => nodeKey === key);
  return writer?.name ?? `host ${key.slice(0, 16)}`;
}

/** In releases up to 0.3.0, a path with a space before a slash could hit the cached response of another one. */
function isAmbiguous(path: readonly string[], { ordered }: OffenceContext): boolean {
  return hasRule("trustedReceipts", ordered) && path.join("/").includes(" /");
}

function verifyWrongResponse(
  { receipt, proof }: EvidenceOfKind<"wrong-answer">,
  context: OffenceContext,
): Result<Finding> {
  const { claim } = receipt;
  assert(claim.group === context.network.group, "a receipt is read for the group of its evidence");
  const path = receiptFilePath(claim.path);
  if (path === undefined || !isNonce(claim.nonce))
    return notProven("hosts sign no receipts for such requests");
  const tag = bindingTag(receipt, { path, proof }, context);
  if (!tag.ok) return tag;
  // Earlier releases cannot read a node with a name that begins with U+FEFF, and all hosts must reach the same verdict.
  const isReadable = (node: Uint8Array): boolean => decode(node).ok;
  const entry = provenEntry(proof, { height: claim.height, path, isReadable }, context);
  if (!entry.ok) return entry;
  const claimed = claimedContent(claim);
  const isCorrect =
    entry.value?.kind === "file"
      ? claimed === entry.value.digest
      : // Receipts do not cover responses about links and directories.
        entry.value !== undefined || claimed === "nothing";
  if (claimed === undefined || isCorrect)
    return notProven("the response matches what the writers certified");
  assert(
    entry.value === undefined || entry.value.kind === "file",
    "the certified entry is a file or absent",
  );
  const name = hostName(context.network, claim.key);
  const actual = entry.value?.kind === "file" ? `content ${entry.value.digest}` : "nothing";
  return ok({
    culprit: claim.key,
    offence: `${claim.key} ${claim.height} ${path.join("/")}`,
    detail: `${name} signed that ${claim.path} had ${claimed === "nothing" ? claimed : `content ${claimed}`} at height ${claim.height}, where it has ${actual}`,
    ...(tag.value.trees === undefined && { hasOldTag: true }),
  });
}

/** The tag of a receipt, if its host can be held to it for this path and proof. Error codes: NOT_PROVEN, REFOUNDED. */
function bindingTag(
  receipt: ServedReceipt,
  { path, proof }: { readonly path: readonly string[]; readonly proof: StateProof },
  context: OffenceContext,
): Result<TagFields> {
  const tag = signedTag(receipt, proof, context);
  if (tag === undefined) return notProven("the host did not sign this response about this state");
  if (tag.trees !== undefined) return ok(tag);
  if (isAmbiguous(path, context))
    return notProven("releases up to 0.3.0 could be made to sign a wrong receipt for this path");
  const detail = "the response may be from before the network was refounded, and proves nothing";
  return isVoid(tag, proof.leafIndex, context) ? fail("REFOUNDED", detail) : ok(tag);
}

/** The refoundings that a receipt can name. */
function namedRefoundings({ newest, ordered }: OffenceContext): ReturnType<typeof refoundingsOf> {
  return hasDatedRule("receiptsNameRefoundingMs", ordered) ? refoundingsOf(newest) : [];
}

/** The tag under which a receipt is signed; `undefined` if there is none. Evidence does not store it. */
function signedTag(
  { claim, signature }: ServedReceipt,
  proof: StateProof,
  context: OffenceContext,
): TagFields | undefined {
  const state = decodeStateBody(proof.body);
  const tags: readonly TagFields[] = [
    ...(state.ok && hasRule("trustedReceipts", context.ordered) ? [stateTag(state.value)] : []),
    {},
    ...namedRefoundings(context).map(({ epoch }) => ({ refounded: epoch })),
  ];
  return tags.find((tag) => isSigned({ claim: { ...claim, ...tag }, signature }, context.verifier));
}

/**
 * Whether a receipt and a proof may be about different histories. A refounding voids and reuses the last heights that the
 * lost committee certified. An honest host that does not know of it yet still serves the void ones.
 */
function isVoid({ refounded = 0 }: TagFields, leaf: number, context: OffenceContext): boolean {
  return namedRefoundings(context).some(
    ({ epoch, size }) => leaf >= size && (refounded < epoch || context.network.epoch < epoch),
  );
}

function claimedContent(
  claim: EvidenceOfKind<"wrong-answer">["receipt"]["claim"],
): Digest | "nothing" | undefined {
  if (claim.status === 404) return claim.content === undefined ? "nothing" : undefined;
  return claim.status === 200 || claim.status === 206 ? claim.content : undefined;
}

function verifyFalsePossession(
  { claim, content }: EvidenceOfKind<"false-possession">,
  { network, verifier }: EvidenceContext,
): Result<Finding> {
  assert(claim.group === network.group, "a claim is read for the group of its evidence");
  if (!isPossessionSigned(claim, verifier))
    return notProven("the response is not signed by its host");
  if (sha256(content) !== claim.content)
    return notProven("the content is not the one that the claim names");
  if (possessionHash(claim.nonce, content) === claim.answer)
    return notProven("the response is correct");
  const name = hostName(network, claim.key);
  return ok({
    culprit: claim.key,
    offence: `${claim.key} ${claim.content}`,
    detail: `${name} signed a wrong response about content ${claim.content} that it claims to have`,
  });
}

const laterProtocol = "the message is of a later protocol version";

function verifyFalseEmbargoShare(
  { message }: EvidenceOfKind<"false-share">,
  context: OffenceContext,
): Result<Finding> {
  const { newest, verifier, ordered } = context;
  const { epoch, index: holderIndex, body } = message;
  // The message may be from an earlier epoch than its evidence.
  const network = epochOf(newest, epoch);
  if (!supportsEmbargoes(newest, ordered))
    return notProven("the network did not support embargoes at that time");
  if (message.keys !== undefined && !hasRule("shareKeys", ordered)) return notProven(laterProtocol);
  if (isLabelled(body.proof) && !hasRule("labelledProofs", ordered))
    return notProven(laterProtocol);
  const writer = network?.writers[holderIndex - 1];
  const recipients = body.kind === "dealt" ? epochOf(newest, body.epoch) : network;
  if (network === undefined || writer === undefined || recipients === undefined)
    return notProven("no such writer, or no such epoch");
  // After a refounding, the epoch number in the message may denote a different epoch.
  if (body.kind === "dealt" && recipients.configurationDigest !== body.configuration)
    return notProven("the share was meant for other writers");
  const key = writer.blockKey;
  if (!isShareMessageSigned(message, { holderKey: key, verifier, group: network.group }))
    return notProven("the writer did not sign this message");
  if (isShareProofValid(message, { holderKey: key, to: recipients.configuration }))
    return notProven("the signed message is valid");
  return ok({
    culprit: writer.nodeKey,
    offence: `${writer.nodeKey} ${message.context} ${body.kind}`,
    detail: `${writer.name} signed a false proof about its share of an embargo's key`,
  });
}

function verifyFalseKeyShare(
  { message, about }: EvidenceOfKind<"false-part">,
  context: OffenceContext,
): Result<Finding> {
  const { newest, verifier, ordered } = context;
  if (!supportsThresholdKeys(newest, ordered))
    return notProven("the network did not support threshold keys at that time");
  if (isV2Message(message) && !hasRule("shareKeys", ordered)) return notProven(laterProtocol);
  const sender = ({
    epoch,
    index: holderIndex,
  }: SignedThresholdMessage): Network["writers"][number] | undefined =>
    epochOf(newest, epoch)?.writers[holderIndex - 1];
  const isSigned = (signed: SignedThresholdMessage): boolean => {
    const writer = epochOf(newest, signed.epoch)?.configuration.members[signed.index - 1];
    const keys = writer === undefined ? [] : signingKeysOf(signed, writer);
    return keys.some((key) =>
      isThresholdMessageSigned(signed, { signingKey: key, verifier, group: newest.group }),
    );
  };
  const configurationOf = (digest: Digest): EpochConfiguration | undefined =>
    lineageOf(newest).find(({ configuration }) => configurationDigest(configuration) === digest)
      ?.configuration;
  if (!isSigned(message)) return notProven("the writer did not sign this message");
  const faulty = findFaultyMessage(message, about, { isSigned, configurationOf, ordered });
  const writer = faulty && sender(faulty);
  if (faulty === undefined || writer === undefined) return notProven("the signed message is valid");
  return ok({
    culprit: writer.nodeKey,
    offence: `${writer.nodeKey} ${faulty.key} ${faulty.round} ${faulty.body.kind}`,
    detail: `${writer.name} signed a false message about its share of the threshold key ${faulty.key}`,
  });
}

function verifyDoubleSplit(
  evidence: EvidenceOfKind<"double-split">,
  { network, verifier }: EvidenceContext,
): Result<Finding> {
  const { author, size } = evidence;
  const writer = network.writers[author];
  if (writer === undefined) return notProven("no such writer");
  const isProven = areSignedTwins(evidence, ({ body, signature }) => {
    const identity = splitIdentity({ group: network.group, size }, body);
    return verifier.verify(writer.nodeKey, signingBytes("split", identity), signature);
  });
  if (!isProven) return notProven("the writer did not join two different groups");
  assert(evidence.first.body !== evidence.second.body, "joining one group twice is no offence");
  return ok({
    culprit: writer.nodeKey,
    offence: `${writer.nodeKey} ${size}`,
    detail: `${writer.name} joined two groups at the checkpoint of size ${size}`,
  });
}
