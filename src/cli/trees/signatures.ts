import { readFile } from "node:fs/promises";
import {
  ContentClient,
  certifiedPolicy,
  type EpochTrust,
  type LocalLeaf,
} from "../../app/client/trees/index.ts";
import {
  type Difference,
  isCovered,
  isSignature,
  type KeyRule,
  madeBeside,
  signingRules,
  unsignedNarinfo,
} from "../../core/mirror/index.ts";
import { type CommonOptions, serversOf } from "../lib/context.ts";
import { note } from "../lib/output.ts";

/** Whether a file describes a store path of Nix, with its signatures. */
const isNarinfo = (path: string): boolean => path.endsWith(".narinfo");

interface Around {
  readonly tree: string;
  readonly local: ReadonlyMap<string, LocalLeaf>;
  readonly trust: EpochTrust;
  readonly options: CommonOptions;
}

/**
 * Leaves out differences that are signatures by the writers: a publisher must neither delete nor replace them, also if he
 * has made some himself.
 */
export async function withoutSignatures(
  differences: readonly Difference[],
  of: Around,
): Promise<readonly Difference[]> {
  if (!differences.some(({ path }) => isSignature(path) || isNarinfo(path))) return differences;
  const policy = await certifiedPolicy(of.trust, serversOf(of.options, of.trust));
  const rules = signingRules(policy ?? { publishers: [] }).filter(
    ({ rule }) => rule.tree === of.tree,
  );
  if (rules.length === 0) return differences;
  const made = madeBy(rules, of.local.keys());
  const own = differences.filter(({ path, after }) => after !== undefined && made.has(path));
  const more = own.length > 1 ? ` and ${own.length - 1} more` : "";
  if (own.length > 0) note(`left out, since the writers sign: ${own[0]?.path}${more}`);
  const same = await onlySigned(differences, rules, of);
  return differences.filter(({ path }) => !made.has(path) && !same.has(path));
}

/** Paths of the signatures that belong to local files. */
function madeBy(rules: readonly KeyRule[], paths: Iterable<string>): ReadonlySet<string> {
  return new Set(
    [...paths].flatMap((path) =>
      rules.flatMap(({ rule }) => (isCovered(rule, path) ? madeBeside(rule.form, path) : [])),
    ),
  );
}

/** Files in which the tree has nothing more than a signature by the writers. */
async function onlySigned(
  differences: readonly Difference[],
  rules: readonly KeyRule[],
  { local, trust, options }: Around,
): Promise<ReadonlySet<string>> {
  const changed = differences.flatMap(({ path, before, after }) =>
    after !== undefined && before?.kind === "file" && nameOf(path, rules) !== undefined
      ? [{ path, digest: before.digest }]
      : [],
  );
  const same = new Set<string>();
  const client = new ContentClient({ servers: serversOf(options, trust) });
  const digests = new Set(changed.map(({ digest }) => digest));
  for await (const { digest, bytes } of client.smallBlobs(digests)) {
    const there = new TextDecoder().decode(bytes);
    for (const { path } of changed.filter((one) => one.digest === digest)) {
      const [name = "", file = ""] = [nameOf(path, rules), local.get(path)?.file];
      const here = await readFile(file, "utf8");
      if (unsignedNarinfo(here, name) === unsignedNarinfo(there, name)) same.add(path);
    }
  }
  return same;
}

/** Name of the key that signs a description of a store path. */
function nameOf(path: string, rules: readonly KeyRule[]): string | undefined {
  return rules.find(({ rule }) => rule.form === "nix" && isCovered(rule, path))?.name;
}
