import { setTimeout as sleep } from "node:timers/promises";
import { Backoff, limits } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import type { Verifier } from "../../../core/crypto/index.ts";
import {
  encodeErased,
  encodeFreshKeys,
  encodeTimeUp,
  endsAt,
  messageKinds,
} from "../../../core/mirror/index.ts";
import { mirrorConfigOf } from "../../../core/replica/index.ts";
import type { LoadedKey } from "../../../io/files/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";
import { every, type Service } from "../../shared/async/index.ts";
import type { Config } from "../config/index.ts";
import type { WriterRole } from "../loop/index.ts";
import type { Heads } from "../sync/index.ts";
import type { Log } from "../telemetry/index.ts";
import { freshKeys } from "./epoch-keys.ts";
import { eraseUnneededKeys, hasCertified } from "./key-erasure.ts";
import { OncePerCommit } from "./once-per-commit.ts";
import { OrderClock } from "./time/order-clock.ts";

/** Interval at which a writer orders `timeUp` after the time limit, until the epoch ends, milliseconds. */
const timeUpEveryMs = 2000;
/** Interval at which a writer checks whether the epoch has expired, and whether it may erase keys, milliseconds. */
const pollEveryMs = 3000;
/** A failed erasure is tried again at every poll, and logged again after these times, milliseconds. */
const erasureLogMs = { firstMs: 60_000, maxMs: 3_600_000 };

interface EpochEndDeps {
  readonly network: Network;
  readonly verifier: Verifier;
  readonly writer: WriterRole;
  readonly heads: Heads;
  readonly store: { readonly state: StateStore };
  readonly config: Pick<Config, "consensus">;
  readonly nodeKey: LoadedKey;
  readonly keysDirectory: string;
  readonly log: Log;
  /** Moves the host to the next epoch. */
  readonly advanceEpoch: () => void;
}

/** Performs a writer's tasks at the end of an epoch and at the beginning of the next one. */
export class EpochEnd implements Service {
  readonly #deps: EpochEndDeps;
  readonly #writer: WriterRole;
  readonly #directory: string;
  readonly #config: ReturnType<typeof mirrorConfigOf>;
  readonly #clock: OrderClock;
  readonly #submissions = new OncePerCommit();
  readonly #stop = new AbortController();
  /** Order time of the decision to end the epoch for which fresh keys were announced, milliseconds. */
  #announcedMs: number | undefined;
  #isErasing = false;
  readonly #erasureLog = { dueMs: 0, backoff: new Backoff(erasureLogMs) };

  constructor(deps: EpochEndDeps) {
    this.#deps = deps;
    this.#writer = deps.writer;
    this.#directory = deps.keysDirectory;
    this.#config = mirrorConfigOf(deps.network, deps.verifier);
    this.#clock = new OrderClock(deps.writer.state.tsMs);
  }

  start(): void {
    void every(pollEveryMs, this.#stop.signal, () => {
      this.#endIfExpired();
      // A resharing may end while an erasure is in progress, and no later message then triggers another.
      this.#eraseIfDue();
    });
    this.poll();
  }

  stop(): void {
    this.#stop.abort();
  }

  /**
   * Starts the tasks that are due. Called after every ordered message about epochs, and after every certified
   * checkpoint.
   */
  poll(): void {
    if (this.#stop.signal.aborted) return;
    if (this.#deps.heads.isOver(this.#writer.state)) return this.#advance();
    const { endingMs, next } = this.#writer.state.membership;
    if (endingMs !== undefined && next === undefined && endingMs !== this.#announcedMs) {
      this.#announcedMs = endingMs;
      void this.#logFailure("announce keys for the next epoch", () => this.#announceKeys());
      void this.#logFailure("end the epoch", () => this.#endAfterTimeout(endingMs));
    }
    this.#eraseIfDue();
  }

  #eraseIfDue(): void {
    if (this.#isErasing || !hasCertified(this.#deps.network, this.#deps.heads)) return;
    this.#isErasing = true;
    void this.#erase().catch((error: unknown) => this.#onErasureFailed(error));
  }

  #onErasureFailed(error: unknown): void {
    this.#isErasing = false;
    const nowMs = performance.now();
    if (this.#stop.signal.aborted || nowMs < this.#erasureLog.dueMs) return;
    this.#erasureLog.dueMs = nowMs + this.#erasureLog.backoff.next();
    this.#deps.log.error({ reason: String(error) }, "cannot erase the keys of the last epoch");
  }

  #advance(): void {
    this.stop();
    this.#deps.advanceEpoch();
  }

  async #logFailure(action: string, work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (error) {
      if (!this.#stop.signal.aborted)
        this.#deps.log.error({ reason: String(error) }, `cannot ${action}`);
    }
  }

  async #announceKeys(): Promise<void> {
    const { network, nodeKey, config } = this.#deps;
    if (!config.consensus.fresh_keys) return;
    const epoch = network.epoch + 1;
    const { block, cosign } = await freshKeys(this.#directory, { group: network.group, epoch });
    const owner = { group: network.group, epoch, nodeKey: nodeKey.publicKey };
    const wire = encodeFreshKeys(owner, { block: block.signer, cosign: cosign.signer });
    this.#writer.submit(messageKinds.freshKeys, wire);
  }

  /**
   * Ends the epoch although some writers are offline and announce no keys. Order time must pass the time limit, so a
   * message is ordered after it.
   */
  async #endAfterTimeout(endingMs: number): Promise<void> {
    const isEnding = (): boolean => {
      const { membership } = this.#writer.state;
      return membership.endingMs === endingMs && membership.next === undefined;
    };
    await this.#pause(limits.epochEndingMs);
    while (isEnding() && !this.#stop.signal.aborted) {
      this.#submitTimeUp();
      await this.#pause(timeUpEveryMs);
    }
  }

  /** Ends an epoch whose time is up. In an idle network, order time stands still until a message is ordered. */
  #endIfExpired(): void {
    const tsMs = this.#clock.read(this.#writer.state.tsMs);
    if (endsAt(this.#writer.state, { config: this.#config, tsMs })) this.#submitTimeUp();
  }

  #submitTimeUp(): void {
    const wire = encodeTimeUp(this.#deps.network.epoch);
    const submit = (): boolean => this.#writer.order(messageKinds.timeUp, wire).ok;
    this.#submissions.submit("time", this.#writer.state.commit.index, submit);
  }

  #pause(ms: number): Promise<void> {
    return sleep(ms, undefined, { signal: this.#stop.signal, ref: false }).catch(() => undefined);
  }

  async #erase(): Promise<void> {
    const { network, nodeKey, log } = this.#deps;
    const { epoch } = network;
    const { erased, isKeeping } = await eraseUnneededKeys({ ...this.#deps, role: this.#writer });
    if (erased > 0) log.info({ epoch, files: erased }, "erased the keys of earlier epochs");
    // A resharing is still in progress, so a later poll tries again.
    if (isKeeping) {
      this.#isErasing = false;
      return;
    }
    const self = network.writers.find((writer) => writer.nodeKey === nodeKey.publicKey);
    const isReported = self === undefined || this.#writer.state.membership.erased.has(self.index);
    if (!isReported) this.#writer.submit(messageKinds.erased, encodeErased(epoch));
  }
}
