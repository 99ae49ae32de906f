import { every, type Service } from "../../shared/async/index.ts";
import type { ContentManager, ContentRepair } from "../retention/index.ts";
import type { Heads } from "../sync/index.ts";
import type { WithheldContent } from "../takedown/index.ts";
import type { Log } from "../telemetry/index.ts";
import type { PlainCopies } from "./plain-copies.ts";

const pollEveryMs = 2000;

interface KeeperDeps {
  readonly copies: PlainCopies;
  readonly content: ContentManager;
  readonly repair: ContentRepair;
  readonly heads: Heads;
  readonly takedowns: WithheldContent;
  readonly log: Log;
}

/** Repairs lost content from copies, and removes the seeds that are taken down or left over. */
export class CopyKeeper implements Service {
  readonly #deps: KeeperDeps;
  #scannedFor: number | undefined;
  #clearedFor = "";
  #losses = 0;

  constructor(deps: KeeperDeps) {
    this.#deps = deps;
  }

  start(signal: AbortSignal): void {
    void every(pollEveryMs, signal, () =>
      this.#poll().catch((error: unknown) => {
        if (!signal.aborted)
          this.#deps.log.warn({ reason: String(error) }, "cannot remove unused seeds");
      }),
    );
  }

  async #poll(): Promise<void> {
    const { copies, content, repair, heads, log } = this.#deps;
    // A static mirror serves by path, and only a scan finds the path of a lost blob.
    if (
      content.repairs.losses > this.#losses &&
      copies.mirrors.urls.length > 0 &&
      repair.reportMissing()
    )
      this.#losses = content.repairs.losses;
    const untilMs = copies.pollSeeds();
    if (untilMs === undefined) return;
    await this.#removeTakenDown(untilMs);
    if (!content.isComplete || content.height === 0 || repair.isScanning) return;
    if (this.#scannedFor !== untilMs) {
      this.#scannedFor = untilMs;
      return repair.startScan();
    }
    // The local clock cannot tell whether this host has caught up. A lease can.
    if (heads.served !== heads.newest || heads.leaseS * 1000 < untilMs) return;
    await copies.seeds.clear();
    log.info({}, "this host has caught up; removed the unused seeds");
  }

  async #removeTakenDown(untilMs: number): Promise<void> {
    const { takedowns, copies } = this.#deps;
    const state = `${untilMs} ${takedowns.root} ${takedowns.choices.revision}`;
    if (state === this.#clearedFor) return;
    for (const digest of await takedowns.named())
      if (takedowns.isWithheldAnywhere(digest)) await copies.seeds.remove(digest);
    this.#clearedFor = state;
  }
}
