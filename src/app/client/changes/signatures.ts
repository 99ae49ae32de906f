import { readFile } from "node:fs/promises";
import type { Digest } from "../../../core/base/index.ts";
import {
  type Difference,
  isCovered,
  isSignature,
  isSignatureOf,
  type KeyRule,
  signedFile,
  signingRules,
  unsignedNarinfo,
} from "../../../core/mirror/index.ts";
import { batchesOf, type Spool } from "../local/index.ts";
import { certifiedPolicy, fetchProtocol, type OrderedDifference } from "../publish/index.ts";
import type { Remote, TreeQueries, Warn } from "./compared.ts";
import type { PlannedTree } from "./planned-tree.ts";

/** Differences that are checked together. */
const batchDifferences = 32_768;

/** Whether a file describes a store path of Nix, with its signatures. */
const isNarinfo = (path: string): boolean => path.endsWith(".narinfo");

interface SignatureContext extends Pick<TreeQueries, "hasFiles">, Remote {
  /** The local file of a path; `undefined` if only the network has its content. */
  readonly localFile: (path: string) => string | undefined;
  /** An empty list for the result. */
  readonly into: Spool<OrderedDifference>;
}

/**
 * Removes the differences that are the writers' threshold signatures. A publisher must neither delete nor replace
 * those, and its own signatures pass only if a rule keeps them. Warns of links that get no signature. Throws UNSIGNABLE.
 * Returns `differences` itself if the writers sign none of them.
 */
export async function withoutSignatures(
  differences: Spool<OrderedDifference>,
  context: SignatureContext,
): Promise<Spool<OrderedDifference>> {
  const rules = mayHaveSignatures(differences) ? await fetchRules(context) : [];
  if (rules.length === 0) return differences;
  // Imported lazily: they load the threshold-signing code, which other updates do not need.
  const { keptSignatures } = await import("./own-signatures.ts");
  const { generatedLinks, unsignedLinks } = await import("./linked-signatures.ts");
  const { client, trust, writers, localFile } = context;
  const tree = {
    client,
    differences,
    localFile,
    treeRoot: await client.rootOf(await context.head, context.tree),
    fetchProtocol: () => fetchProtocol(trust, writers()),
  };
  const skipped = new Tally();
  const unsigned = new Tally();
  for (const batch of batchesOf(differences, batchDifferences)) {
    const kept = await keptSignatures(batch, rules, tree);
    const generated = new Set([
      ...(await generatedSignatures(batch, rules, context)),
      ...(await generatedLinks(batch, rules, tree)),
    ]);
    const same = await differingOnlyBySignature(batch, rules, tree);
    const own = batch.filter(
      ({ path, after }) => after !== undefined && generated.has(path) && !kept.has(path),
    );
    skipped.add(own.map(({ path }) => path));
    unsigned.add(await unsignedLinks(batch, rules, tree));
    for (const difference of batch.filter(
      ({ path }) => kept.get(path) ?? !(generated.has(path) || same.has(path)),
    ))
      context.into.push(difference);
  }
  skipped.report(
    context.warn,
    "skipped, since the writers generate these signatures: ",
    (count) => ` and ${count} more`,
  );
  unsigned.report(
    context.warn,
    "smalti: warning: ",
    (count) => ` (other links without signatures: ${count})`,
  );
  return context.into;
}

/** The first of any number of findings, and their count. */
class Tally {
  #first: string | undefined;
  #count = 0;

  add(findings: readonly string[]): void {
    this.#first ??= findings[0];
    this.#count += findings.length;
  }

  report(warn: Warn, prefix: string, more: (count: number) => string): void {
    if (this.#count > 0)
      warn(`${prefix}${this.#first}${this.#count > 1 ? more(this.#count - 1) : ""}`);
  }
}

function mayHaveSignatures(differences: Iterable<Difference>): boolean {
  for (const { path, after } of differences)
    if (isSignature(path) || isNarinfo(path) || path.endsWith("Release") || after?.kind === "link")
      return true;
  return false;
}

async function fetchRules({ trust, writers, tree }: SignatureContext): Promise<readonly KeyRule[]> {
  const policy = await certifiedPolicy(trust, writers());
  return signingRules(policy ?? { publishers: [] }).filter(({ rule }) => rule.tree === tree);
}

/** Finds the signatures that the writers generate for a file that stays, or is added. */
async function generatedSignatures(
  differences: readonly Difference[],
  rules: readonly KeyRule[],
  { hasFiles }: SignatureContext,
): Promise<ReadonlySet<string>> {
  const paths = differences
    .map(({ path }) => path)
    .filter((path) => rules.some(({ rule }) => isSignatureOf(rule, path)));
  if (paths.length === 0) return new Set();
  const has = await hasFiles(paths.map(signedFile));
  return new Set(paths.filter((path) => has(signedFile(path))));
}

/** Finds the narinfo files that differ from the local ones only by the writers' signature. */
async function differingOnlyBySignature(
  differences: readonly Difference[],
  rules: readonly KeyRule[],
  { client, localFile }: PlannedTree,
): Promise<ReadonlySet<string>> {
  const changed = replacedNarinfos(differences, rules);
  const same = new Set<string>();
  for await (const { digest, bytes } of client.smallBlobs(new Set(changed.keys()))) {
    const remoteText = new TextDecoder().decode(bytes);
    for (const path of changed.get(digest) ?? []) {
      const name = narinfoKeyName(path, rules) ?? "";
      const file = localFile(path);
      if (file === undefined) continue;
      const localText = await readFile(file, "utf8");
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
