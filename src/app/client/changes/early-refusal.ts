import type { PublicKey } from "../../../core/base/index.ts";
import { CodedError, limits } from "../../../core/base/index.ts";
import {
  type Change,
  expiryText,
  forbiddenPath,
  mayWrite,
  type Policy,
  sealedTreeName,
  type UpdateSource,
} from "../../../core/mirror/index.ts";
import { certifiedPolicy, fetchStagingTerms } from "../publish/index.ts";
import type { Remote } from "./compared.ts";

/** The options that decide whether an update can be sent in parts. */
export interface RefusalFlags {
  readonly dryRun?: boolean;
  /** When the embargo ends, POSIX milliseconds. */
  readonly embargo?: number;
  readonly source?: UpdateSource;
}

/**
 * Throws TOO_LARGE if a new tree would have more files than one change list holds, and cannot be sent in parts. It
 * needs only their number, so it comes before any hashing. What an existing tree lacks is known only after that.
 */
export async function refuseTooManyFiles(
  fileCount: number,
  { client, trust, tree, head, loadKey, writers }: Remote,
  options: RefusalFlags,
): Promise<void> {
  if (fileCount <= limits.changesMax || options.dryRun === true) return;

  if ((await client.rootOf(await head, tree)) !== undefined) return;
  const { signer } = await loadKey();
  const intent = { trust, writers: writers(), tree, source: options.source };
  const terms =
    options.embargo === undefined
      ? await fetchStagingTerms({ ...intent, publisher: signer.publicKey })
      : ({ kind: "impossible", reason: "it has an embargo" } as const);
  if (terms.kind === "possible") return;
  throw new CodedError(
    "TOO_LARGE",
    `${fileCount} files are more than the ${limits.changesMax} of one change list, and the update cannot be sent in parts, because ${terms.reason}. Nothing was read or sent; publish fewer paths at once with --files-from`,
  );
}

/**
 * For a dry run: throws NOT_PERMITTED if the key's grant does not cover all changes. A preview needs no key, so a missing one
 * gets only a note.
 */
export async function refuseUngranted(
  changes: AsyncIterable<Change>,
  { warn, trust, tree, loadKey, writers }: Remote,
  options: RefusalFlags,
): Promise<void> {
  const skip = ({ message }: { readonly message: string }): undefined =>
    void warn(`note: grants were not checked: ${message}`);
  const key = await loadKey().catch(skip);
  if (key === undefined) return;
  const policy = await certifiedPolicy(trust, writers()).then(
    (found) => found ?? skip({ message: "no server has a certified state" }),
    skip,
  );
  if (policy === undefined) return;
  const request = {
    publisher: key.publicKey,
    tree: options.embargo === undefined ? tree : sealedTreeName(tree, "00000000"),
    ...(options.source && { source: options.source }),
  };
  const tsMs = Date.now();
  if (!mayWrite(policy, request, tsMs)) throw noGrantError(tree, policy, key.publicKey);
  for await (const { path } of changes)
    if (forbiddenPath(policy, request, { tsMs, paths: [path] }) !== undefined)
      throw noGrantError(JSON.stringify(`${tree}/${path}`), policy, key.publicKey);
}

function noGrantError(target: string, policy: Policy, key: PublicKey): CodedError {
  return new CodedError(
    "NOT_PERMITTED",
    expiryText(policy, key, Date.now()) ??
      `this key has no grant for ${target}; ask an administrator for one: smalti publisher grant ${key} TREE`,
  );
}

/** A shorter scan is not worth the requests that check the key, milliseconds. */
const longScanMs = 2000;

/**
 * Warns during a long scan if the key cannot publish the tree. That is no error yet: an unchanged directory needs no
 * key. Returns a function that cancels the check.
 */
export function warnOfUnusableKey(remote: Remote, options: RefusalFlags): () => void {
  if (options.dryRun === true) return () => undefined;
  const warn = (error: Error): void =>
    remote.warn(`warning: changes cannot be published: ${error.message}`);
  const timer = setTimeout(() => void refuseUngrantedKey(remote, options).catch(warn), longScanMs);
  return () => clearTimeout(timer);
}

/** Throws NOT_PERMITTED if the key may write nothing of the tree. */
export async function refuseUngrantedKey(
  { trust, tree, loadKey, writers }: Pick<Remote, "trust" | "tree" | "loadKey" | "writers">,
  options: RefusalFlags,
): Promise<void> {
  const { publicKey: publisher } = await loadKey();
  // The upload reports unreachable writers.
  const policy = await certifiedPolicy(trust, writers()).catch(() => undefined);
  const request = { publisher, tree, ...(options.source && { source: options.source }) };
  if (policy !== undefined && !mayWrite(policy, request, Date.now()))
    throw noGrantError(tree, policy, publisher);
}
