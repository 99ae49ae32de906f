// Turns a comparison into the differences to publish, with their local files and delta bases.

import { setImmediate } from "node:timers/promises";
import type { Digest } from "../../../core/base/index.ts";
import type { Change } from "../../../core/mirror/index.ts";
import { findRenamedBases } from "../../shared/delta/index.ts";
import { batchesOf, type LocalLeaf, Spool } from "../local/index.ts";
import { changeOf, type OrderedDifference } from "../publish/index.ts";
import { countLeaves } from "../verify/index.ts";
import type { Compare, Compared, LocalFlags, Remote } from "./compared.ts";
import type { ImportHooks } from "./import-hooks.ts";
import { treeQueries } from "./listed-changes.ts";
import { Omissions } from "./omissions.ts";
import { noteOutsideLinks } from "./outside-links.ts";
import { withoutSignatures } from "./signatures.ts";
import { refuseTakenDownRequired, withoutTakenDown } from "./taken-down-changes.ts";

/** Differences that are read between two iterations of the event loop. */
const sliceDifferences = 4096;

/** A path at which the tree (`before`) and the directory (`after`) differ. */
export interface LocalDifference extends OrderedDifference {
  /** `undefined` for a removal, and for content that the network has. */
  readonly local: LocalLeaf | undefined;
  /** Content of the tree against which a delta is worth trying: that of the same path, or of a similar name. */
  readonly base: Digest | undefined;
}

/** A tree, compared with what it should hold. The writers' signatures are no differences. */
export interface LocalChanges {
  /** See {@link Compared.path}. */
  readonly path: string | undefined;
  /** The number of differences that were dropped, since they are signatures of the writers. */
  readonly signatures: number;
  /** `removed` are the paths that only the tree has. With a list, `localFiles` counts only the listed files. */
  readonly counts: Readonly<Record<"added" | "changed" | "removed" | "localFiles", number>>;
  /** Whether a scan of the whole directory found no file to publish. */
  readonly isDirectoryEmpty: boolean;
  readonly omissions: Omissions;
  readonly repository?: Compared["repository"];
  /** Changes without an effect, which make the update conflict with one that changes their paths first. */
  readonly guards: readonly Change[];
  /**
   * Yields the differences depth first, from a temporary file if there are many; each call starts again. A removal
   * comes before the addition that needs it. A directory of more than 256 names is in the order of its trie, not of
   * its names.
   */
  differences(): AsyncIterable<LocalDifference>;
  /** Returns the number of files in the tree, or a lower bound of at least `enough`. */
  countFiles(enough: number): Promise<number>;
  /** Releases the temporary file. */
  close(): void;
}

/** Runs a comparison. The caller closes the result. */
export async function collectChanges(
  compare: Compare,
  remote: Remote,
  options: LocalFlags,
): Promise<LocalChanges> {
  const { omissions = new Omissions(remote.warn) } = options;
  const all = new Spool<OrderedDifference>();
  const kept = new Spool<OrderedDifference>();
  const allowed = new Spool<OrderedDifference>();
  const close = (): void => {
    for (const spool of [all, kept, allowed]) spool.close();
    compared?.repository?.release();
  };
  let compared: Compared | undefined;
  try {
    compared = await compare(remote, { ...options, omissions, into: all });
    const {
      path,
      isWalk,
      localFile = () => undefined,
      localFiles = 0,
      treeRoot,
      localRoot,
    } = compared;
    const { hasFiles, lookUp } = compared.queries ?? treeQueries(remote, all);
    const unsigned = await withoutSignatures(all, {
      ...remote,
      localFile,
      hasFiles,
      into: kept,
    });
    await options.importer?.onCompared({ treeRoot, localRoot, differences: unsigned });
    await refuseTakenDownRequired(options.importer?.required, unsigned, remote);
    const isImport = options.isThirdParty !== undefined;
    const spool = isImport ? await withoutTakenDown(unsigned, remote, allowed) : unsigned;
    const isLocal = compared.localFile !== undefined;
    noteOutsideLinks(spool, isLocal && !isImport ? "; --copy-links publishes it" : "", remote.warn);
    const bases = await findRenamedBases(isLocal ? spool : [], {
      isDeleting: options.delete === true,
      lookUp,
    });
    const counts = { ...countKinds(spool), localFiles };
    return {
      path,
      signatures: all.length - unsigned.length,
      counts,
      isDirectoryEmpty: compared.isDirectoryEmpty ?? (isWalk === true && localFiles === 0),
      omissions,
      repository: compared.repository,
      guards: compared.repository?.guards ?? guardsOf(options.importer?.required, unsigned),
      differences: () => withLocalFiles(spool, localFile, bases),
      countFiles: async (enough) => {
        if (isWalk === true) return localFiles - counts.added + counts.removed;
        return treeRoot === undefined ? 0 : countLeaves(remote.client, treeRoot, enough);
      },
      close,
    };
  } catch (error) {
    close();
    throw error;
  } finally {
    compared?.close?.();
  }
}

function guardsOf(
  required: ImportHooks["required"],
  differences: Iterable<OrderedDifference>,
): readonly Change[] {
  const unchanged = new Map(required);
  for (const { path } of unchanged.size > 0 ? differences : []) unchanged.delete(path);
  return [...unchanged].flatMap(([path, { leaf, isGuarded }]) =>
    leaf !== undefined && isGuarded ? changeOf({ path, before: leaf, after: leaf }) : [],
  );
}

function countKinds(
  differences: Iterable<OrderedDifference>,
): Record<"added" | "changed" | "removed", number> {
  const counts = { added: 0, changed: 0, removed: 0 };
  for (const { before, after } of differences) {
    if (after === undefined) counts.removed++;
    else if (before === undefined) counts.added++;
    else counts.changed++;
  }
  return counts;
}

async function* withLocalFiles(
  differences: Iterable<OrderedDifference>,
  localFile: (path: string) => string | undefined,
  renamed: ReadonlyMap<Digest, Digest>,
): AsyncGenerator<LocalDifference> {
  for (const batch of batchesOf(differences, sliceDifferences)) {
    for (const difference of batch) {
      const { path, before, after, isReplaced } = difference;
      const file = after && localFile(path);
      const local = after && file !== undefined ? { leaf: after, file } : undefined;
      yield { path, before, after, isReplaced, local, base: baseOf(difference, renamed) };
    }
    await setImmediate();
  }
}

function baseOf(
  { before, after }: OrderedDifference,
  renamed: ReadonlyMap<Digest, Digest>,
): Digest | undefined {
  if (after?.kind !== "file") return undefined;
  return before?.kind === "file" ? before.digest : renamed.get(after.digest);
}
