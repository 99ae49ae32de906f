import { createHash, randomUUID } from "node:crypto";
import { mkdirSync, readdirSync, realpathSync, renameSync, rmSync, statSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { ScratchFile } from "../local/index.ts";
import { ScanIndex } from "./scan-index.ts";

/** Number of interrupted scans that are kept, the longest first. */
const unfinishedMax = 3;

/**
 * The index files of one directory. A scan writes `STEM.RANDOM.part`, and renames it to `STEM.index` when it is done.
 * The next scan reads all of them, so it resumes one that was interrupted. Scans may run at the same time.
 */
export class ScanFiles {
  /** The index that this scan writes. */
  readonly current: ScanIndex;
  /** The last finished scan. */
  readonly previous: ScanIndex | undefined;
  readonly unfinished: readonly ScanIndex[];
  /** `undefined` if nothing can be saved. */
  readonly #stem: string | undefined;

  /**
   * Opens the files of the directory `root`, a real path. If `caches` is absent, not writable, or inside `root`, the scan gets a
   * temporary file.
   */
  constructor(caches: string | undefined, root: string) {
    if (caches === undefined) {
      this.unfinished = [];
      this.current = ScanIndex.create(ScratchFile.temporary());
      return;
    }
    const stem = scanCacheStem(caches, root);
    this.previous = tryOpen(`${stem}.index`);
    this.unfinished = keepLongestUnfinished(stem).flatMap((path) => tryOpen(path) ?? []);
    const file = attempt(() => {
      mkdirSync(caches, { recursive: true, mode: 0o700 });
      if (join(realpathSync(caches), "/").startsWith(join(root, "/"))) return undefined;
      return new ScratchFile(`${stem}.${randomUUID()}.part`, "wx+");
    });
    this.#stem = file && stem;
    this.current = ScanIndex.create(file ?? ScratchFile.temporary());
  }

  /** Replaces the older files with the current index, or discards it if the previous one is as good. */
  finish({ hasReadFiles }: { readonly hasReadFiles: boolean }): void {
    const { current, previous, unfinished } = this;
    const stem = this.#stem;
    if (stem === undefined) return;
    const isSame =
      !hasReadFiles && unfinished.length === 0 && previous?.top?.root === current.top?.root;
    // A concurrent scan may have finished, and removed this one's file.
    attempt(() =>
      isSame ? rmSync(current.file.path) : renameSync(current.file.path, `${stem}.index`),
    );
    const obsolete = [
      // The caches of releases before 0.3.0.
      `${stem}.json`,
      `${stem}.root.json`,
      ...unfinished.map(({ file }) => file.path),
    ];
    for (const path of obsolete) attempt(() => rmSync(path, { force: true }));
  }

  close(): void {
    for (const index of [this.current, this.previous, ...this.unfinished]) index?.file.close();
  }
}

/** Returns the path of a directory's cache files, without their endings. */
function scanCacheStem(caches: string, directory: string): string {
  const name = createHash("sha256").update(realpathSync(directory)).digest("hex").slice(0, 32);
  return join(caches, `scan-${name}`);
}

/** A failure only slows down a scan. */
function attempt<T>(work: () => T): T | undefined {
  try {
    return work();
  } catch {
    return undefined;
  }
}

function tryOpen(path: string): ScanIndex | undefined {
  const file = attempt(() => new ScratchFile(path, "r"));
  const index = file && attempt(() => ScanIndex.open(file));
  if (index === undefined) file?.close();
  return index;
}

function keepLongestUnfinished(stem: string): readonly string[] {
  const paths = (attempt(() => readdirSync(dirname(stem))) ?? [])
    .filter((name) => name.startsWith(basename(stem)) && name.endsWith(".part"))
    .map((name) => join(dirname(stem), name))
    .map((path) => ({ path, bytes: attempt(() => statSync(path).size) ?? 0 }))
    .sort((a, b) => b.bytes - a.bytes)
    .map(({ path }) => path);
  for (const path of paths.slice(unfinishedMax)) attempt(() => rmSync(path));
  return paths.slice(0, unfinishedMax);
}
