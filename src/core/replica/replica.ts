import { type Author, assert, unreachable } from "../base/index.ts";
import type { Network } from "../committee/index.ts";
import type { AcceptedBatch, Pace, Protocol } from "../consensus/index.ts";
import type { Signer, Verifier } from "../crypto/index.ts";
import type { MirrorState, MirrorView } from "../mirror/index.ts";
import { type CosignEffect, Cosigning, type SizedCosignature } from "./cosigning.ts";
import { DivergenceDetector } from "./divergence.ts";
import type { HostRecord, WriterEffect } from "./effects.ts";
import { certifiedWrites, Executor, type ExecutorEffect } from "./executor.ts";
import { mirrorConfigOf } from "./network-config.ts";
import { batchesToReplay, type HostRecovery } from "./recovery.ts";
import { type CertifiedPoint, certifiedPointOf, type JoinRecord } from "./splitting.ts";
import { UncertifiedWork } from "./uncertified-work.ts";

/** An effect for the host, a record for the guard, or a cosignature or contradiction to send to the other writers. */
export type ReplicaEffect =
  | WriterEffect
  | Extract<HostRecord, { type: "guard-checkpoint" }>
  | Extract<CosignEffect, { type: "cosigned" | "contradiction" }>;

/** A writer's copy of the replicated state machine. It executes batches in order and cosigns the checkpoints due. */
export class Replica {
  readonly #executor: Executor;
  readonly #uncertified = new UncertifiedWork();
  readonly #cosigning: Cosigning;
  readonly #divergence: DivergenceDetector;
  readonly #recovery: HostRecovery;
  readonly #protocol: Protocol;
  #certified: CertifiedPoint | undefined;
  /** Log size at which the group begins that this host has joined. */
  #splitSize: number | undefined;

  constructor(options: {
    readonly network: Network;
    readonly author: Author;
    readonly cosignSigner: Signer;
    readonly verifier: Verifier;
    readonly view: MirrorView;
    readonly recovery: HostRecovery;
    readonly leaseEveryMs?: number;
  }) {
    const { network, verifier, recovery, author, cosignSigner, leaseEveryMs = 60_000 } = options;
    this.#recovery = recovery;
    this.#protocol = network.consensus;
    this.#certified = recovery.certified;
    this.#executor = new Executor(recovery.state, mirrorConfigOf(network, verifier), options.view);
    this.#divergence = new DivergenceDetector(network, verifier, this.#executor);
    const self = { author, signer: cosignSigner };
    const guard = recovery.guard.checkpoint;
    this.#cosigning = new Cosigning({ network, verifier, self, guard, leaseEveryMs });
    if (recovery.guard.joined !== undefined) this.leave(recovery.guard.joined);
  }

  get state(): MirrorState {
    return this.#executor.state;
  }

  get backlog(): number {
    return this.#executor.backlog;
  }

  /** How fast ordering may go, so that a quorum's execution keeps up. */
  get pace(): Pace {
    if (!this.#uncertified.isExcessive) return "full";
    return this.#executor.isBusy ? "paused" : "slow";
  }

  /** Bytes of the batches that wait in memory for a change list. */
  get backlogBytes(): number {
    return this.#executor.backlogBytes;
  }

  /** This host's last cosignature, sent to every peer that connects. */
  get cosignature(): SizedCosignature | undefined {
    return this.#cosigning.lastOwn;
  }

  /** The newest checkpoint that this host knows to be certified. */
  get certified(): CertifiedPoint | undefined {
    return this.#certified;
  }

  /**
   * Stops cosigning permanently: the host joined a group that splits off. It stays at that group's checkpoint, since it
   * could not enter the group from a later one.
   */
  leave({ size }: JoinRecord): void {
    this.#splitSize = size;
    this.#cosigning.leave();
  }

  /** Handles a certified checkpoint from another source. It counts only if this host computed the same root itself. */
  onNote(note: string): ReplicaEffect[] {
    return this.#fromCosigning(this.#cosigning.onNote(note));
  }

  /** Cosigns the newest certified checkpoint again if its renewal is due. Sets a timer for the next renewal. */
  renew(nowMs: number): ReplicaEffect[] {
    const effects = this.#fromCosigning(this.#cosigning.renew(nowMs));
    const atMs = this.#cosigning.renewAtMs;
    if (Number.isFinite(atMs)) effects.push({ type: "wake", atMs });
    return effects;
  }

  stateWritten(): void {
    this.#executor.written();
  }

  /** Cosigns the last due checkpoint again, and executes the batches of the write-ahead log that the state lacks. */
  start(nowMs: number): ReplicaEffect[] {
    const { due } = this.#recovery;
    assert(this.state === this.#recovery.state, "a replica starts before it executes anything");
    if (due !== undefined) this.#executor.rememberDue(due);
    const effects = due === undefined ? [] : this.#fromCosigning(this.#cosigning.onDue(due, nowMs));
    const { batches, last } = batchesToReplay(this.#recovery, this.#protocol);
    for (const batch of batches) {
      effects.push(...this.accept(batch, nowMs));
    }
    effects.push(...this.#fromExecutor(this.#executor.deferUpTo(last.index), nowMs));
    const acceptedIndex = this.state.commit.index + this.backlog;
    assert(this.#executor.isOver || acceptedIndex === last.index, "the log is replayed to its end");
    return effects;
  }

  accept(batch: AcceptedBatch, nowMs: number): ReplicaEffect[] {
    const isNew = batch.index > this.state.commit.index + this.backlog;
    if (isNew && !this.#executor.isOver) this.#uncertified.onAccepted(batch);
    return this.#fromExecutor(this.#executor.accept(batch), nowMs);
  }

  /** Accepts deferred batches that were read back from the write-ahead log. */
  acceptDeferred(batches: readonly AcceptedBatch[], nowMs: number): ReplicaEffect[] {
    return this.#fromExecutor(this.#executor.acceptDeferred(batches), nowMs);
  }

  resumeExecution(nowMs: number): ReplicaEffect[] {
    return this.#fromExecutor(this.#executor.run(), nowMs);
  }

  onCosignature(author: Author, cosignature: SizedCosignature): ReplicaEffect[] {
    const effects = this.#fromCosigning(this.#cosigning.onCosignature(author, cosignature));
    this.#divergence.onCosignature(author, cosignature);
    return this.#unlessDiverged(effects);
  }

  #unlessDiverged(effects: ReplicaEffect[]): ReplicaEffect[] {
    if (!this.#divergence.hasDiverged) return effects;
    const detail = "a quorum of writers cosigned another log than this host computed";
    return [...effects, { type: "violation", detail }];
  }

  #fromExecutor(executed: readonly ExecutorEffect[], nowMs: number): ReplicaEffect[] {
    const effects: ReplicaEffect[] = [];
    for (const effect of executed) {
      effects.push(effect);
      if (effect.type !== "mirror" || effect.event.type !== "checkpoint-due") continue;
      this.#uncertified.onExecuted(effect.event.due.commit, { isDue: true });
      effects.push(...this.#fromCosigning(this.#cosigning.onDue(effect.event.due, nowMs)));
    }
    this.#uncertified.onExecuted(this.state.commit.index, { isDue: false });
    this.#divergence.onExecuted();
    return this.#unlessDiverged(effects);
  }

  #passesSplit(size: number): boolean {
    const splitSize = this.#splitSize;
    return splitSize !== undefined && this.#certified?.size === splitSize && size > splitSize;
  }

  #fromCosigning(cosigned: readonly CosignEffect[]): ReplicaEffect[] {
    const effects: ReplicaEffect[] = [];
    for (const effect of cosigned) {
      if (effect.type === "certified") {
        this.#divergence.onCertified(effect.due.size);
        this.#uncertified.onCertified(effect.due.commit);
        const state = this.#executor.takeDueState(effect.due.size);
        if (this.#passesSplit(effect.due.size)) continue;
        if (state !== undefined) {
          assert(state.log.size >= (this.#certified?.size ?? 0), "certified logs only grow");
          assert(state.log.size <= this.state.log.size, "what is certified was executed here");
          this.#certified = certifiedPointOf(state);
          effects.push(certifiedWrites(state, effect.note));
        }
      }
      effects.push(toReplicaEffect(effect));
    }
    return effects;
  }
}

function toReplicaEffect(effect: CosignEffect): ReplicaEffect {
  switch (effect.type) {
    case "guard-checkpoint":
    case "certified":
    case "cosigned":
    case "contradiction":
      return effect;
    case "other-root":
      return { type: "dropped", code: "OTHER_ROOT", peer: effect.author };
    default:
      return unreachable(effect);
  }
}
