import { createHash } from "node:crypto";
import { mkdir, readFile, realpath, rm, stat, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { type Digest, isDigest } from "../../../../core/base/index.ts";

/** The state in which the last download left a directory. */
export interface CopyState {
  /** The directory of a tree that it was equal to. */
  readonly root: Digest;
  /** Whether it had other files too. */
  readonly hasExtraneous: boolean;
}

/** Remembers which version of a tree a local copy holds, so that the next download can fetch only the changes. */
export class CopyRecord {
  readonly #file: string;
  /** Tells the directory from a later one at the same path. */
  readonly #identity: string;

  private constructor(file: string, identity: string) {
    this.#file = file;
    this.#identity = identity;
  }

  /** Opens the record of an existing directory below `caches`. */
  static async open(caches: string, directory: string): Promise<CopyRecord> {
    const name = createHash("sha256")
      .update(await realpath(directory))
      .digest("hex");
    const { ino, birthtimeMs } = await stat(directory);
    return new CopyRecord(join(caches, `copy-${name.slice(0, 32)}.json`), `${ino} ${birthtimeMs}`);
  }

  /** Returns `undefined` if the record is missing, damaged, or of another directory. */
  async read(): Promise<CopyState | undefined> {
    try {
      const { identity, root, hasExtraneous } = JSON.parse(await readFile(this.#file, "utf8"));
      return identity === this.#identity && isDigest(root)
        ? { root, hasExtraneous: hasExtraneous !== false }
        : undefined;
    } catch {
      return undefined;
    }
  }

  /** Call it before the directory is changed: an interrupted download leaves no single version. */
  async clear(): Promise<void> {
    if ((await this.read()) !== undefined) await rm(this.#file, { force: true });
  }

  async write(state: CopyState): Promise<void> {
    await mkdir(dirname(this.#file), { recursive: true, mode: 0o700 });
    await writeFile(this.#file, JSON.stringify({ ...state, identity: this.#identity }), {
      mode: 0o600,
    });
  }
}
