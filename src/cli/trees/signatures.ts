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
  signatureFilePaths,
  signingRules,
  unsignedNarinfo,
} from "../../core/mirror/index.ts";
import { type CommonOptions, selectServers } from "../lib/context.ts";
import { printStderr } from "../lib/output.ts";

/** Whether a file describes a store path of Nix, with its signatures. */
const isNarinfo = (path: string): boolean => path.endsWith(".narinfo");

interface SignatureContext {
  readonly tree: string;
  readonly local: ReadonlyMap<string, LocalLeaf>;
  /** Returns the local paths whose signatures matter. Default: all of `local`. */
  readonly signedPaths?: () => Iterable<string>;
  readonly trust: EpochTrust;
  readonly options: CommonOptions;
}

/**
 * Removes the differences that are the writers' threshold signatures. A publisher must neither delete nor replace
 * those, even with signatures of its own.
 */
export async function withoutSignatures(
  differences: readonly Difference[],
  context: SignatureContext,
): Promise<readonly Difference[]> {
  if (!differences.some(({ path }) => isSignature(path) || isNarinfo(path))) return differences;
  const policy = await certifiedPolicy(
    context.trust,
    selectServers(context.options, context.trust),
  );
  const rules = signingRules(policy ?? { publishers: [] }).filter(
    ({ rule }) => rule.tree === context.tree,
  );
  if (rules.length === 0) return differences;
  const generated = signaturePaths(rules, context.signedPaths?.() ?? context.local.keys());
  const own = differences.filter(({ path, after }) => after !== undefined && generated.has(path));
  const more = own.length > 1 ? ` and ${own.length - 1} more` : "";
  if (own.length > 0)
    printStderr(`skipped, since the writers generate these signatures: ${own[0]?.path}${more}`);
  const same = await differingOnlyBySignature(differences, rules, context);
  return differences.filter(({ path }) => !generated.has(path) && !same.has(path));
}

/** Paths of the signatures that belong to local files. */
function signaturePaths(rules: readonly KeyRule[], paths: Iterable<string>): ReadonlySet<string> {
  return new Set(
    [...paths].flatMap((path) =>
      rules.flatMap(({ rule }) =>
        isCovered(rule, path) ? signatureFilePaths(rule.form, path) : [],
      ),
    ),
  );
}

/** Finds the narinfo files that differ from the local ones only by the writers' signature. */
async function differingOnlyBySignature(
  differences: readonly Difference[],
  rules: readonly KeyRule[],
  { local, trust, options }: SignatureContext,
): Promise<ReadonlySet<string>> {
  const changed = differences.flatMap(({ path, before, after }) =>
    after !== undefined && before?.kind === "file" && narinfoKeyName(path, rules) !== undefined
      ? [{ path, digest: before.digest }]
      : [],
  );
  const same = new Set<string>();
  const client = new ContentClient({ servers: selectServers(options, trust) });
  const digests = new Set(changed.map(({ digest }) => digest));
  for await (const { digest, bytes } of client.smallBlobs(digests)) {
    const remoteText = new TextDecoder().decode(bytes);
    for (const { path } of changed.filter((entry) => entry.digest === digest)) {
      const [name = "", file = ""] = [narinfoKeyName(path, rules), local.get(path)?.file];
      const localText = await readFile(file, "utf8");
      if (unsignedNarinfo(localText, name) === unsignedNarinfo(remoteText, name)) same.add(path);
    }
  }
  return same;
}

/** Name of the key that signs a narinfo file. */
function narinfoKeyName(path: string, rules: readonly KeyRule[]): string | undefined {
  return rules.find(({ rule }) => rule.form === "nix" && isCovered(rule, path))?.name;
}
