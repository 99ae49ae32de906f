import { hasCode } from "../../../core/base/index.ts";
import type { PackageFormat } from "../../shared/packages/index.ts";
import { formatOfAdoptedPath, formatOfPath, packageFormats } from "../../shared/packages/index.ts";
import { markerDirectory } from "../../shared/repository-layout/index.ts";
import { findHolders } from "./listings.ts";
import type { RepositoryFiles } from "./repository-files.ts";

/** A package, or a generated file, whose indices smalti has written. */
export interface ManagedPath {
  readonly format: PackageFormat;
  /** `undefined` for a package. */
  readonly entryPoint: string | undefined;
  readonly indices: readonly string[];
}

/** Tells what the paths of a repository are, in all of some states. */
export class ManagedPaths {
  readonly #states: readonly RepositoryFiles[];
  /** The indices that have been read in all states. Bound: those of one command. */
  readonly #own = new Set<string>();
  /** Bound: the paths of one command. */
  readonly #adopted = new Set<string>();

  constructor(...states: readonly RepositoryFiles[]) {
    this.#states = states;
  }

  /** Finds out which of some paths an adopted index lists. Others then count as ordinary files. */
  async prepare(paths: Iterable<string>): Promise<void> {
    const unknown = new Set(
      [...paths].filter((path) => !formatOfPath(path) && formatOfAdoptedPath(path)),
    );
    for (const state of this.#states)
      for (const path of (await findHolders(state, unknown)).keys()) this.#adopted.add(path);
  }

  /** Returns `undefined` for an ordinary file, and for an index of another tool. Throws FOREIGN_INDEX for a package beside one. */
  async describe(path: string): Promise<ManagedPath | undefined> {
    const found = await this.#classify(path);
    if (found === undefined || !(await this.#isInUse(found.format))) return undefined;
    try {
      return { ...found, indices: await this.#ownIndices(found.format, path) };
    } catch (error) {
      if (found.entryPoint !== undefined && hasCode(error, "FOREIGN_INDEX")) return undefined;
      throw error;
    }
  }

  /** The format in use that generates a path. It reads no index. */
  async generatorOf(path: string): Promise<PackageFormat | undefined> {
    const found = await this.#classify(path);
    return found?.entryPoint !== undefined && (await this.#isInUse(found.format))
      ? found.format
      : undefined;
  }

  async #isInUse({ name }: PackageFormat): Promise<boolean> {
    for (const state of this.#states)
      if (await state.entry(`${markerDirectory}/${name}`)) return true;
    return false;
  }

  async #classify(path: string): Promise<Omit<ManagedPath, "indices"> | undefined> {
    const ofPackage =
      formatOfPath(path) ?? (this.#adopted.has(path) ? formatOfAdoptedPath(path) : undefined);
    if (ofPackage !== undefined) return { format: ofPackage, entryPoint: undefined };
    for (const state of this.#states)
      for (const format of packageFormats) {
        const entryPoint = await format.entryPointOf(path, state);
        if (entryPoint !== undefined) return { format, entryPoint };
      }
    return undefined;
  }

  async #ownIndices(format: PackageFormat, path: string): Promise<readonly string[]> {
    const indices = new Set(
      (await Promise.all(this.#states.map((state) => format.indicesOf(path, state)))).flat(),
    );
    for (const index of [...indices].filter((one) => !this.#own.has(one))) {
      for (const state of this.#states) await format.read(index, state);
      this.#own.add(index);
    }
    return [...indices];
  }
}
