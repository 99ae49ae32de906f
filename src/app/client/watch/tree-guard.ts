import { mkdir, readFile } from "node:fs/promises";
import { dirname } from "node:path";
import { CodedError, type Digest, isDigest, shellQuote } from "../../../core/base/index.ts";
import type { Entry, Leaf } from "../../../core/mirror/index.ts";
import { isCovered, isSignatureOf, sameLeaf, signingRules } from "../../../core/mirror/index.ts";
import { ignoreAbsent, replaceFile } from "../../../io/files/index.ts";
import type { Comparison } from "../changes/index.ts";
import { batchesOf } from "../local/index.ts";
import { certifiedPolicy } from "../publish/index.ts";
import {
  type EpochTrust,
  fetchDescents,
  type MirrorClient,
  NotKeptError,
} from "../verify/index.ts";

interface GuardOptions {
  readonly tree: string;
  readonly directory: string;
  /** Keeps the last known root across restarts. */
  readonly file: string;
  readonly deletes: boolean;
  /** Connects to the current writers. */
  readonly connect: () => Promise<{ readonly trust: EpochTrust; readonly client: MirrorClient }>;
}

/** Keeps a watcher from undoing what another command has done to its tree. */
export class TreeGuard {
  readonly #options: GuardOptions;
  /** The root of the tree when it last agreed with the directory. */
  #root: Digest | undefined;

  constructor(options: GuardOptions) {
    this.#options = options;
  }

  async load(): Promise<void> {
    const text = await readFile(this.#options.file, "utf8").catch(ignoreAbsent);
    this.#root = isDigest(text) ? text : undefined;
  }

  /** Whether only local changes can make the directory differ from this tree. */
  knows(root: Digest | undefined): boolean {
    return root === this.#root;
  }

  /** Throws WATCH_PAUSED if publishing these differences would undo a change that came from elsewhere. */
  async check(comparison: Comparison): Promise<void> {
    const { tree, directory } = this.#options;
    const path =
      this.#root === undefined || this.knows(comparison.treeRoot)
        ? undefined
        : await this.#firstUndone(this.#root, comparison);
    if (path === undefined) return this.#save(comparison.treeRoot);
    throw new CodedError(
      "WATCH_PAUSED",
      `watching is paused: another command has changed ${tree}, and the directory would undo that at ${JSON.stringify(path)}. It goes on once both agree. To keep the change, make it in the directory too; for the differences: smalti verify ${shellQuote(directory)} ${tree}; to publish the directory instead, remove ${this.#options.file}`,
    );
  }

  /** Records the tree at a height at which it agreed with the directory. */
  async onAgreed(height: number): Promise<void> {
    const { client } = await this.#options.connect();
    if (height > 0)
      await this.#save(await client.rootOf(await client.head(height), this.#options.tree));
  }

  /** Records a height that the watcher has published. Returns false if another change came just before it. */
  async onPublished(height: number): Promise<boolean> {
    const { client } = await this.#options.connect();
    const rootAt = async (at: number): Promise<Digest | undefined> =>
      at === 0 ? undefined : client.rootOf(await client.head(at), this.#options.tree);
    if (this.#root !== undefined && !this.knows(await rootAt(height - 1))) return false;
    await this.#save(await rootAt(height));
    return true;
  }

  async #firstUndone(known: Digest, { differences }: Comparison): Promise<string | undefined> {
    const { tree, deletes, connect } = this.#options;
    const { trust, client } = await connect();
    const rules = signingRules(
      (await certifiedPolicy(trust, client.servers)) ?? { publishers: [] },
    );
    // The writers create signatures, and rewrite narinfo files.
    const isSigned = (path: string): boolean =>
      rules.some(
        ({ rule }) =>
          rule.tree === tree &&
          (isSignatureOf(rule, path) || (rule.form === "nix" && isCovered(rule, path))),
      );
    for (const batch of batchesOf(differences, 1024)) {
      const applied = batch.filter(({ path, after }) => (deletes || after) && !isSigned(path));
      // Without the old directories, any difference may be another's change.
      const old = await fetchDescents(
        client,
        known,
        applied.map(({ path }) => path),
      ).catch((error: unknown) => {
        if (!(error instanceof NotKeptError)) throw error;
      });
      const undone = applied.find(
        ({ path, before }) => !old || !isSame(leafAt(path, old.get(path)), before),
      );
      if (undone !== undefined) return undone.path;
    }
    return undefined;
  }

  async #save(root: Digest | undefined): Promise<void> {
    if (this.knows(root)) return;
    await mkdir(dirname(this.#options.file), { recursive: true, mode: 0o700 });
    await replaceFile(this.#options.file, root ?? "");
    this.#root = root;
  }
}

const isSame = (a: Leaf | undefined, b: Leaf | undefined): boolean =>
  a && b ? sameLeaf(a, b) : a === b;

function leafAt(
  path: string,
  found: { readonly entry: Entry | undefined; readonly depth: number } | undefined,
): Leaf | undefined {
  return found?.depth === path.split("/").length && found.entry?.kind !== "directory"
    ? found.entry
    : undefined;
}
