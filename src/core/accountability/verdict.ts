import {
  type Author,
  assert,
  type Digest,
  equalBytes,
  fail,
  hasDatedRule,
  hasRule,
  limits,
  ok,
  type PublicKey,
  protocolVersions,
  type Result,
  type RuleContext,
} from "../base/index.ts";
import { decode } from "../codec/index.ts";
import {
  configurationDigest,
  type EpochConfiguration,
  epochOf,
  knowsEmbargoes,
  knowsJointKeys,
  lineageOf,
  type Network,
  refoundingsOf,
} from "../committee/index.ts";
import { areSignedTwins, sha256, signingBytes, verifyCosignature } from "../crypto/index.ts";
import {
  isDkgMessage,
  isJointWordSigned,
  isWordSigned,
  isWordTrue,
  liarAbout,
  type SignedJointWord,
  signingKeysOf,
} from "../mirror/index.ts";
import { provenEntry } from "../proof/index.ts";
import type { Court } from "./court.ts";
import {
  type CosignedRoot,
  decodeEvidence,
  type Evidence,
  kindOf,
  misbehavioursOf,
} from "./evidence.ts";
import { isPossessionSigned, possessionAnswer } from "./possession.ts";
import { filePathOf, isNonce, isSigned, type ServedReceipt } from "./receipt.ts";
import { splitIdentity } from "./split-point.ts";

/** What verified evidence proves. Every host comes to the same verdict, at any time. */
export interface Verdict {
  /** Identity of the evidence. */
  readonly id: Digest;
  /** Identity of the network in which it counts. */
  readonly group: Digest;
  readonly kind: string;
  /** Node key of the host that cheated. */
  readonly culprit: PublicKey;
  /** Its index in the present committee, if it is a writer there. */
  readonly author: Author | undefined;
  /** Identifies the offence: equal for every proof of the same one, whoever reports it, so that it counts once. */
  readonly offence: string;
  /** One sentence for users. */
  readonly detail: string;
  readonly wire: Uint8Array;
}

/** A court in the epoch of the offence. */
interface Trial extends Court {
  /** The same group in the newest epoch that is known. */
  readonly newest: Network;
  readonly ordered: RuleContext;
}

const newestRules: RuleContext = { protocol: protocolVersions.newest, tsMs: 0 };

type Found = Pick<Verdict, "culprit" | "offence" | "detail">;

/**
 * Verifies evidence from any source. Pure: every host gets the same result, offline. Faults: those of
 * {@link decodeEvidence} and {@link provenEntry}, WRONG_GROUP, OTHER_EPOCH, and NOT_PROVEN if it convicts nobody. It never
 * throws: evidence that triggers a bug convicts nobody, with the fault JUDGE_FAILED.
 */
export function judge(wire: Uint8Array, court: Court): Result<Verdict> {
  try {
    return judgeOrdered(wire, court);
  } catch (error) {
    return fail("JUDGE_FAILED", `a bug in smalti prevents judging the evidence: ${String(error)}`);
  }
}

/** {@link judge} without its guard. Execution has its own, which records in the log that a message was skipped. */
export function judgeOrdered(wire: Uint8Array, court: Court): Result<Verdict> {
  const decoded = decodeEvidence(wire, misbehavioursOf(court.network));
  if (!decoded.ok) return decoded;
  const { id, group, epoch, evidence } = decoded.value;
  if (group !== court.network.group)
    return fail("WRONG_GROUP", "the evidence is of another network");
  // An offence never expires. It is judged by the committee and keys of its own epoch.
  const network = epochOf(court.network, epoch);
  if (network === undefined) return fail("OTHER_EPOCH", `the evidence is of epoch ${epoch}`);
  const { verifier, ordered = newestRules } = court;
  const found = findingOf(evidence, { network, newest: court.network, verifier, ordered });
  if (!found.ok) return found;
  const { culprit } = found.value;
  // Findings name the culprit by its node key. An index is valid in one epoch only.
  const author = court.network.writers.find(({ nodeKey }) => nodeKey === culprit)?.index;
  // Writer indices belong to one group and epoch. After a split or in another epoch, they name other hosts.
  const kind = kindOf(evidence);
  const within = namesWriterByIndex(evidence) && epoch > 0 ? `${group}/${epoch}` : group;
  const offence = `${kind} ${within} ${found.value.offence}`;
  return ok({ id, group, kind, wire, ...found.value, author, offence });
}

/** Whether the offence names its writer by index. Others name a node key, which is the same in every epoch. */
function namesWriterByIndex({ kind }: Evidence): boolean {
  return kind === "consensus" || kind === "contradicting-checkpoint";
}

/** Whether evidence is short enough to be ordered. */
export function fitsOrder(wire: Uint8Array): boolean {
  return wire.length <= limits.evidenceBytesMax;
}

function notProven(detail: string): Result<never> {
  return fail("NOT_PROVEN", detail);
}

function findingOf(evidence: Evidence, court: Trial): Result<Found> {
  switch (evidence.kind) {
    case "consensus":
      return cheatedConsensus(evidence, court);
    case "contradicting-checkpoint":
      return twoCheckpoints(evidence, court);
    case "wrong-answer":
      return wrongAnswer(evidence, court);
    case "false-possession":
      return falsePossession(evidence, court);
    case "double-split":
      return doubleSplit(evidence, court);
    case "false-share":
      return falseShare(evidence, court);
    case "false-part":
      return falsePart(evidence, court);
  }
}

type Of<K extends Evidence["kind"]> = Extract<Evidence, { kind: K }>;

function cheatedConsensus({ proof }: Of<"consensus">, court: Court): Result<Found> {
  const { network, verifier } = court;
  // Proofs of every algorithm can be read, but a protocol can judge only those of its own.
  const { misbehaviours } = network.consensus.configured.algorithm;
  if (!misbehaviours.some(({ kind }) => kind === proof.kind))
    return notProven("the committee ran another algorithm");
  const found = network.consensus.judge(proof, verifier);
  if (!found.ok) return found;
  const { author, offence, deed } = found.value;
  const writer = network.writers[author];
  if (writer === undefined) return notProven("no such writer");
  assert(writer.index === author, "writers are in the order of their indexes");
  return ok({ culprit: writer.nodeKey, offence, detail: `${writer.name} ${deed}` });
}

function twoCheckpoints(
  evidence: Of<"contradicting-checkpoint">,
  { network, verifier }: Court,
): Result<Found> {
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
function nameOf(network: Network, key: PublicKey): string {
  const writer = network.writers.find(({ nodeKey }) => nodeKey === key);
  return writer?.name ?? `host ${key.slice(0, 16)}`;
}

function wrongAnswer({ receipt, proof }: Of<"wrong-answer">, court: Trial): Result<Found> {
  const { claim } = receipt;
  assert(claim.group === court.network.group, "a receipt is read for the group of its evidence");
  const path = filePathOf(claim.path);
  if (path === undefined || !isNonce(claim.nonce))
    return notProven("hosts sign no receipts for such requests");
  const comparable = isComparable(receipt, proof.leafIndex, court);
  if (!comparable.ok) return comparable;
  // Earlier releases cannot read a node with a name that begins with U+FEFF, and all hosts must judge alike.
  const isReadable = (node: Uint8Array): boolean => decode(node).ok;
  const entry = provenEntry(proof, { height: claim.height, path, isReadable }, court);
  if (!entry.ok) return entry;
  const said = saidOf(claim);
  const isTrue =
    entry.value?.kind === "file"
      ? said === entry.value.digest
      : // Receipts do not cover answers about links and directories.
        entry.value !== undefined || said === "nothing";
  if (said === undefined || isTrue) return notProven("the answer is what the writers certified");
  assert(
    entry.value === undefined || entry.value.kind === "file",
    "the truth is a file or nothing",
  );
  const name = nameOf(court.network, claim.key);
  const truth = entry.value?.kind === "file" ? `content ${entry.value.digest}` : "nothing";
  return ok({
    culprit: claim.key,
    offence: `${claim.key} ${claim.height} ${path.join("/")}`,
    detail: `${name} signed that ${claim.path} had ${said === "nothing" ? said : `content ${said}`} at height ${claim.height}, where it has ${truth}`,
  });
}

/**
 * Whether a receipt and a proof are about the same history. After a refounding, the heights that the lost committee had
 * certified last are made anew. A host that does not know of it yet still answers from the void ones, and is honest.
 * Faults: NOT_PROVEN if the host did not sign, REFOUNDED.
 */
function isComparable(receipt: ServedReceipt, leaf: number, court: Trial): Result<void> {
  const { network, newest, verifier, ordered } = court;
  const areNamed = hasDatedRule("receiptsNameRefoundingMs", ordered);
  const refoundings = areNamed ? refoundingsOf(newest) : [];
  const { refounded: _, ...claim } = receipt.claim;
  const known = [0, ...refoundings.map(({ epoch }) => epoch)].find((epoch) => {
    const named = epoch === 0 ? claim : { ...claim, refounded: epoch };
    return isSigned({ ...receipt, claim: named }, verifier);
  });
  if (known === undefined) return notProven("the answer is not signed by its host");
  const isVoid = refoundings.some(
    ({ epoch, size }) => leaf >= size && (known < epoch || network.epoch < epoch),
  );
  if (!isVoid) return ok(undefined);
  const detail = "the answer may be from before the network was refounded, and proves nothing";
  return fail("REFOUNDED", detail);
}

function saidOf(claim: Of<"wrong-answer">["receipt"]["claim"]): Digest | "nothing" | undefined {
  if (claim.status === 404) return claim.content === undefined ? "nothing" : undefined;
  return claim.status === 200 || claim.status === 206 ? claim.content : undefined;
}

function falsePossession(
  { claim, content }: Of<"false-possession">,
  { network, verifier }: Court,
): Result<Found> {
  assert(claim.group === network.group, "a claim is read for the group of its evidence");
  if (!isPossessionSigned(claim, verifier))
    return notProven("the answer is not signed by its host");
  if (sha256(content) !== claim.content)
    return notProven("the content is not the one that the claim names");
  if (possessionAnswer(claim.nonce, content) === claim.answer)
    return notProven("the answer is right");
  const name = nameOf(network, claim.key);
  return ok({
    culprit: claim.key,
    offence: `${claim.key} ${claim.content}`,
    detail: `${name} signed a wrong answer about content ${claim.content} that it claims to have`,
  });
}

const laterProtocol = "the message is of a later protocol version";

function falseShare({ word }: Of<"false-share">, court: Trial): Result<Found> {
  const { newest, verifier, ordered } = court;
  const { epoch, number, says } = word;
  // The word may be of an earlier epoch than its evidence.
  const network = epochOf(newest, epoch);
  if (!knowsEmbargoes(newest, ordered)) return notProven("nothing had an embargo then");
  if (word.keys !== undefined && !hasRule("shareKeys", ordered)) return notProven(laterProtocol);
  const writer = network?.writers[number - 1];
  const to = says.kind === "dealt" ? epochOf(newest, says.epoch) : network;
  if (network === undefined || writer === undefined || to === undefined)
    return notProven("no such writer, or no such epoch");
  // After a refounding, another epoch may have the number that it meant.
  if (says.kind === "dealt" && to.configurationDigest !== says.configuration)
    return notProven("the share was meant for other writers");
  const by = writer.blockKey;
  if (!isWordSigned(word, { by, verifier, group: network.group }))
    return notProven("the writer did not sign this");
  if (isWordTrue(word, { by, to: to.configuration })) return notProven("what it signed is true");
  return ok({
    culprit: writer.nodeKey,
    offence: `${writer.nodeKey} ${word.about} ${says.kind}`,
    detail: `${writer.name} signed a false proof about its share in the key of an embargo`,
  });
}

function falsePart({ word, about }: Of<"false-part">, court: Trial): Result<Found> {
  const { newest, verifier, ordered } = court;
  if (!knowsJointKeys(newest, ordered)) return notProven("there were no joint keys then");
  if (isDkgMessage(word) && !hasRule("shareKeys", ordered)) return notProven(laterProtocol);
  const speaker = ({ epoch, place }: SignedJointWord): Network["writers"][number] | undefined =>
    epochOf(newest, epoch)?.writers[place - 1];
  const isSigned = (one: SignedJointWord): boolean => {
    const writer = epochOf(newest, one.epoch)?.configuration.members[one.place - 1];
    const keys = writer === undefined ? [] : signingKeysOf(one, writer);
    return keys.some((by) => isJointWordSigned(one, { by, verifier, group: newest.group }));
  };
  const configurationOf = (digest: Digest): EpochConfiguration | undefined =>
    lineageOf(newest).find(({ configuration }) => configurationDigest(configuration) === digest)
      ?.configuration;
  if (!isSigned(word)) return notProven("the writer did not sign this");
  const liar = liarAbout(word, about, { isSigned, configurationOf });
  const writer = liar && speaker(liar);
  if (liar === undefined || writer === undefined) return notProven("what it signed is true");
  return ok({
    culprit: writer.nodeKey,
    offence: `${writer.nodeKey} ${liar.key} ${liar.round} ${liar.says.kind}`,
    detail: `${writer.name} lied about its share in the joint key ${liar.key}`,
  });
}

function doubleSplit(evidence: Of<"double-split">, { network, verifier }: Court): Result<Found> {
  const { author, size } = evidence;
  const writer = network.writers[author];
  if (writer === undefined) return notProven("no such writer");
  const proves = areSignedTwins(evidence, ({ body, signature }) => {
    const identity = splitIdentity({ group: network.group, size }, body);
    return verifier.verify(writer.nodeKey, signingBytes("split", identity), signature);
  });
  if (!proves) return notProven("the writer did not join two different groups");
  assert(evidence.first.body !== evidence.second.body, "joining one group twice is no offence");
  return ok({
    culprit: writer.nodeKey,
    offence: `${writer.nodeKey} ${size}`,
    detail: `${writer.name} joined two groups at the checkpoint of size ${size}`,
  });
}
