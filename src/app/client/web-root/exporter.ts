import { setTimeout as sleep } from "node:timers/promises";
import { codeOf, defined, messageOf } from "../../../core/base/index.ts";
import type { VerifiedHead } from "../../../core/proof/index.ts";
import { isOutOfSpace } from "../../../io/files/index.ts";
import type { FileLock } from "../directory/index.ts";
import { ExportError } from "../directory/index.ts";
import { defaultMaxDelete } from "../local/index.ts";
import { internalsOf, NoHonestServerError } from "../verify/index.ts";
import { DelayedExport } from "./delayed-export.ts";
import type { WebRootExportOptions, WebRootUpdate } from "./export-options.ts";
import type { Ownership } from "./ownership.ts";
import { MetadataWriter } from "./proofs/metadata-writer.ts";
import type { Records } from "./records.ts";
import { type Moment, momentOf } from "./remove-files.ts";
import { runHook } from "./run-hook.ts";
import { WebRoot } from "./web-root.ts";

const pollMs = 500;
/** The longest pause after failures, milliseconds. */
const retryMsMax = 30_000;
const cachedNodesMax = 4096;
/** The codes of failures that can pass without the operator. */
const transientCodes =
  /^(NO_SERVER|NO_QUORUM|VERIFICATION_FAILED|STALE|MIRROR_LATE|ROLLED_BACK|CLOCK_WRONG|HOOK_FAILED)$/;

const defaultKeepDeletedMs = 3 * 86_400_000;

/** A web root that this run has locked, and its records. */
export interface OpenedExport extends WebRootExportOptions {
  readonly metadataName: NonNullable<WebRootExportOptions["metadataName"]>;
  readonly lock: FileLock;
  readonly ownership: Ownership;
  readonly records: Records;
}

/** Runs the steps of an export in their order: new files, proofs, replaced files and indices, head, deletions, hook. */
export class Exporter {
  readonly #options: OpenedExport;
  readonly #keepDeletedMs: number;
  readonly #root: WebRoot;
  readonly #metadata: MetadataWriter;
  readonly #delayed: DelayedExport | undefined;
  /** Tree → why its content could not be fetched. It keeps its old indices. Bound: the exported trees. */
  readonly #stalled = new Map<string, NoHonestServerError>();
  /** The state whose proofs this process has last written. */
  #proven: VerifiedHead | undefined;
  /** What the hook is told about. */
  #written: Pick<VerifiedHead, "height" | "logSize" | "leaseS"> | undefined;
  #reportedHeight: number | undefined;
  #totals = { files: 0, bytes: 0, deleted: 0, omitted: 0 };

  constructor(options: OpenedExport) {
    const { trees, tracer, signal, periodMs, onWarning } = options;
    this.#options = options;
    this.#keepDeletedMs = options.keepDeletedMs ?? defaultKeepDeletedMs;
    this.#metadata = new MetadataWriter({ ...options, name: options.metadataName });
    this.#root = new WebRoot({
      ...options,
      trees,
      tracer,
      signal,
      check: options.check ?? "metadata",
      keepDeletedMs: this.#keepDeletedMs,
      maxDelete: options.maxDelete ?? defaultMaxDelete,
      onExtraneous: (directory, count) =>
        onWarning?.(
          `note: ${count} files in ${directory} are not in the tree, and are deleted after --keep-deleted`,
        ),
      onOmitted: ({ path, detail }) => {
        this.#totals.omitted++;
        onWarning?.(`omitted: ${path}: ${detail}`);
      },
    });
    this.#delayed =
      periodMs === undefined ? undefined : new DelayedExport(options, this.#root, periodMs);
  }

  async once(): Promise<WebRootUpdate> {
    let update: WebRootUpdate;
    try {
      update = await this.#update();
      this.#throwIfStalled();
    } catch (error) {
      if (transientCodes.test(codeOf(error)) || isOutOfSpace(error))
        await this.#announce().catch((second) => this.#options.onWarning?.(messageOf(second)));
      throw error;
    }
    await this.#announce();
    return update;
  }

  /** Runs until the signal aborts. A failing hook, or a stalled tree, does not delay the other updates. */
  async follow(): Promise<never> {
    const update = this.#withBackoff(() => this.#update());
    const announce = this.#withBackoff(() => this.#announce());
    const retryStalled = this.#withBackoff(async () => {
      if (this.#stalled.size === 0) return;
      this.#stalled.clear();
      await this.#update();
      this.#throwIfStalled();
    });
    for (;;) {
      await update();
      await announce();
      await sleep(pollMs, undefined, { signal: this.#options.signal });
      await retryStalled();
    }
  }

  async #update(): Promise<WebRootUpdate> {
    const { client, lock, directory } = this.#options;
    client.trim(cachedNodesMax);
    const newest = await client.newestHead();
    if (!lock.isHeld())
      throw new ExportError(
        "DESTINATION_BUSY",
        `another program has removed the lock in ${directory}; stop it, and start the export again`,
      );
    this.#root.admit(newest);
    this.#options.records.beginUpdate();
    const update = await (this.#delayed
      ? this.#updateDelayed(newest, this.#delayed)
      : this.#updateNewest(newest));
    if (this.#stalled.size === 0) await this.#options.ownership.save({ wasComplete: true });
    return update;
  }

  async #now(head: VerifiedHead): Promise<Moment> {
    return momentOf(head, await internalsOf(this.#options.client).heads.nowMs());
  }

  async #updateNewest(newest: VerifiedHead): Promise<WebRootUpdate> {
    const { client, check } = this.#options;
    const root = this.#root;
    const totals = this.#totals;
    const before = this.#proven;
    // Servers have different sets of cosignatures for one lease, and some have an older lease.
    const isNew = before?.logSize !== newest.logSize || newest.leaseS > before.leaseS;
    const head = isNew ? newest : before;
    const trees = await root.selectTrees(head);
    await this.#applyTakedowns(head);
    await root.claim(head, trees);
    await root.plan(head, trees, totals);
    totals.deleted += root.removeExpired(trees, await this.#now(head));
    const added = await this.#forEachTree(trees, (tree) => root.add(tree, totals));
    const rebuild = before === undefined && check === "content";
    const proofs =
      isNew && !this.#isStuck(added)
        ? await this.#metadata.prepare(client, head, { trees, rebuild })
        : undefined;
    const current = await this.#forEachTree(added, (tree) => root.replace(head, tree, totals));
    if (this.#isStuck(current)) return this.#finish(head, current);
    const now = await this.#now(head);
    if (proofs?.hasNewPacks) this.#options.records.beforeChange();
    await proofs?.commit(now.earliestMs);
    this.#proven = head;
    totals.deleted += await root.expire(current, now);
    if (isNew) await this.#metadata.prune(this.#keepDeletedMs, now.earliestMs);
    return this.#finish(head, current);
  }

  async #updateDelayed(newest: VerifiedHead, delayed: DelayedExport): Promise<WebRootUpdate> {
    const root = this.#root;
    const totals = this.#totals;
    // A takedown must not wait for the past states, which the servers may lack.
    await this.#applyTakedowns(newest);
    const heads = await delayed.select(newest);
    await root.claim(newest, [...heads.keys()]);
    let height = 0;
    const current = await this.#forEachTree([...heads.keys()], async (tree) => {
      const head = defined(heads.get(tree), "a selected tree has a state");
      height = Math.max(height, head.height);
      await root.plan(head, [tree], totals);
      totals.deleted += root.removeExpired([tree], await this.#now(newest));
      await root.add(tree, totals);
      await root.replace(head, tree, totals);
    });
    totals.deleted += await root.expire(current, await this.#now(newest));
    // Without proofs, only changed files are a reason to run the hook.
    return this.#finish({ height, logSize: 0, leaseS: 0 }, current);
  }

  async #applyTakedowns(newest: VerifiedHead): Promise<void> {
    const { trees = this.#root.trees, records } = this.#options;
    await this.#root.applyTakedowns(newest, trees, this.#totals);
    // They must reach downstream copies even if a later step fails.
    if (records.announced === undefined)
      this.#written ??= { height: newest.height, logSize: 0, leaseS: 0 };
  }

  /** Runs a step for each tree that is not stalled. Returns those for which it succeeded. */
  async #forEachTree(
    trees: readonly string[],
    step: (tree: string) => Promise<void>,
  ): Promise<readonly string[]> {
    for (const tree of trees.filter((name) => !this.#stalled.has(name)))
      await step(tree).catch((error: unknown) => {
        this.#options.signal?.throwIfAborted();
        if (!(error instanceof NoHonestServerError)) throw error;
        this.#stalled.set(tree, error);
      });
    return trees.filter((name) => !this.#stalled.has(name));
  }

  /** Whether all trees are stalled. The old proofs then still describe the directory best. */
  #isStuck(current: readonly string[]): boolean {
    return current.length === 0 && this.#stalled.size > 0;
  }

  #throwIfStalled(): void {
    const [error] = this.#stalled.values();
    if (error === undefined) return;
    this.#options.onWarning?.(`not up to date: ${[...this.#stalled.keys()].join(", ")}`);
    if (this.#options.hook !== undefined && !this.#root.mayBeCopied)
      this.#options.onWarning?.("the hook waits, since a copy of this directory could lack files");
    throw error;
  }

  #finish(
    state: Pick<VerifiedHead, "height" | "logSize" | "leaseS">,
    trees: readonly string[],
  ): WebRootUpdate {
    const { directory, records, onUpdate } = this.#options;
    const update = { height: state.height, directory, trees, ...this.#totals };
    if (this.#isStuck(trees)) {
      // A takedown must reach downstream copies all the same.
      if (records.announced === undefined)
        this.#written ??= { height: state.height, logSize: 0, leaseS: 0 };
      return update;
    }
    if (update.files + update.deleted > 0 || this.#reportedHeight !== state.height) {
      this.#reportedHeight = state.height;
      onUpdate?.(update);
      this.#totals = { files: 0, bytes: 0, deleted: 0, omitted: 0 };
    }
    this.#written = state;
    return update;
  }

  /** Runs the hook, unless it has succeeded for the directory as it is now. */
  async #announce(): Promise<void> {
    const { hook, directory, records, signal } = this.#options;
    if (hook === undefined || this.#written === undefined || !this.#root.mayBeCopied) return;
    const { height, logSize, leaseS } = this.#written;
    const state = `${logSize} ${leaseS}`;
    if (records.announced === state) return;
    const variables = {
      SMALTI_EXPORT_DIR: directory,
      SMALTI_EXPORT_HEIGHT: `${height}`,
      SMALTI_EXPORT_REASON: records.announced?.startsWith(`${logSize} `) ? "lease" : "update",
    };
    await runHook(hook, variables, signal);
    records.announce(state);
  }

  /** Wraps work so that it is skipped for a growing time after transient failures. */
  #withBackoff(work: () => Promise<unknown>): () => Promise<void> {
    let pauseMs = pollMs;
    let dueMs = 0;
    return async () => {
      if (performance.now() < dueMs) return;
      try {
        await work();
        pauseMs = pollMs;
      } catch (error) {
        if (!transientCodes.test(codeOf(error))) throw error;
        this.#options.onWarning?.(
          `smalti: trying again in ${pauseMs / 1000} s: ${messageOf(error)}`,
        );
        dueMs = performance.now() + pauseMs;
        pauseMs = Math.min(2 * pauseMs, retryMsMax);
      }
    };
  }
}
