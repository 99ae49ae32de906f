import { assert, type Digest, fromHex, limits, type Result } from "../../base/index.ts";
import {
  bytes,
  digest,
  encode,
  exactBytes,
  fields,
  list,
  natural,
  read,
} from "../../codec/index.ts";
import type { EpochConfiguration } from "../../committee/index.ts";
import { commitmentBytes, isWronged } from "../../secret/index.ts";
import {
  type Attempt,
  type AttemptPart,
  attemptIdOf,
  attemptPartId,
  attemptPartValue,
  isAttemptPartSound,
  isRightPart,
  partOf,
} from "./attempt.ts";
import { byPlace } from "./key-state.ts";
import {
  aboutDealing,
  isDealingSound,
  isDkgMessage,
  type JointSaying,
  jointWordId,
  type KeyMessage,
  messagesMax,
  readJointWord,
  type SignedJointWord,
} from "./messages.ts";

const most = limits.committeeWritersMax;

/** Evidence of a wrong part: the signature that it is for, among those of its attempt. */
export function encodeWrongPart(attempt: Attempt, i: number): Uint8Array {
  const ids = attempt.messages.map((_, one) => fromHex(attemptPartId(partOf(attempt, one))));
  return encode([i, ids, attemptPartValue(partOf(attempt, i))]);
}

function readWrongPart(encoded: Uint8Array): Result<{
  readonly i: number;
  readonly ids: readonly Digest[];
  readonly part: AttemptPart;
}> {
  return read(
    encoded,
    (value, what) => {
      const [i, ids, part] = fields(3)(value, what);
      const [key, coefficients, message, signers] = fields(4)(part, `${what}.part`);
      return {
        i: natural(messagesMax)(i, `${what}.i`),
        ids: list(digest, messagesMax)(ids, `${what}.ids`),
        part: {
          publicKey: exactBytes(32)(key, `${what}.publicKey`),
          coefficients: list(exactBytes(32), most)(coefficients, `${what}.coefficients`),
          message: bytes(limits.messageBytesMax / 4)(message, `${what}.message`),
          signers: byPlace(exactBytes(commitmentBytes))(signers, `${what}.signers`),
        },
      };
    },
    "attempt",
  );
}

/**
 * Who lied, if anybody did: whoever said a word, or the dealer of whom it complains. `about` is what the word refers to.
 * Everybody can tell, given the epochs of a network.
 */
export function liarAbout(
  word: SignedJointWord,
  about: Uint8Array,
  of: {
    readonly isSigned: (word: SignedJointWord) => boolean;
    readonly configurationOf: (digest: Digest) => EpochConfiguration | undefined;
  },
): SignedJointWord | undefined {
  const { says } = word;
  if (says.kind === "deals") {
    const to = of.configurationOf(says.to);
    return to !== undefined && !isDealingSound(word, to) ? word : undefined;
  }
  if (isAccusation(word)) return liarOfTwo(word, readJointWord(about), of);
  return says.kind === "signs" && isWrong(word, says, about) ? word : undefined;
}

/** Whether evidence shows a wrong part of a signer. */
function isWrong(
  { place }: SignedJointWord,
  says: Extract<JointSaying, { kind: "signs" }>,
  about: Uint8Array,
): boolean {
  const wrong = readWrongPart(about);
  if (!wrong.ok) return false;
  const { i, ids, part } = wrong.value;
  const isMeant = attemptIdOf(ids) === says.attempt && attemptPartId(part) === ids[i];
  const said = isMeant && part.signers.has(place) ? says.parts[i] : undefined;
  return said !== undefined && isAttemptPartSound(part) && !isRightPart(part, place, said);
}

type Accusation = KeyMessage<"complains" | "blames">;

function isAccusation(word: SignedJointWord): word is Accusation {
  return word.says.kind === "complains" || word.says.kind === "blames";
}

function liarOfTwo(
  complaint: Accusation,
  dealt: ReturnType<typeof readJointWord>,
  { isSigned, configurationOf }: Parameters<typeof liarAbout>[2],
): SignedJointWord | undefined {
  if (!dealt.ok || dealt.value.says.kind !== "deals") return undefined;
  if (isDkgMessage(complaint) !== isDkgMessage(dealt.value)) return undefined;
  const { key, place, says } = dealt.value;
  const to = configurationOf(says.to);
  const isNamed = jointWordId(dealt.value) === complaint.says.dealing;
  const isAboutIt = isNamed && key === complaint.key && place === complaint.says.dealer;
  // Nobody else may speak for the holder, and nothing but a sound dealing can be compared.
  if (!isAboutIt || to?.epoch !== complaint.epoch || !isSigned(dealt.value)) return undefined;
  return isDealingSound(dealt.value, to) ? liarIn(complaint, dealt.value, to) : undefined;
}

/** Who of two lied: a dealer about a share, or its holder, who complains. */
export function liarIn(
  complaint: Accusation,
  dealt: SignedJointWord,
  to: EpochConfiguration,
): SignedJointWord {
  const { says, place } = complaint;
  assert(dealt.says.kind === "deals", "the accusation is about a dealing");
  const by = dealt.says.encryption?.recipients[place - 1] ?? to.members[place - 1]?.blockKey;
  assert(by !== undefined, "the holder is a writer");
  const about = aboutDealing(dealt, dealt.says.to);
  return isWronged(dealt.says, says, { place, by, about }) === true ? dealt : complaint;
}
