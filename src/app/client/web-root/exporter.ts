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
import { HookSchedule, type WrittenState } from "./hook-schedule.ts";
import type { Ownership } from "./ownership.ts";
import { MetadataWriter } from "./proofs/metadata-writer.ts";
import type { Records } from "./records.ts";
import { type Moment, momentOf } from "./remove-files.ts";
import { WebRoot } from "./web-root.ts";

const pollMs = 500;
/** How long an update, a hook or a pause may delay a takedown, milliseconds. */
const takedownPollMs = 2000;
/** The longest pause after failures, milliseconds. */
const retryMsMax = 30_000;
const cachedNodesMax = 4096;
/** The codes of failures that can pass without the operator. */
const transientCodes =
  /^(NO_SERVER|NO_QUORUM|VERIFICATION_FAILED|STALE|MIRROR_LATE|ROLLED_BACK|CLOCK_WRONG|HOOK_FAILED|NAMES_COLLIDE)$/;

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
  /** Tree → why its content could not be fetched or written. It keeps its old indices. Bound: the exported trees. */
  readonly #stalled = new Map<string, unknown>();
  /** The state whose proofs this process has last written. */
  #proven: VerifiedHead | undefined;
  /** What the hook is told about. */
  #written: WrittenState | undefined;
  readonly #hook: HookSchedule;
  /** When the notices were last looked at, milliseconds of the monotonic clock. */
  #noticesAtMs = performance.now();
  #isPolling = false;
  #reportedHeight: number | undefined;
  #totals = { files: 0, bytes: 0, deleted: 0, omitted: 0 };

  constructor(options: OpenedExport) {
    const { trees, tracer, signal, periodMs, onWarning } = options;
    this.#options = options;
    this.#keepDeletedMs = options.keepDeletedMs ?? defaultKeepDeletedMs;
    this.#hook = new HookSchedule({ ...options, findLostFile: () => this.#root.findLostFile() });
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
      onTakenDown: () => this.#hook.noteTakedown(),
      untilHookEnds: () => this.#hook.untilIdle(),
      onOmitted: ({ path, detail }) => {
        this.#totals.omitted++;
        onWarning?.(`omitted: ${path}: ${detail}`);
      },
    });
    this.#delayed =
      periodMs === undefined ? undefined : new DelayedExport(options, this.#root, periodMs);
  }

  once(): Promise<WebRootUpdate> {
    return this.#followingTakedowns(async () => {
      const update = await this.#update();
      this.#throwIfStalled();
      await this.#announce();
      return update;
    });
  }

  /** Runs until the signal aborts. A failing hook, or a stalled tree, does not delay the other updates. */
  follow(): Promise<never> {
    const update = this.#withBackoff(() => this.#update());
    const announce = this.#withBackoff(
      () => this.#announce(),
      () => this.#hook.hasNewTakedown,
    );
    const retryStalled = this.#withBackoff(async () => {
      if (this.#stalled.size === 0) return;
      this.#stalled.clear();
      await this.#update();
      this.#throwIfStalled();
    });
    return this.#followingTakedowns(async () => {
      for (;;) {
        await update();
        await announce();
        await sleep(pollMs, undefined, { signal: this.#options.signal });
        await retryStalled();
      }
    });
  }

  /** Runs `work`. However long it takes and however it fails, a takedown reaches the directory and the hook. */
  async #followingTakedowns<T>(work: () => Promise<T>): Promise<T> {
    const { signal, onWarning } = this.#options;
    const ended = new AbortController();
    // The update meets and reports the same errors.
    const poll = (): void => void this.#pollTakedowns(ended.signal).catch(() => undefined);
    const timer = setInterval(poll, takedownPollMs);
    try {
      return await work();
    } catch (error) {
      const isPassing = transientCodes.test(codeOf(error)) && codeOf(error) !== "HOOK_FAILED";
      if (!signal?.aborted && (isPassing || isOutOfSpace(error) || this.#needsHookAfter(error)))
        await this.#announce().catch((second) => onWarning?.(messageOf(second)));
      throw error;
    } finally {
      clearInterval(timer);
      ended.abort();
      await this.#hook.untilIdle();
    }
  }

  #needsHookAfter(error: unknown): boolean {
    return this.#hook.hasTakedown && codeOf(error) !== "HOOK_FAILED";
  }

  async #pollTakedowns(ended: AbortSignal): Promise<void> {
    if (this.#isPolling || performance.now() < this.#noticesAtMs + takedownPollMs / 2) return;
    const { client, lock } = this.#options;
    this.#isPolling = true;
    const newest = await client
      .newestHead()
      .then(async (head) => {
        this.#root.admit(head);
        await this.#root.loadNotices(head);
        return head;
      })
      .finally(() => {
        this.#isPolling = false;
      });
    if (ended.aborted || !lock.isHeld()) return;
    try {
      this.#applyLoaded(newest);
    } finally {
      if (this.#root.mayBeCopied) await this.#hook.announceTakedown(this.#written?.height ?? 0);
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
    for (const warning of this.#root.leftOut.take(directory)) this.#options.onWarning?.(warning);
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
    await this.#applyTakedowns(head);
    const trees = await root.selectTrees(head);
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
    await this.#root.loadNotices(newest);
    this.#noticesAtMs = performance.now();
    this.#applyLoaded(newest);
  }

  #applyLoaded(newest: VerifiedHead): void {
    const { trees = this.#root.trees, records } = this.#options;
    try {
      this.#root.applyTakedowns(trees, this.#totals);
    } finally {
      // They must reach downstream copies even if a later step fails.
      if (records.announced === undefined)
        this.#written ??= { height: newest.height, logSize: 0, leaseS: 0 };
    }
  }

  /** Runs a step for each tree that is not stalled. Returns those for which it succeeded. */
  async #forEachTree(
    trees: readonly string[],
    step: (tree: string) => Promise<void>,
  ): Promise<readonly string[]> {
    for (const tree of trees.filter((name) => !this.#stalled.has(name)))
      await step(tree).catch((error: unknown) => {
        this.#options.signal?.throwIfAborted();
        if (!(error instanceof NoHonestServerError) && codeOf(error) !== "NAMES_COLLIDE")
          throw error;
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

  #finish(state: WrittenState, trees: readonly string[]): WebRootUpdate {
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

  async #announce(): Promise<void> {
    if (!this.#root.mayBeCopied) return;
    // An earlier run may have left a takedown for the hook, which needs no server.
    await (this.#written ? this.#hook.announce(this.#written) : this.#hook.announceTakedown(0));
  }

  /** Wraps work so that it is skipped for a growing time after transient failures, unless it is urgent. */
  #withBackoff(work: () => Promise<unknown>, isUrgent = (): boolean => false): () => Promise<void> {
    let pauseMs = pollMs;
    let dueMs = 0;
    return async () => {
      if (performance.now() < dueMs && !isUrgent()) return;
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
