import { CodedError, type Digest, defined, protocolVersions } from "../../../core/base/index.ts";
import {
  type Difference,
  isSignature,
  type KeyRule,
  type Leaf,
  rulesForPath,
  signatureFilePaths,
  signedFile,
} from "../../../core/mirror/index.ts";
import {
  extendsSignatures,
  readSignatureFile,
  whyUnsignable,
} from "../../shared/signatures/index.ts";
import { fetchVersions, type PlannedTree, readContent, type Versions } from "./planned-tree.ts";

/** A larger file is not the signature of a `Release` file that the writers can sign, bytes. */
const signatureBytesMax = 9 * 1024 * 1024;

/** A `Release` file whose rule keeps the publisher's signatures. */
interface Suite {
  readonly release: string;
  readonly tree: PlannedTree;
  readonly at: (path: string) => Versions;
}

/**
 * Finds the publisher's signatures that a rule keeps, path → whether it must be published. Throws UNSIGNABLE if users of
 * the publisher's key would refuse the result.
 */
export async function keptSignatures(
  batch: readonly Difference[],
  rules: readonly KeyRule[],
  tree: PlannedTree,
): Promise<ReadonlyMap<string, boolean>> {
  const files = new Set(batch.map(({ path }) => (isSignature(path) ? signedFile(path) : path)));
  const releases = [...files].filter(
    (path) =>
      path.endsWith("Release") &&
      rulesForPath(rules, path).some(({ rule }) => rule.keepsSignatures),
  );
  const at = await fetchVersions(
    tree,
    releases.flatMap((path) => [path, ...signatureFilePaths("openpgp", path)]),
  );
  const kept = new Map<string, boolean>();
  for (const release of releases.filter((path) => at(path).after?.kind === "file")) {
    const suite = { release, tree, at };
    const paths = signatureFilePaths("openpgp", release);
    for (const path of paths) kept.set(path, await isNew(path, suite));
    await checkSuite(
      suite,
      paths.filter((path) => kept.get(path)),
      rules,
    );
  }
  return kept;
}

async function readSignature(
  { client }: PlannedTree,
  leaf: Leaf | undefined,
  localFile?: string,
): Promise<Uint8Array> {
  return leaf?.kind === "file" && leaf.size <= signatureBytesMax
    ? readContent(client, leaf, localFile)
    : new Uint8Array(0);
}

const isChanged = ({ before, after }: Versions): boolean => before !== after;

/** Whether the publisher has a signature file that the writers have not yet combined with theirs for this `Release`. */
async function isNew(path: string, { release, tree, at }: Suite): Promise<boolean> {
  const { before, after } = at(path);
  if (after === undefined || before === after) return false;
  if (isChanged(at(release))) return true;
  return !extendsSignatures(
    await readSignature(tree, before),
    await readSignature(tree, after, tree.localFile(path)),
  );
}

async function checkSuite(
  { release, tree, at }: Suite,
  supplied: readonly string[],
  rules: readonly KeyRule[],
): Promise<void> {
  const [inline = ""] = signatureFilePaths("openpgp", release);
  if (isChanged(at(release)) && !supplied.includes(inline)) {
    const published = readSignatureFile(await readSignature(tree, at(inline).before));
    if ((published?.signatures.length ?? 0) > 1)
      throw new CodedError(
        "UNSIGNABLE",
        `${release} changes, but there is no new ${inline}, so users who have only your own key would refuse it; create it with gpg --clearsign, or have an administrator set the rule again without --keep-signatures`,
      );
  }
  if (supplied.length === 0) return;
  const staying = isChanged(at(release)) || supplied.includes(inline) ? [] : [inline];
  const sources = [
    ...[release, ...supplied].map((path) => ({
      path,
      leaf: at(path).after,
      file: isChanged(at(path)) ? tree.localFile(path) : undefined,
    })),
    ...staying.map((path) => ({ path, leaf: at(path).before, file: undefined })),
  ];
  const read = (digest: Digest): Promise<Uint8Array> => {
    const source = sources.find(({ leaf }) => leaf?.kind === "file" && leaf.digest === digest);
    const { leaf, file } = defined(source, "only changed files are signed");
    return readSignature(tree, leaf, file);
  };
  const changes = sources.map(({ path, leaf }) => ({ path, leaf, expect: "anything" }) as const);
  const why = await whyUnsignable(changes, rules, { protocol: protocolVersions.newest, read });
  if (why !== undefined) throw new CodedError("UNSIGNABLE", why);
}
