import { readFile } from "node:fs/promises";
import { type Change, type KeyRule, rulesForPath } from "../../../core/mirror/index.ts";
import { signFiles } from "./signed-files.ts";
import { isUnsignable } from "./signing.ts";

/**
 * Runs the writers' signing procedure on a publisher's files, with placeholder signatures. Returns why the writers will
 * not be able to sign them; `undefined` if they will. `rules` are the tree's signing rules; `files` maps digests to
 * local paths.
 */
export async function whyUnsignable(
  changes: readonly Change[],
  rules: readonly KeyRule[],
  files: ReadonlyMap<string, string>,
): Promise<string | undefined> {
  const placeholder = new Uint8Array(64).fill(1);
  const timeS = Math.floor(Date.now() / 1000);
  const keys = new Map(
    rules.map(({ key, name }) => [
      key,
      { name, publicKey: key, createdS: timeS, number: undefined },
    ]),
  );
  try {
    await signFiles(changes, {
      keys,
      rulesOn: (path) => rulesForPath(rules, path),
      signatureTimeS: () => timeS,
      leafAt: () => undefined,
      blobs: { read: (digest) => readFile(files.get(digest) ?? digest) },
      hashes: { hash: () => Promise.resolve(placeholder) },
      sign: (_, messages) => Promise.resolve(messages.map(() => placeholder)),
      schedule: (step) => step(),
      isCancelled: () => false,
    });
    return undefined;
  } catch (error) {
    if (isUnsignable(error) && error instanceof Error) return error.message;
    throw error;
  }
}
