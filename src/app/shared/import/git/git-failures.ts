// Git tells why it has failed only in words.

import { isAbsolute } from "node:path";
import { messageOf } from "../../../../core/base/index.ts";
import type { Failure } from "../command.ts";
import { SourceError } from "../source-error.ts";

/** Error messages of git, and what the user can do about each. */
const advice: readonly (readonly [RegExp, string])[] = [
  [
    /returned error: 30[1278]/,
    "the repository has another address, and redirects are not followed: use the URL that a browser ends at, or append .git",
  ],
  [
    /promisor remote/,
    "it is a partial clone, without some objects: import the repository that it comes from",
  ],
  [
    /could not read (Username|Password)|Authentication failed/,
    "the repository requires a password, or does not exist: check the address, or use https://USER:PASSWORD@HOST/…",
  ],
];

/** Returns the final error of a command, with advice if there is any. */
export function withAdvice(error: unknown): SourceError {
  const message = messageOf(error);
  const [, hint] = advice.find(([pattern]) => pattern.test(message)) ?? [];
  return new SourceError(hint === undefined ? message : `${message}\n${hint}`);
}

/** A busy server or a broken transfer. Other errors may follow from it. */
const passingFailures =
  /returned error: (408|429|5)|Unable to get pack|transfer closed|Connection reset/;
const permanentFailures =
  /returned error: [34]|Authentication failed|could not read (Username|Password)|Permission denied|not found|not exported|fsck|certificate|promisor|not our ref|unadvertised|does not appear|No space/;

/** Whether a retry may overcome the failure of a command that has connected to `url`. */
export function isTransient(url: string, { errorOutput, hasTimedOut }: Failure): boolean {
  // The name of a repository may have any word.
  const text = errorOutput.replace(/\S*\/\S*/g, "");
  if (isAbsolute(url) || hasTimedOut || text.includes("too slow")) return false;
  return passingFailures.test(text) || !permanentFailures.test(text);
}
