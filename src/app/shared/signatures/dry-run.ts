import type { Digest } from "../../../core/base/index.ts";
import { type Change, type KeyRule, rulesForPath } from "../../../core/mirror/index.ts";
import { signFiles } from "./signed-files.ts";
import { isUnsignable } from "./signing.ts";

/**
 * Runs the writers' signing procedure on a publisher's files, with placeholder signatures. Returns why the writers will
 * not be able to sign them; `undefined` if they will. `rules` are the tree's signing rules; `read` returns
 * the content of a changed file.
 */
export async function whyUnsignable(
  changes: readonly Change[],
  rules: readonly KeyRule[],
  {
    protocol,
    read,
  }: { readonly protocol: number; readonly read: (digest: Digest) => Promise<Uint8Array> },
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
      rules,
      protocol,
      rulesOn: (path) => rulesForPath(rules, path),
      signatureTimeS: () => timeS,
      leafAt: () => undefined,
      blobs: { read },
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
