import { createWriteStream } from "node:fs";
import { mkdir, mkdtemp, readdir, rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import { pipeline } from "node:stream/promises";
import { setTimeout as sleep } from "node:timers/promises";
import { BoundedMap, CodedError, type Digest } from "../../../core/base/index.ts";
import { sha256Text } from "../../../core/crypto/index.ts";
import {
  type ChangeList,
  divisibleSources,
  type EncodedChanges,
  isStagingTreeName,
  releasedTreeName,
  type SignedUpdate,
} from "../../../core/mirror/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import type { WitnessReport } from "../../shared/api/index.ts";
import { Limiter, runInSlices } from "../../shared/async/index.ts";
import type { Mismatch, UpdateContent } from "../../shared/import/index.ts";
import type { Config } from "../config/index.ts";
import type { Log } from "../telemetry/index.ts";
import { checkInProcess } from "./isolated-check.ts";
import { checkSource, failedCheck } from "./source-check.ts";
import type { CurrentTrees } from "./stored-repository.ts";
import { storedRepository } from "./stored-repository.ts";

type Setting = Config["import"][number];

/** Delays before a source that differed is checked again, milliseconds; the last one repeats. */
const retryDelaysMs = [2_000, 10_000, 60_000, 600_000, 3_600_000] as const;
/** Kinds whose check only hashes a stream. The others parse what a source sends, or run a program. */
const streamedKinds: readonly string[] = ["dir", "http", "apt"];
/** A check may outlast its update until it is this old, so that a slow writer completes its clone. Milliseconds. */
const lingerMs = 3_600_000;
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
  /** Bound: the `[[import]]` settings. Their queues have the checks in `#running`. */
  readonly #queues = new Map<Setting, Limiter>();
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
    if ((target !== tree || changes.value.stage) && !divisibleSources.includes(configured.kind)) {
      this.#report(update.id, "refused", "an import of this kind cannot be staged in parts");
      return false;
    }
    for (let i = 0; !hasOutcome() && !this.#stop.signal.aborted; i++) {
      this.#report(update.id, "looking", "");
      const mismatches = await this.#queueOf(configured)
        .run(() => this.#check(configured, changes.value, hasOutcome))
        .catch(failedCheck);
      if (mismatches.length === 0) {
        this.#report(update.id, "seen", "");
        return true;
      }
      this.#report(update.id, "refused", describeMismatches(mismatches), mismatches[0]?.cause);
      const waitMs = retryDelaysMs[Math.min(i, retryDelaysMs.length - 1)] ?? 0;
      await sleep(waitMs, undefined, { signal: this.#stop.signal, ref: false }).catch(
        () => undefined,
      );
    }
    return false;
  }

  /** Each source has one check at a time, so publishers cannot flood it, and it delays no other. */
  #queueOf(setting: Setting): Limiter {
    const queue = this.#queues.get(setting) ?? new Limiter(1, Number.POSITIVE_INFINITY);
    this.#queues.set(setting, queue);
    return queue;
  }

  async #check(
    setting: Setting,
    { changes }: ChangeList,
    hasOutcome: () => boolean,
  ): Promise<readonly Mismatch[]> {
    if (this.#stop.signal.aborted || hasOutcome())
      return [{ path: "", why: "the check was abandoned" }];
    const work = join(this.#workDirectory, directoryOf(setting));
    await mkdir(work, { recursive: true });
    this.#cleanup ??= removeLeftovers(
      this.#workDirectory,
      (name) => !this.#imports.map(directoryOf).includes(name),
    );
    await this.#cleanup;
    await removeLeftovers(work, (name) => /^(look|git|rsync)-/.test(name));
    const scratch = await mkdtemp(join(work, "look-"));
    const content = this.#updateContent(changes, scratch);
    const before = this.#trees && storedRepository(this.#trees, this.#blobs, setting.tree);
    const check = { setting, changes, content, before };
    const endMs = performance.now() + lingerMs;
    try {
      if (streamedKinds.includes(setting.kind)) return await checkSource(check);
      return await checkInProcess(
        check,
        () => this.#stop.signal.aborted || (performance.now() > endMs && hasOutcome()),
      );
    } finally {
      await rm(scratch, { recursive: true, force: true });
    }
  }

  #updateContent(changes: ChangeList["changes"], scratch: string): UpdateContent {
    const leaves = new Map(changes.map(({ path, leaf }) => [path, leaf]));
    const digestOf = (path: string): Digest => {
      const leaf = leaves.get(path);
      if (leaf?.kind !== "file")
        throw new CodedError("NOT_WITNESSED", `the update contains no file ${path}`);
      return leaf.digest;
    };
    let count = 0;
    return {
      work: dirname(scratch),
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

  #report(id: Digest, state: WitnessReport["state"], detail: string, cause?: string): void {
    this.#reports.delete(id);
    this.#reports.set(id, { state, detail });
    if (state !== "looking")
      this.#log.info({ update: id, state, detail, cause }, "checked a source");
  }
}

function directoryOf({ tree, kind, url }: Setting): string {
  return sha256Text(`${tree} ${kind} ${url}`);
}

/** Never rejects: what cannot be removed must not prevent a check. */
async function removeLeftovers(
  directory: string,
  isLeftover: (name: string) => boolean,
): Promise<void> {
  for (const name of (await readdir(directory).catch(() => [])).filter(isLeftover))
    await rm(join(directory, name), { recursive: true, force: true }).catch(() => undefined);
}

function describeMismatches(mismatches: readonly Mismatch[]): string {
  const shown = mismatches
    .slice(0, mismatchesShownMax)
    .map(({ path, why }) => (path === "" ? why : `${path}: ${why}`));
  const more =
    mismatches.length > shown.length ? [`and ${mismatches.length - shown.length} more`] : [];
  return [...shown, ...more].join("; ");
}
