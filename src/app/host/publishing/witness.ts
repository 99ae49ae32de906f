import { createWriteStream } from "node:fs";
import { mkdir, mkdtemp, readdir, rm } from "node:fs/promises";
import { join } from "node:path";
import { pipeline } from "node:stream/promises";
import { setTimeout as sleep } from "node:timers/promises";
import { BoundedMap, CodedError, type Digest, messageOf } from "../../../core/base/index.ts";
import {
  type ChangeList,
  type EncodedChanges,
  isStagingTreeName,
  releasedTreeName,
  type SignedUpdate,
} from "../../../core/mirror/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import type { WitnessReport } from "../../shared/api/index.ts";
import { runInSlices } from "../../shared/async/index.ts";
import type { Claim, Mismatch, UpdateContent } from "../../shared/import/index.ts";
import { isBookkeeping, markerDirectory } from "../../shared/repository-layout/index.ts";
import type { Config } from "../config/index.ts";
import type { Log } from "../telemetry/index.ts";
import type { CurrentTrees } from "./stored-repository.ts";
import { storedRepository } from "./stored-repository.ts";

/** Delays before a source that differed is checked again, milliseconds; the last one repeats. */
const retryDelaysMs = [2_000, 10_000, 60_000, 600_000, 3_600_000] as const;
const checksAtOnce = 4;
const mismatchesShownMax = 5;
const reportsMax = 1024;

/**
 * Checks that the source of an import has the content that an update claims to come from there. It contacts only the
 * URLs in this host's `[[import]]` configuration, so a publisher cannot direct it anywhere else.
 */
export class Witness {
  /** Bound: the `[[import]]` settings; constant. */
  readonly #imports: Config["import"];
  readonly #blobs: BlobStore;
  /** Working directory of the checks, used by nothing else. */
  readonly #workDirectory: string;
  readonly #log: Log;
  readonly #trees: CurrentTrees | undefined;
  /**
   * Bound: one per pending update of a configured import, limited per publisher by the size of the change lists that
   * are fetched at once; removed when the update finishes.
   */
  readonly #running = new Map<Digest, Promise<boolean>>();
  readonly #reports = new BoundedMap<Digest, WitnessReport>(reportsMax, "oldest");
  readonly #stop = new AbortController();
  /** Bound: one per check in `#running` beyond `checksAtOnce` (4). */
  readonly #waiting: (() => void)[] = [];
  #activeChecks = 0;
  #cleanup: Promise<void> | undefined;

  constructor({
    config,
    store,
    dataDirectory,
    log,
    trees,
  }: {
    readonly trees?: CurrentTrees;
    readonly config: Pick<Config, "import">;
    readonly store: { readonly blobs: BlobStore };
    readonly dataDirectory: string;
    readonly log: Log;
  }) {
    this.#imports = config.import;
    this.#blobs = store.blobs;
    this.#workDirectory = join(dataDirectory, "witness");
    this.#log = log;
    this.#trees = trees;
  }

  stop(): void {
    this.#stop.abort();
  }

  reportOf(id: Digest): WitnessReport | undefined {
    return this.#reports.get(id);
  }

  /**
   * Resolves with true once the source has the content of the update. Resolves with false if the update finishes first,
   * if this host's configuration does not name the source, or when the host stops.
   */
  async verify(
    update: SignedUpdate,
    changes: EncodedChanges,
    hasOutcome: () => boolean,
  ): Promise<boolean> {
    // The check of an earlier caller ends without a result if that caller's vote is void.
    const earlier = this.#running.get(update.id);
    if (earlier !== undefined)
      return (await earlier) || (!hasOutcome() && this.verify(update, changes, hasOutcome));
    const running = this.#checkUntilMatch(update, changes, hasOutcome).finally(() =>
      this.#running.delete(update.id),
    );
    this.#running.set(update.id, running);
    return running;
  }

  async #checkUntilMatch(
    update: SignedUpdate,
    list: EncodedChanges,
    hasOutcome: () => boolean,
  ): Promise<boolean> {
    const { tree, source } = update.record;
    const changes = await runInSlices(list.read());
    const target = isStagingTreeName(tree) ? releasedTreeName(tree) : tree;
    const configured = this.#imports.find(
      (entry) => entry.tree === target && entry.kind === source?.kind && entry.url === source.url,
    );
    if (configured === undefined || !changes.ok) {
      this.#report(update.id, "not-asked", "this host's [[import]] settings name no such source");
      return false;
    }
    for (let i = 0; !hasOutcome() && !this.#stop.signal.aborted; i++) {
      this.#report(update.id, "looking", "");
      const mismatches = await this.#limited(() => this.#check(configured, changes.value)).catch(
        (error) => [{ path: "", why: messageOf(error) }],
      );
      if (mismatches.length === 0) {
        this.#report(update.id, "seen", "");
        return true;
      }
      this.#report(update.id, "refused", describeMismatches(mismatches));
      const waitMs = retryDelaysMs[Math.min(i, retryDelaysMs.length - 1)] ?? 0;
      await sleep(waitMs, undefined, { signal: this.#stop.signal, ref: false }).catch(
        () => undefined,
      );
    }
    return false;
  }

  /** Limits concurrent checks, because publishers could otherwise make this host flood a source. */
  async #limited<T>(work: () => Promise<T>): Promise<T> {
    while (this.#activeChecks >= checksAtOnce)
      await new Promise<void>((done) => this.#waiting.push(done));
    this.#activeChecks++;
    try {
      return await work();
    } finally {
      this.#activeChecks--;
      this.#waiting.shift()?.();
    }
  }

  /** Removes what an interrupted check left behind. */
  async #removeLeftovers(): Promise<void> {
    await mkdir(this.#workDirectory, { recursive: true });
    for (const name of await readdir(this.#workDirectory))
      if (/^(look|git|rsync)-/.test(name))
        await rm(join(this.#workDirectory, name), { recursive: true, force: true });
  }

  async #check(
    { tree, kind, url, from = url, also }: Config["import"][number],
    { changes, stage }: ChangeList,
  ): Promise<readonly Mismatch[]> {
    // Removed files are not checked: there is no content to compare, and older heights keep them.
    const claims = changes.flatMap(({ path, leaf }): Claim[] =>
      leaf === undefined ? [] : [{ path, leaf }],
    );
    this.#cleanup ??= this.#removeLeftovers().catch((error) => {
      // The next check tries again.
      this.#cleanup = undefined;
      throw error;
    });
    await this.#cleanup;
    const scratch = await mkdtemp(join(this.#workDirectory, "look-"));
    try {
      // Loaded on first use. Most hosts never need it, and it takes longer to load than everything else.
      const { openSource } = await import("../../shared/import/index.ts");
      const source = await openSource({ kind, url: from, known: url, also });
      const content = this.#updateContent(claims, scratch);
      const before = this.#trees && storedRepository(this.#trees, this.#blobs, stage?.name ?? tree);
      const isRepository =
        changes.some(({ path }) => isBookkeeping(path)) || (await before?.entry(markerDirectory));
      if (!before || !isRepository || !source.lookUp) return await source.witness(claims, content);
      const { witnessRepository } = await import("../../shared/packages/index.ts");
      return await witnessRepository({ source, kind, changes, content, before });
    } finally {
      await rm(scratch, { recursive: true, force: true });
    }
  }

  #updateContent(claims: readonly Claim[], scratch: string): UpdateContent {
    const leaves = new Map(claims.map(({ path, leaf }) => [path, leaf]));
    const digestOf = (path: string): Digest => {
      const leaf = leaves.get(path);
      if (leaf?.kind !== "file")
        throw new CodedError("NOT_WITNESSED", `the update contains no file ${path}`);
      return leaf.digest;
    };
    let count = 0;
    return {
      work: this.#workDirectory,
      bytes: async (path, max) => {
        const digest = digestOf(path);
        if ((this.#blobs.size(digest) ?? 0) <= max) return this.#blobs.read(digest);
        throw new CodedError("NOT_WITNESSED", `${path} is longer than the source can have it`);
      },
      file: async (path) => {
        const digest = digestOf(path);
        const file = join(scratch, String(count++));
        await pipeline(
          this.#blobs.stream(digest, 0, this.#blobs.size(digest) ?? 0),
          createWriteStream(file),
        );
        return file;
      },
    };
  }

  #report(id: Digest, state: WitnessReport["state"], detail: string): void {
    this.#reports.delete(id);
    this.#reports.set(id, { state, detail });
    if (state !== "looking") this.#log.info({ update: id, state, detail }, "checked a source");
  }
}

function describeMismatches(mismatches: readonly Mismatch[]): string {
  const shown = mismatches
    .slice(0, mismatchesShownMax)
    .map(({ path, why }) => (path === "" ? why : `${path}: ${why}`));
  const more =
    mismatches.length > shown.length ? [`and ${mismatches.length - shown.length} more`] : [];
  return [...shown, ...more].join("; ");
}
