import { CodedError } from "../../core/base/index.ts";
import type { Member } from "../../core/committee/index.ts";

/** Finds a writer by its name, or by at least the first 8 digits of its node key. Throws NOT_FOUND. */
export function findMember(members: readonly Member[], text: string): Member {
  const matches = members.filter(
    ({ name, nodeKey }) => name === text || (text.length >= 8 && nodeKey.startsWith(text)),
  );
  const [member] = matches;
  if (matches.length === 1 && member !== undefined) return member;
  throw new CodedError(
    "NOT_FOUND",
    `${matches.length === 0 ? "no" : "more than one"} writer matches ${text}; the writers are: ${members.map(({ name }) => name).join(", ")}`,
  );
}
