// Corrects the ledger from the disk. This adopts an existing copy, and finds what a crash or a person has changed.

import { Readable } from "node:stream";
import { setImmediate } from "node:timers/promises";
import { pairDirectories } from "../copy/index.ts";
import { batchesOf, refuseMassDeletion, ScratchFile, Spool } from "../local/index.ts";
import { batchPaths, type PathRecord, type Stored } from "./ledger.ts";
import { type ExportedTree, isIntact, readContentKey, schedule, storedOf } from "./stored-files.ts";

interface ScanOptions {
  /** A directory for long lists. */
  readonly scratch: string;
  /** Whether to read even the files that look unchanged. */
  readonly checksum: boolean;
  /** The largest share of the files, from 0 to 1, that may be unknown to the tree. */
  readonly maxDelete: number;
  /** How many of the unknown files an earlier export has left. */
  readonly expected: number;
  /** Files that stay although the tree lacks them. */
  readonly isGenerated: (path: string) => boolean;
  /** Called if files were found that the tree lacks. */
  readonly onExtraneous: (directory: string, count: number) => void;
}

/** Reads the files that are new or look changed, and schedules their paths. Throws TOO_MANY_DELETIONS. */
export async function scanFiles(tree: ExportedTree, options: ScanOptions): Promise<void> {
  const { ledger } = tree;
  const unread = new Spool<string>(() => ScratchFile.temporary(options.scratch));
  try {
    await listUnrecorded(tree, options, unread);
    for (const batch of ledger.all()) {
      const suspects = batch.filter(
        (record) => record.stored && (options.checksum || !isIntact(tree, record)),
      );
      await readFiles(
        tree,
        suspects.map(({ path }) => path),
      );
    }
    for (const paths of batchesOf(unread, batchPaths)) await readFiles(tree, paths);
  } finally {
    unread.close();
  }
}

async function listUnrecorded(
  { ledger, directory }: ExportedTree,
  { isGenerated, maxDelete, expected, onExtraneous }: ScanOptions,
  into: Spool<string>,
): Promise<void> {
  const isOwn = (path: string): boolean => ledger.get(path) === undefined && isGenerated(path);
  let total = 0;
  let extraneous = 0;
  for await (const { prefix, files } of pairDirectories(Readable.from([]), directory.root, {
    excludes: isOwn,
  })) {
    total += files.size;
    for (const name of files) {
      const record = ledger.get(prefix + name);
      if (record === undefined) extraneous++;
      if (record?.stored === undefined) into.push(prefix + name);
    }
  }
  refuseMassDeletion(extraneous - expected, { total, where: directory.root, share: maxDelete });
  if (extraneous > 0) onExtraneous(directory.root, extraneous);
}

async function readFiles(tree: ExportedTree, paths: readonly string[]): Promise<void> {
  const found: Pick<PathRecord, "path" | "stored">[] = [];
  await setImmediate();
  for (const path of paths) found.push({ path, stored: await readStored(tree, path) });
  if (found.some(({ path, stored }) => !stored && tree.ledger.get(path)?.wanted))
    tree.ledger.update({ isComplete: false, isDepleted: true });
  tree.ledger.transact(found, ({ path, stored }) => {
    const before = tree.ledger.get(path);
    const isUnchanged =
      before && before.stored?.content === stored?.content && isIntact(tree, before);
    if (!isUnchanged) schedule(tree, { ...before, path, stored });
  });
}

async function readStored(
  { directory, ledger }: ExportedTree,
  path: string,
): Promise<Stored | undefined> {
  const stat = directory.stat(path);
  if (stat === undefined || stat.isDirectory()) return undefined;
  const leaf = ledger.get(path)?.wanted?.leaf;
  const executable = directory.isExecutable(stat, leaf?.kind === "file" && leaf.executable);
  return storedOf(stat, await readContentKey(directory.pathOf(path), stat, executable));
}
