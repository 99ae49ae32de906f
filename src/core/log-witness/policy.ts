import { CodedError, fromBase64, isPublicKey, type PublicKey, toHex, utf8 } from "../base/index.ts";
import { isSoundKey, sha256Bytes } from "../crypto/index.ts";

/** Most witnesses in a policy, and most groups. */
export const logWitnessesMax = 32;

/** A witness of the transparency log. Its key identifies it; the name has a meaning only inside the policy. */
export interface LogWitness {
  readonly name: string;
  readonly key: PublicKey;
  /** The submission prefix. Only hosts need it. */
  readonly url: string | undefined;
}

type Member = LogWitness | { readonly needs: number; readonly members: readonly Member[] };

/** The known log witnesses, and which of them must cosign. */
export interface LogWitnessPolicy {
  readonly witnesses: readonly LogWitness[];
  readonly quorum: Member | "none";
}

interface Draft {
  readonly witnesses: LogWitness[];
  readonly names: Map<string, Member>;
  readonly grouped: Set<string>;
  quorum?: Member | "none";
}

/** Parses a policy in Sigsum's format. `source` names it in errors. Throws CONFIG_MALFORMED. */
export function parseLogWitnessPolicy(text: string, source = "the policy"): LogWitnessPolicy {
  const draft: Draft = { witnesses: [], names: new Map(), grouped: new Set() };
  for (const [i, line] of text.split("\n").entries()) {
    const problem = addLine(draft, line.replace(/#.*/s, "").trim().split(/\s+/));
    if (problem !== undefined)
      throw new CodedError("CONFIG_MALFORMED", `${source}, line ${i + 1}: ${problem}`);
  }
  const { witnesses, quorum } = draft;
  if (quorum === undefined)
    throw new CodedError("CONFIG_MALFORMED", `${source} has no quorum; add the line: quorum NAME`);
  return { witnesses, quorum };
}

/** Returns what is wrong with the line, if anything. */
function addLine(
  draft: Draft,
  [keyword, name = "", ...rest]: readonly string[],
): string | undefined {
  // The genesis identifies the log, so a policy can be shared with Sigsum's own logs.
  if (keyword === "" || keyword === "log") return undefined;
  if (keyword === "quorum")
    return rest.length > 0 ? "expected: quorum NAME" : setQuorum(draft, name);
  if (keyword !== "witness" && keyword !== "group") return "expected log, witness, group or quorum";
  if (name === "none" || draft.names.has(name)) return `the name ${name} is taken`;
  return keyword === "witness" ? addWitness(draft, name, rest) : addGroup(draft, name, rest);
}

function setQuorum(draft: Draft, name: string): string | undefined {
  if (draft.quorum !== undefined) return "a policy has only one quorum";
  const quorum = name === "none" ? name : draft.names.get(name);
  if (quorum === undefined) return `no earlier line defines "${name}"`;
  draft.quorum = quorum;
  return undefined;
}

function addWitness(
  { witnesses, names }: Draft,
  name: string,
  [keyText = "", url, ...rest]: readonly string[],
): string | undefined {
  const type = fromBase64(keyText.split("+").slice(2).join("+"))?.[0] ?? 4;
  if (type !== 1 && type !== 4)
    return `the key has type ${type}${type === 6 ? " (ML-DSA-44)" : ""}, and only Ed25519 keys of type 1 or 4 are supported; remove this witness from the policy`;
  const key = parseKey(keyText);
  if (key === undefined || rest.length > 0)
    return "expected: witness NAME KEY [URL], with an Ed25519 key in hex or as NAME+ID+BASE64";
  if (url !== undefined && !/^https?:\/\/[^/@?]+(\/[^?]*)?$/.test(url))
    return "expected an http or https URL without a password or query";
  if (witnesses.some((other) => other.key === key)) return "another witness has the same key";
  if (witnesses.length === logWitnessesMax) return `more than ${logWitnessesMax} witnesses`;
  const witness = { name, key, url: url?.replace(/\/+$/, "") };
  witnesses.push(witness);
  names.set(name, witness);
  return undefined;
}

/** Reads hex, or a verifier key (C2SP signed-note). */
function parseKey(text: string): PublicKey | undefined {
  const [, name, id, encoded = ""] = /^([^+]+)\+([0-9a-f]{8})\+(.+)$/.exec(text) ?? [];
  const typed = fromBase64(encoded);
  const isVerifierKey =
    typed !== undefined && toHex(sha256Bytes(utf8(`${name}\n`), typed)).slice(0, 8) === id;
  const key = isVerifierKey ? toHex(typed.subarray(1)) : text.toLowerCase();
  return isPublicKey(key) && isSoundKey(key) ? key : undefined;
}

function addGroup(
  { names, grouped, witnesses }: Draft,
  name: string,
  [threshold = "", ...listed]: readonly string[],
): string | undefined {
  const digits = threshold.replace(/^any$/, "1").replace(/^all$/, String(listed.length));
  if (!/^[1-9]\d*$/.test(digits) || Number(digits) > listed.length)
    return "expected: group NAME K MEMBER…, where K is any, all, or from 1 to the number of members";
  if (names.size - witnesses.length === logWitnessesMax)
    return `more than ${logWitnessesMax} groups`;
  const members: Member[] = [];
  for (const memberName of listed) {
    const member = names.get(memberName);
    if (member === undefined) return `no earlier line defines "${memberName}"`;
    if (grouped.has(memberName))
      return `${memberName} is already in a group, and would count twice`;
    grouped.add(memberName);
    members.push(member);
  }
  names.set(name, { needs: Number(digits), members });
  return undefined;
}

/**
 * Returns the largest number that a whole quorum of witnesses reaches, such as a height or a time; −1 if the witnesses
 * that have a number form no quorum.
 */
export function quorumValue(
  { quorum }: LogWitnessPolicy,
  numberOf: (key: PublicKey) => number | undefined,
): number {
  const reached = (member: Member): number =>
    ("key" in member
      ? numberOf(member.key)
      : member.members.map(reached).sort((a, b) => b - a)[member.needs - 1]) ?? -1;
  return quorum === "none" ? Number.POSITIVE_INFINITY : reached(quorum);
}
