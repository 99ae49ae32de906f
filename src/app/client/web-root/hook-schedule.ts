import { join } from "node:path";
import { CodedError } from "../../../core/base/index.ts";
import type { VerifiedHead } from "../../../core/proof/index.ts";
import type { LostFile } from "./depleted-trees.ts";
import type { Records } from "./records.ts";
import { runHook } from "./run-hook.ts";

/** What a hook is told about. */
export type WrittenState = Pick<VerifiedHead, "height" | "logSize" | "leaseS">;

interface HookDeps {
  readonly hook?: string | undefined;
  readonly directory: string;
  readonly records: Records;
  readonly findLostFile: () => Promise<LostFile | undefined>;
  readonly signal?: AbortSignal | undefined;
}

/** Decides when the operator's hook runs. Only one run goes on at a time. Each method throws HOOK_FAILED. */
export class HookSchedule {
  readonly #deps: HookDeps;
  #running: Promise<void> | undefined;
  /** The number of removals by notices so far, and of those that a successful run has seen. */
  #takedowns: number;
  #announcedTakedowns = 0;
  #attemptedTakedowns = 0;

  constructor(deps: HookDeps) {
    this.#deps = deps;
    this.#takedowns = Number(deps.records.hasTakedown);
  }

  get hasTakedown(): boolean {
    return this.#takedowns > this.#announcedTakedowns;
  }

  /** Whether a notice has arrived since the hook last began. */
  get hasNewTakedown(): boolean {
    return this.#takedowns > this.#attemptedTakedowns;
  }

  noteTakedown(): void {
    if (this.#deps.hook === undefined) return;
    this.#takedowns++;
    this.#deps.records.setTakedown(true);
  }

  async untilIdle(): Promise<void> {
    while (this.#running !== undefined) await this.#running.catch(() => undefined);
  }

  /** Runs the hook, unless it has succeeded for the directory as it is now. */
  async announce({ height, logSize, leaseS }: WrittenState): Promise<void> {
    await this.untilIdle();
    const { records } = this.#deps;
    const state = `${logSize} ${leaseS}`;
    if (this.#deps.hook === undefined || (records.announced === state && !this.hasTakedown)) return;
    const isLease = !this.hasTakedown && records.announced?.startsWith(`${logSize} `);
    await this.#run(height, isLease ? "lease" : "update");
    // A notice may have arrived meanwhile.
    while (this.hasTakedown) await this.#run(height, "update");
    records.announce(state);
  }

  /** Runs the hook in the middle of an update, if a notice has removed files since it last ran. */
  async announceTakedown(height: number): Promise<void> {
    if (this.hasTakedown && this.#running === undefined) await this.#run(height, "update");
  }

  async #run(height: number, reason: "update" | "lease"): Promise<void> {
    const { hook, directory } = this.#deps;
    const seen = this.#takedowns;
    this.#attemptedTakedowns = seen;
    const variables = {
      SMALTI_EXPORT_DIR: directory,
      SMALTI_EXPORT_HEIGHT: `${height}`,
      SMALTI_EXPORT_REASON: reason,
    };
    this.#running = hook === undefined ? undefined : this.#runIfWhole(hook, variables);
    try {
      await this.#running;
      this.#announcedTakedowns = seen;
      this.#deps.records.setTakedown(this.hasTakedown);
    } finally {
      this.#running = undefined;
    }
  }

  /** Somebody may have deleted files at any time since they were last looked at. */
  async #runIfWhole(hook: string, variables: Record<string, string>): Promise<void> {
    const { directory, signal, findLostFile } = this.#deps;
    const lost = await findLostFile();
    if (lost === undefined) return runHook(hook, variables, signal);
    throw new CodedError(
      "HOOK_FAILED",
      `the hook was not run, since ${JSON.stringify(join(directory, lost.tree, lost.path))} is missing and a copy would lose it too; the next update restores it`,
    );
  }
}
