import { setTimeout as sleep } from "node:timers/promises";
import { MetadataWriter, type UpdateTotals, WebRoot } from "../../app/client/web-root/index.ts";
import { version } from "../../app/host/config/index.ts";
import { bytesText } from "../../core/base/index.ts";
import type { VerifiedHead } from "../../core/proof/index.ts";
import { pc } from "../lib/colours.ts";
import { printEvent, printLine, printStderr } from "../lib/output.ts";
import { DelayedExport } from "./delayed-export.ts";
import type { ExportFlags, OpenedExport } from "./open-export.ts";
import { runHook } from "./run-hook.ts";

const pollMs = 500;
/** The longest pause after failures, milliseconds. */
const retryMsMax = 30_000;
const cachedNodesMax = 4096;
/** The codes of failures that can pass without the operator. */
const transientCodes =
  /^(NO_SERVER|NO_QUORUM|VERIFICATION_FAILED|STALE|MIRROR_LATE|ROLLED_BACK|CLOCK_WRONG|HOOK_FAILED)$/;

/** Runs the steps of an export in their order: new files, proofs, replaced files and indices, head, deletions, hook. */
export class Exporter {
  readonly #opened: OpenedExport;
  readonly #flags: ExportFlags;
  readonly #root: WebRoot;
  readonly #metadata: MetadataWriter;
  readonly #delayed: DelayedExport | undefined;
  /** The state that this process has last written. */
  #written: VerifiedHead | undefined;
  #totals: UpdateTotals = { files: 0, bytes: 0, deleted: 0 };
  #omitted = 0;

  constructor(opened: OpenedExport, flags: ExportFlags) {
    this.#opened = opened;
    this.#flags = flags;
    this.#metadata = new MetadataWriter({ ...opened, name: opened.metadataName });
    this.#root = new WebRoot({
      ...opened,
      check: flags.checksum ? "content" : flags.trustCopy ? "none" : "metadata",
      keepDeletedMs: flags.keepDeleted * 1000,
      maxDelete: flags.maxDelete,
      tracer:
        flags.trace === undefined ? undefined : { host: flags.trace, creator: `smalti ${version}` },
      onExtraneous: (directory, count) =>
        printStderr(
          `note: ${count} files in ${directory} are not in the tree, and are deleted after --keep-deleted`,
        ),
      onOmitted: ({ path, detail }) => {
        this.#omitted++;
        printStderr(`omitted: ${path}: ${detail}`);
      },
    });
    const { client, periodMs } = opened;
    this.#delayed =
      periodMs === undefined ? undefined : new DelayedExport(client, this.#root, periodMs);
  }

  async once(): Promise<void> {
    await this.#update();
    await this.#announce();
  }

  /** Runs until a signal ends the process, which is safe at any moment. A failing hook does not delay updates. */
  async follow(): Promise<never> {
    for (const signal of ["SIGTERM", "SIGINT"] as const)
      process.once(signal, () => process.exit(0));
    const update = withBackoff(() => this.#update());
    const announce = withBackoff(() => this.#announce());
    for (;;) {
      if (await update()) await announce();
      await sleep(pollMs);
    }
  }

  close(): Promise<void> {
    return this.#root.ledger.close();
  }

  async #update(): Promise<void> {
    const { client } = this.#opened;
    client.trim(cachedNodesMax);
    const before = this.#written;
    const newest = await client.newestHead();
    if (this.#delayed !== undefined) {
      const { height, trees } = await this.#delayed.update(newest, this.#totals);
      // Without proofs, only changed files are a reason to run the hook.
      return this.#finish({ ...newest, height, logSize: 0, leaseS: 0 }, trees);
    }
    // Servers have different sets of cosignatures for one lease, and some have an older lease.
    const isNew = before?.logSize !== newest.logSize || newest.leaseS > before.leaseS;
    const head = isNew ? newest : before;
    const trees = await this.#root.selectTrees(head);
    await this.#root.applyTakedowns(head, trees, this.#totals);
    await this.#root.add(head, trees, this.#totals);
    const rebuild = before === undefined && this.#flags.checksum === true;
    const prepared = isNew
      ? await this.#metadata.prepare(client, head, { trees, rebuild })
      : undefined;
    await this.#root.replace(head, trees, this.#totals);
    await prepared?.commit();
    this.#totals.deleted += this.#root.expire(trees);
    if (isNew) await this.#metadata.prune(this.#flags.keepDeleted * 1000);
    this.#finish(head, trees);
  }

  #finish(head: VerifiedHead, trees: readonly string[]): void {
    const before = this.#written;
    this.#written = head;
    const hasChanged = this.#totals.files + this.#totals.deleted > 0;
    if (hasChanged) this.#root.ledger.set("announced", "");
    if (hasChanged || before?.height !== head.height) this.#report(head, trees);
  }

  #report({ height }: VerifiedHead, trees: readonly string[]): void {
    const { directory } = this.#opened;
    const { files, bytes, deleted } = this.#totals;
    if (this.#flags.output === "json")
      printEvent({
        event: "exported",
        height,
        directory,
        trees,
        ...this.#totals,
        omitted: this.#omitted,
      });
    else
      printLine(
        `${pc.green("exported")} height ${height} to ${directory}: ${files} files written or adopted, ${deleted} deleted, ${bytesText(bytes)} fetched`,
      );
    this.#totals = { files: 0, bytes: 0, deleted: 0 };
    this.#omitted = 0;
  }

  /** Runs the hook, unless it has succeeded for the directory as it is now. */
  async #announce(): Promise<void> {
    const { hook } = this.#flags;
    if (hook === undefined || this.#written === undefined) return;
    const { height, logSize, leaseS } = this.#written;
    const [last, state] = [this.#root.ledger.get("announced"), `${logSize} ${leaseS}`];
    if (last === state) return;
    await runHook(hook, {
      SMALTI_EXPORT_DIR: this.#opened.directory,
      SMALTI_EXPORT_HEIGHT: `${height}`,
      SMALTI_EXPORT_REASON: last?.startsWith(`${logSize} `) ? "lease" : "update",
    });
    this.#root.ledger.set("announced", state);
  }
}

/** Wraps work so that it is skipped for a growing time after transient failures. The result tells whether it succeeded. */
function withBackoff(work: () => Promise<void>): () => Promise<boolean> {
  let [pauseMs, dueMs] = [pollMs, 0];
  return async () => {
    if (performance.now() < dueMs) return false;
    try {
      await work();
      pauseMs = pollMs;
      return true;
    } catch (error) {
      const { code = "", message } = error as NodeJS.ErrnoException;
      if (!transientCodes.test(code)) throw error;
      printStderr(`smalti: trying again in ${pauseMs / 1000} s: ${message}`);
      dueMs = performance.now() + pauseMs;
      pauseMs = Math.min(2 * pauseMs, retryMsMax);
      return false;
    }
  };
}
