import { setTimeout as sleep } from "node:timers/promises";
import { limits } from "../../../core/base/index.ts";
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
import { hopsFrom } from "../../client/trees/index.ts";
import { every, RecentActions, type Service } from "../../shared/async/index.ts";
import type { Reach } from "../../shared/http/index.ts";
import type { Config } from "../config/index.ts";
import type { Neighbours } from "../discovery/index.ts";
import type { WriterRole } from "../loop/index.ts";
import type { Heads } from "../sync/index.ts";
import type { Log } from "../telemetry/index.ts";
import { freshKeys } from "./epoch-keys.ts";
import { storeHops } from "./hops.ts";
import { eraseUnneededKeys, hasCertified } from "./key-erasure.ts";
import { OncePerCommit } from "./once-per-commit.ts";
import { OrderClock } from "./time/order-clock.ts";

/** Interval at which a writer orders `timeUp` after the time limit, until the epoch ends, milliseconds. */
const timeUpEveryMs = 2000;
/** A host's word that it is in a later epoch counts once in this time, milliseconds, and so many do. */
const [toldEveryMs, toldMax] = [10_000, 64];
/** Interval at which a writer without a quorum looks for a later epoch at the others, milliseconds. */
const seekEveryMs = 3000;

interface EndParts {
  readonly network: Network;
  readonly verifier: Verifier;
  readonly writer: WriterRole;
  readonly heads: Heads;
  readonly neighbours: Pick<Neighbours, "reach">;
  readonly store: { readonly state: StateStore };
  readonly config: Pick<Config, "consensus">;
  readonly nodeKey: LoadedKey;
  readonly keysDirectory: string;
  readonly log: Log;
  /** Has the host go on in the next epoch. */
  readonly moveOn: () => void;
}

/** Does a writer's duties at the end of an epoch and at the beginning of the next one. */
export class EpochEnd implements Service {
  readonly #parts: EndParts;
  readonly #writer: WriterRole;
  readonly #directory: string;
  readonly #config: ReturnType<typeof mirrorConfigOf>;
  readonly #clock: OrderClock;
  readonly #submissions = new OncePerCommit();
  readonly #stop = new AbortController();
  /** Order time of the decision to end the epoch for which fresh keys were announced, milliseconds. */
  #announcedMs: number | undefined;
  #isErasing = false;
  /**
   * Servers that are being asked for hops, each once at a time, however often a peer greets. Bound: the other writers,
   * each while a request to it runs.
   */
  readonly #asked = new Set<string>();
  /** Hosts that said so lately. Strangers may claim anything, as often as they like. */
  readonly #told = new RecentActions(toldEveryMs, toldMax);

  constructor(parts: EndParts) {
    this.#parts = parts;
    this.#writer = parts.writer;
    this.#directory = parts.keysDirectory;
    this.#config = mirrorConfigOf(parts.network, parts.verifier);
    this.#clock = new OrderClock(parts.writer.state.tsMs);
  }

  start(): void {
    void every(seekEveryMs, this.#stop.signal, () => {
      this.#endByTime();
      void this.#seek();
    });
    this.look();
  }

  stop(): void {
    this.#stop.abort();
  }

  /**
   * Starts the duties that are due. Called after every ordered message about epochs, and after every certified
   * checkpoint.
   */
  look(): void {
    if (this.#stop.signal.aborted) return;
    if (this.#parts.heads.isOver(this.#writer.state)) return this.#advance();
    const { endingMs, next } = this.#writer.state.membership;
    if (endingMs !== undefined && next === undefined && endingMs !== this.#announcedMs) {
      this.#announcedMs = endingMs;
      void this.#guarded("announce keys for the next epoch", () => this.#announce());
      void this.#guarded("end the epoch", () => this.#endInTime(endingMs));
    }
    if (hasCertified(this.#parts.network, this.#parts.heads) && !this.#isErasing) {
      this.#isErasing = true;
      void this.#guarded("erase the keys of the last epoch", () => this.#erase());
    }
  }

  #advance(): void {
    this.stop();
    this.#parts.moveOn();
  }

  async #guarded(what: string, work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (error) {
      if (!this.#stop.signal.aborted)
        this.#parts.log.error({ reason: String(error) }, `cannot ${what}`);
    }
  }

  async #announce(): Promise<void> {
    const { network, nodeKey, config } = this.#parts;
    if (!config.consensus.fresh_keys) return;
    const epoch = network.epoch + 1;
    const { block, cosign } = await freshKeys(this.#directory, { group: network.group, epoch });
    const about = { group: network.group, epoch, nodeKey: nodeKey.publicKey };
    const wire = encodeFreshKeys(about, { block: block.signer, cosign: cosign.signer });
    this.#writer.submit(messageKinds.freshKeys, wire);
  }

  /**
   * Ends the epoch although some writers are away and announce no keys. The order's clock must pass the time limit, so
   * a message is ordered after it.
   */
  async #endInTime(endingMs: number): Promise<void> {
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

  /** Ends an epoch whose time is up. In a quiet network the order's clock stands still until a message is ordered. */
  #endByTime(): void {
    const tsMs = this.#clock.read(this.#writer.state.tsMs);
    if (endsAt(this.#writer.state, { config: this.#config, tsMs })) this.#submitTimeUp();
  }

  #submitTimeUp(): void {
    const wire = encodeTimeUp(this.#parts.network.epoch);
    const submit = (): boolean => this.#writer.order(messageKinds.timeUp, wire).ok;
    this.#submissions.submit("time", this.#writer.state.commit.index, submit);
  }

  #pause(ms: number): Promise<void> {
    return sleep(ms, undefined, { signal: this.#stop.signal, ref: false }).catch(() => undefined);
  }

  async #erase(): Promise<void> {
    const { network, nodeKey, log } = this.#parts;
    const { epoch } = network;
    const { erased, isKeeping } = await eraseUnneededKeys({ ...this.#parts, role: this.#writer });
    if (erased > 0) log.info({ epoch, files: erased }, "erased the keys of earlier epochs");
    // Shares are still being reshared. That is ordered, and this host looks again.
    if (isKeeping) {
      this.#isErasing = false;
      return;
    }
    const self = network.writers.find((one) => one.nodeKey === nodeKey.publicKey);
    const isSaid = self === undefined || this.#writer.state.membership.erased.has(self.index);
    if (!isSaid) this.#writer.submit(messageKinds.erased, encodeErased(epoch));
  }

  /**
   * Looks for a later epoch at the other writers, if this one is over, or if this host has no quorum: it may be the
   * last one here.
   */
  async #seek(): Promise<void> {
    const { network, nodeKey } = this.#parts;
    const isAlone = this.#writer.vitals.peers.length < network.quorum - 1;
    const isOver = this.#writer.state.membership.next !== undefined;
    if (!isAlone && !isOver) return;
    for (const { http, nodeKey: key } of network.writers)
      if (key !== nodeKey.publicKey) await this.seekAt(http);
  }

  /**
   * Takes a host's word that it is in a later epoch. The writers that this one knows may all have been replaced while it
   * was away.
   */
  heard(url: string, epoch: number): void {
    const isLater = epoch > this.#parts.network.epoch;
    if (isLater && this.#told.begin(url) === "new")
      void this.seekAt(url, this.#parts.neighbours.reach);
  }

  /** Asks a host for hops into later epochs, and moves on if it has any. */
  async seekAt(server: string, reach?: Reach): Promise<void> {
    if (this.#asked.has(server)) return;
    this.#asked.add(server);
    await this.#seekAt(server, reach).finally(() => this.#asked.delete(server));
  }

  async #seekAt(server: string, reach: Reach | undefined): Promise<void> {
    const { network, verifier } = this.#parts;
    const trust = { network, verifier };
    const { signal } = this.#stop;
    const how = { timeoutMs: 2000, signal, reach };
    const found = await hopsFrom(server, trust, how).catch(() => []);
    if (!signal.aborted && storeHops(found, this.#parts)) this.#advance();
  }
}
