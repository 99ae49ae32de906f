import { createWriteStream } from "node:fs";
import { mkdtemp } from "node:fs/promises";
import { basename, join } from "node:path";
import { pipeline } from "node:stream/promises";
import { CodedError, defined, hasCode } from "../../../core/base/index.ts";
import { sha256Text } from "../../../core/crypto/index.ts";
import type { Packument } from "../../shared/import/index.ts";
import {
  amendNpm,
  formatOfIndex,
  type NpmAmendment,
  npmFormat,
  Permanence,
  packumentText,
} from "../../shared/packages/index.ts";
import type { FormatName } from "../../shared/repository-layout/index.ts";
import {
  type Additions,
  aptPlace,
  type LocalPackage,
  type RepositoryFiles,
  readPackage,
} from "../repository/index.ts";

/** What a command has uploaded so far, on top of a repository. The update checks all of it again. */
export class Uploads {
  readonly skipsExisting: boolean;
  readonly warn: (message: string) => void;
  readonly #repository: RepositoryFiles;
  readonly #directory: string;
  /** Bound: the uploads of one command. */
  readonly #packages: LocalPackage[] = [];
  /** By the name of an npm package. Bound: the same. */
  readonly #amendments = new Map<string, readonly NpmAmendment[]>();
  /** The deprecations in each revision that was served. Bound: the changes of one command. */
  readonly #served = new Map<string, ReadonlyMap<string, unknown>>();

  constructor(
    repository: RepositoryFiles,
    options: {
      readonly directory: string;
      readonly skipExisting?: boolean | undefined;
      readonly warn: (message: string) => void;
    },
  ) {
    this.skipsExisting = options.skipExisting === true;
    this.#repository = repository;
    this.warn = options.warn;
    this.#directory = options.directory;
  }

  get additions(): Additions {
    return { packages: this.#packages, amendments: this.#amendments };
  }

  /** Stores a file under its own name, and returns its path. */
  async save(name: string, content: Iterable<Buffer> | AsyncIterable<Buffer>): Promise<string> {
    const file = join(await mkdtemp(join(this.#directory, "upload-")), basename(name));
    await pipeline(content, createWriteStream(file, { flags: "wx" }));
    return file;
  }

  /** Throws BAD_PACKAGE. */
  async inspect(file: string, format: FormatName): Promise<LocalPackage> {
    const found = await readPackage(file, aptPlace({}));
    if (found !== undefined && formatOfIndex(found.index).name === format) return found;
    throw new CodedError(
      "BAD_PACKAGE",
      `${JSON.stringify(basename(file))} is no ${format} package`,
    );
  }

  /** Returns whether its version is new. Throws VERSION_EXISTS, so that the uploading tool stops at once. */
  async accept(found: LocalPackage): Promise<boolean> {
    const { digest } = defined(found.contents[0], "a package has a file").leaf;
    await new Permanence(this.#repository).refuseOtherBytes(found.path, digest).catch((error) => {
      if (!this.skipsExisting || !hasCode(error, "VERSION_EXISTS")) throw error;
    });
    const isStored = (await this.#repository.entry(found.path)) !== undefined;
    const earlier = this.#packages.filter(({ path }) => path === found.path);
    const isRepeated = earlier.some(({ contents }) => contents[0]?.leaf.digest === digest);
    if (!isRepeated) this.#packages.push(found);
    this.warn(`received ${found.path}`);
    return !isStored && earlier.length === 0;
  }

  /** Throws NOT_FOUND, BAD_PACKAGE. */
  async amend(name: string, amendments: readonly NpmAmendment[]): Promise<void> {
    amendNpm(await this.#entries(name), amendments);
    this.#amendments.set(name, [...(this.#amendments.get(name) ?? []), ...amendments]);
  }

  /** Throws NOT_FOUND. */
  async packument(name: string): Promise<Packument> {
    return JSON.parse(packumentText(name, [...(await this.#entries(name)).values()]));
  }

  /** Returns a packument for a client, with a revision that the client sends back. Throws NOT_FOUND. */
  async serve(name: string): Promise<Packument & { readonly _rev: string }> {
    const packument = await this.packument(name);
    const messages = new Map(
      Object.entries(packument.versions).map(([version, one]) => [version, one["deprecated"]]),
    );
    const revision = sha256Text(JSON.stringify([name, ...messages]));
    this.#served.set(revision, messages);
    return { ...packument, _rev: revision };
  }

  /** Returns the deprecation of each version, as a client has read it. Throws USAGE. */
  deprecationsAt(revision: string | undefined): ReadonlyMap<string, unknown> {
    const messages = this.#served.get(revision ?? "");
    if (messages !== undefined) return messages;
    throw new CodedError("USAGE", "the packument must have the _rev with which it was read");
  }

  async #entries(name: string): Promise<ReadonlyMap<string, string>> {
    const index = `${name}/index.json`;
    const listed = new Map(await npmFormat.read(index, this.#repository));
    const own = this.#packages.filter((one) => one.index === index);
    const added = new Map(own.map(({ path, text }) => [path, text]));
    for (const [path, text] of npmFormat.merge?.(listed, added, Date.now()) ?? [])
      if (text !== undefined) listed.set(path, text);
    if (listed.size === 0)
      throw new CodedError("NOT_FOUND", `the repository has no package ${name}`);
    return amendNpm(listed, this.#amendments.get(name) ?? []);
  }
}
