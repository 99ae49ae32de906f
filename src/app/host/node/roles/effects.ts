import { inspect } from "node:util";
import { kindName } from "../../../../core/accountability/index.ts";
import { type Digest, type Fault, unreachable } from "../../../../core/base/index.ts";
import { type AcceptedBatch, messagesOf, segmentBytes } from "../../../../core/consensus/index.ts";
import type { Verifier } from "../../../../core/crypto/index.ts";
import {
  type MirrorEvent,
  type MirrorState,
  mayWrite,
  messageKinds,
  readUpdate,
} from "../../../../core/mirror/index.ts";
import { opinions, reasonText } from "../../../../core/opinion/index.ts";
import type { OpinionView, SharedEffect } from "../../../../core/replica/index.ts";
import { countConvictions, Offences } from "../../accountability/index.ts";
import { UpcomingLists } from "../../content/index.ts";
import type { EpochStorage } from "../epoch-storage.ts";

type EffectOfType<Type extends SharedEffect["type"]> = Extract<SharedEffect, { type: Type }>;

/** The effects that writers and readers handle differently. */
interface RoleCallbacks {
  readonly state: MirrorState;
  /** Continues execution after a pause, or once the change list that it waited for is stored. */
  resumeExecution(): void;
  /** Handles an accepted update. Writers fetch its content and order `held`. */
  onAccepted(event: Extract<MirrorEvent, { type: "accepted" }>): void;
  /** An update was published or refused. */
  onFinished(id: Digest): void;
  /**
   * A message about the next epoch was ordered, or a checkpoint was certified. Either may end this epoch, or confirm
   * its beginning.
   */
  onEpoch(): void;
}

/** Performs the effects that the state machines of writers and readers have in common. */
export class SharedEffects {
  readonly #storage: EpochStorage;
  readonly #role: RoleCallbacks;
  readonly #offences: Offences;
  readonly #upcoming: UpcomingLists;

  constructor(storage: EpochStorage, role: RoleCallbacks, verifier: Verifier) {
    this.#storage = storage;
    this.#role = role;
    this.#offences = new Offences({ ...storage, verifier });
    this.#upcoming = new UpcomingLists(storage.fetcher, (wire) => {
      const update = readUpdate(wire, undefined, verifier);
      const { policy, tsMs } = role.state;
      const isPermitted = update.ok && mayWrite(policy, update.value.record, tsMs);
      return isPermitted ? update.value.record.changes : undefined;
    });
    countConvictions(storage.archive.convictions(), storage);
  }

  perform(effect: SharedEffect): void {
    const { archive, content, heads, metrics, notifier, store } = this.#storage;
    switch (effect.type) {
      case "state":
        return;
      case "accepted":
        return this.#onAccepted(effect.batch);
      case "executed":
        this.#onExecuted(effect);
        return notifier.notify();
      case "mirror":
        return this.#onMirror(effect.event);
      case "execution-paused":
        return void setImmediate(() => void this.#resume());
      case "changes-needed":
        return void this.#fetchChanges(effect);
      case "certified":
        archive.storeCheckpoint(effect.due.size, effect.note);
        heads.onCertified({ due: effect.due, note: effect.note });
        this.#storage.skips.onCertified(effect.due.size);
        content.advance();
        notifier.notify();
        // Deferred until all effects of this loop iteration are performed.
        return queueMicrotask(() => this.#role.onEpoch());
      case "certificate":
        store.batches.addCertificate(effect.certificate);
        return notifier.notify();
      case "evidence":
        return this.#offences.record(effect.verdict);
      case "opinion":
        return this.#onOpinion(effect.view);
      case "dropped":
        return metrics.dropped.inc({ code: effect.code });
      default:
        return unreachable(effect);
    }
  }

  #onAccepted(batch: AcceptedBatch): void {
    const { network, metrics, feed } = this.#storage;
    for (const { author, segments } of batch.payloads) {
      const bytes = segments.reduce((sum, segment) => sum + segmentBytes(segment), 0);
      metrics.orderedBytes.inc({ writer: network.writers[author]?.name ?? "" }, bytes);
    }
    this.#upcoming.accepted(batch.index, updateRecordsOf(batch));
    feed.accepted(batch);
  }

  #onExecuted({ commit, firstMessage, appends }: EffectOfType<"executed">): void {
    const { feed, tickets } = this.#storage;
    this.#upcoming.executed(commit);
    for (const [ticket, position] of feed.executed(commit, firstMessage, appends))
      tickets.settle(ticket, position);
  }

  /** Fetches the change list that execution waits for. The state may not name its update yet. */
  async #fetchChanges({ changes }: EffectOfType<"changes-needed">): Promise<void> {
    const { tasks, fetcher } = this.#storage;
    void this.#upcoming.fetchAfter(changes.digest);
    await tasks.run("fetch a change list", async () => {
      await fetcher.changes(changes);
      await this.#resume();
    });
  }

  /** Execution is faster than the disk, so it would otherwise fill the memory with the writes of large commits. */
  async #resume(): Promise<void> {
    await this.#storage.store.state.drained();
    this.#role.resumeExecution();
  }

  #onOpinion({ about, opinion, reason }: OpinionView): void {
    const { network, metrics, log } = this.#storage;
    const host = network.writers[about]?.name ?? String(about);
    metrics.opinion.set({ host }, opinions.indexOf(opinion));
    log.info({ host, opinion: reasonText(opinion, reason) }, "opinion changed");
  }

  #onSkipped({ skip, cause }: Extract<MirrorEvent, { type: "skipped" }>): void {
    const { network, metrics, log } = this.#storage;
    const { commit, unit, id, messageKind } = skip;
    const author = skip.author === undefined ? undefined : network.writers[skip.author]?.name;
    const fields = { commit: commit.index, author, unit, id, messageKind };
    metrics.skipped.inc();
    this.#storage.skips.onSkipped();
    if (cause === undefined)
      return log.warn(fields, "skipped a part of the batch, as the certified log records");
    log.error(
      { ...fields, stack: inspect(cause.error) },
      "execution failed, and a part of the batch was skipped; report this bug",
    );
  }

  #onMirror(event: MirrorEvent): void {
    const { network, content, notifier, metrics, log } = this.#storage;
    switch (event.type) {
      case "accepted":
        return this.#role.onAccepted(event);
      case "finished":
        log.info(
          { update: event.id, outcome: event.outcome, height: event.height, cause: event.cause },
          "update finished",
        );
        if (event.cause !== undefined)
          this.#storage.archive.refusalCauses.set(event.id, event.cause);
        this.#role.onFinished(event.id);
        return notifier.notify();
      case "height":
        return content.advance();
      case "unsealed":
        return this.#storage.decryptor.decrypt(event);
      case "ignored":
        metrics.ignored.inc({ writer: network.writers[event.author]?.name ?? "" });
        return metrics.dropped.inc({ code: event.code });
      case "skipped":
        return this.#onSkipped(event);
      case "convicted": {
        const { conviction } = event;
        return this.#offences.record({
          ...conviction,
          kind: kindName(network, conviction.misbehaviourCode),
        });
      }
      case "share-fault":
        return this.#offences.recordShareFault(event);
      case "pardoned":
        return log.warn({ host: event.culprit }, "a host is pardoned");
      case "epoch-ended": {
        const { epoch, members } = event.next;
        const writers = members.map(({ name }) => name).join(", ");
        return log.info({ epoch, writers }, "the next epoch is decided");
      }
      case "membership":
        return queueMicrotask(() => this.#role.onEpoch());
      case "opinion":
      case "origin":
      case "checkpoint-due":
      case "embargo":
      case "false-share":
        return;
      case "false-part":
        return this.#offences.recordBlame(event);
      case "joint-key":
        return log.info(
          { name: event.name, publicKey: event.publicKey },
          "the writers have generated a new threshold key",
        );
      case "snapshot-named":
        return log.info({ epoch: event.epoch }, "a quorum has the snapshot of this epoch");
    }
  }
}

/** Counts a response of a source that does not verify. */
export function countInvalid(metrics: EpochStorage["metrics"], source: string, fault: Fault): void {
  metrics.verifyFailures.inc({ peer: metrics.sources.labelFor(source), kind: fault.code });
}

function* updateRecordsOf({ payloads }: AcceptedBatch): Generator<Uint8Array> {
  for (const { segments } of payloads)
    for (const segment of segments)
      if (segment.kind === messageKinds.update) yield* messagesOf(segment);
}
