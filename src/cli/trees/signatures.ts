import { readFile } from "node:fs/promises";
import {
  batchesOf,
  ContentClient,
  certifiedPolicy,
  type EpochTrust,
  type OrderedDifference,
  type Spool,
} from "../../app/client/trees/index.ts";
import type { Digest } from "../../core/base/index.ts";
import {
  type Difference,
  isCovered,
  isSignature,
  type KeyRule,
  signatureFilePaths,
  signedFile,
  signingRules,
  unsignedNarinfo,
} from "../../core/mirror/index.ts";
import { type CommonOptions, selectServers } from "../lib/context.ts";
import { printStderr } from "../lib/output.ts";
import type { Compared } from "./compared.ts";

/** Differences that are checked together. */
const batchDifferences = 32_768;

/** Whether a file describes a store path of Nix, with its signatures. */
const isNarinfo = (path: string): boolean => path.endsWith(".narinfo");

interface SignatureContext extends Pick<Compared, "hasFiles"> {
  readonly tree: string;
  /** The real path of the directory. */
  readonly root: string;
  readonly trust: EpochTrust;
  readonly options: CommonOptions;
  /** An empty list for the result. */
  readonly into: Spool<OrderedDifference>;
}

/**
 * Removes the differences that are the writers' threshold signatures. A publisher must neither delete nor replace
 * those, even with signatures of its own. Returns `differences` itself if the writers sign none of them.
 */
export async function withoutSignatures(
  differences: Spool<OrderedDifference>,
  context: SignatureContext,
): Promise<Spool<OrderedDifference>> {
  const rules = mayHaveSignatures(differences) ? await fetchRules(context) : [];
  if (rules.length === 0) return differences;
  let [first, skipped]: [string | undefined, number] = [undefined, 0];
  for (const batch of batchesOf(differences, batchDifferences)) {
    const generated = await generatedSignatures(batch, rules, context);
    const same = await differingOnlyBySignature(batch, rules, context);
    const own = batch.filter(({ path, after }) => after !== undefined && generated.has(path));
    first ??= own[0]?.path;
    skipped += own.length;
    for (const one of batch.filter(({ path }) => !generated.has(path) && !same.has(path)))
      context.into.push(one);
  }
  const more = skipped > 1 ? ` and ${skipped - 1} more` : "";
  if (skipped > 0)
    printStderr(`skipped, since the writers generate these signatures: ${first}${more}`);
  return context.into;
}

function mayHaveSignatures(differences: Iterable<Difference>): boolean {
  for (const { path } of differences) if (isSignature(path) || isNarinfo(path)) return true;
  return false;
}

async function fetchRules({ trust, options, tree }: SignatureContext): Promise<readonly KeyRule[]> {
  const policy = await certifiedPolicy(trust, selectServers(options, trust));
  return signingRules(policy ?? { publishers: [] }).filter(({ rule }) => rule.tree === tree);
}

/** Finds the signatures that the writers generate for a file that stays, or is added. */
async function generatedSignatures(
  differences: readonly Difference[],
  rules: readonly KeyRule[],
  { hasFiles }: SignatureContext,
): Promise<ReadonlySet<string>> {
  const isGenerated = (path: string): boolean =>
    rules.some(
      ({ rule }) =>
        isCovered(rule, signedFile(path)) &&
        signatureFilePaths(rule.form, signedFile(path)).includes(path),
    );
  const paths = differences
    .map(({ path }) => path)
    .filter((path) => isSignature(path) && isGenerated(path));
  if (paths.length === 0) return new Set();
  const has = await hasFiles(paths.map(signedFile));
  return new Set(paths.filter((path) => has(signedFile(path))));
}

/** Finds the narinfo files that differ from the local ones only by the writers' signature. */
async function differingOnlyBySignature(
  differences: readonly Difference[],
  rules: readonly KeyRule[],
  { root, trust, options }: SignatureContext,
): Promise<ReadonlySet<string>> {
  const changed = replacedNarinfos(differences, rules);
  const same = new Set<string>();
  const client = new ContentClient({ servers: selectServers(options, trust) });
  for await (const { digest, bytes } of client.smallBlobs(new Set(changed.keys()))) {
    const remoteText = new TextDecoder().decode(bytes);
    for (const path of changed.get(digest) ?? []) {
      const name = narinfoKeyName(path, rules) ?? "";
      const localText = await readFile(`${root}/${path}`, "utf8");
      if (unsignedNarinfo(localText, name) === unsignedNarinfo(remoteText, name)) same.add(path);
    }
  }
  return same;
}

/** Returns the paths of the signed narinfo files that would be replaced, by their digest in the tree. */
function replacedNarinfos(
  differences: readonly Difference[],
  rules: readonly KeyRule[],
): ReadonlyMap<Digest, readonly string[]> {
  const paths = new Map<Digest, string[]>();
  for (const { path, before, after } of differences)
    if (after !== undefined && before?.kind === "file" && narinfoKeyName(path, rules) !== undefined)
      paths.set(before.digest, [...(paths.get(before.digest) ?? []), path]);
  return paths;
}

/** Name of the key that signs a narinfo file. */
function narinfoKeyName(path: string, rules: readonly KeyRule[]): string | undefined {
  return rules.find(({ rule }) => rule.form === "nix" && isCovered(rule, path))?.name;
}
