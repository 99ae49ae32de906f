import { inspect } from "node:util";
import { kindName } from "../../../core/accountability/index.ts";
import { type Digest, unreachable } from "../../../core/base/index.ts";
import type { MirrorEvent } from "../../../core/mirror/index.ts";
import { opinions, reasonText } from "../../../core/opinion/index.ts";
import type { OpinionView, SharedEffect } from "../../../core/replica/index.ts";
import { countConvictions, Offences } from "../accountability/index.ts";
import type { Here } from "./here.ts";

type Of<Type extends SharedEffect["type"]> = Extract<SharedEffect, { type: Type }>;

/** What writers and readers do differently with the same effects. */
interface EffectTaker {
  /** Continues execution after a pause, or once the change list that it waited for is stored. */
  changesHere(): void;
  /** Takes an accepted update. Writers fetch its content and order `held`. */
  onAccepted(event: Extract<MirrorEvent, { type: "accepted" }>): void;
  /** An update was published or refused. */
  onFinished(id: Digest): void;
  /**
   * A message about the next epoch was ordered, or a checkpoint was certified. Either may end this epoch, or confirm
   * its beginning.
   */
  onEpoch(): void;
}

/** Performs the effects that the machines of writers and readers share. */
export class SharedEffects {
  readonly #here: Here;
  readonly #role: EffectTaker;
  readonly #offences: Offences;

  constructor(here: Here, role: EffectTaker) {
    this.#here = here;
    this.#role = role;
    this.#offences = new Offences(here);
    countConvictions(here.archive.convictions(), here);
  }

  perform(effect: SharedEffect): void {
    const { archive, content, feed, heads, metrics, news, store } = this.#here;
    switch (effect.type) {
      case "state":
        return;
      case "accepted":
        return feed.accepted(effect.batch);
      case "executed":
        this.#executed(effect);
        return news.notify();
      case "mirror":
        return this.#onMirror(effect.event);
      case "execution-paused":
        return void setImmediate(() => this.#role.changesHere());
      case "changes-needed":
        return void this.#bringChanges(effect);
      case "certified":
        archive.keepCheckpoint(effect.due.size, effect.note);
        heads.certified({ due: effect.due, note: effect.note });
        this.#here.skips.onCertified(effect.due.size);
        content.advance();
        news.notify();
        // After all effects of this turn.
        return queueMicrotask(() => this.#role.onEpoch());
      case "certificate":
        store.batches.keepCertificate(effect.certificate);
        return news.notify();
      case "evidence":
        return this.#offences.tell(effect.verdict);
      case "opinion":
        return this.#onOpinion(effect.view);
      case "dropped":
        return metrics.dropped.inc({ code: effect.code });
      default:
        return unreachable(effect);
    }
  }

  #executed({ commit, firstMessage, appends }: Of<"executed">): void {
    const { feed, tickets } = this.#here;
    for (const [ticket, place] of feed.executed(commit, firstMessage, appends))
      tickets.settle(ticket, place);
  }

  /** Fetches the change list that execution waits for. The state may not name its update yet. */
  async #bringChanges({ changes }: Of<"changes-needed">): Promise<void> {
    const { errands, fetcher } = this.#here;
    await errands.run("fetch a change list", async () => {
      await fetcher.changes(changes);
      this.#role.changesHere();
    });
  }

  #onOpinion({ about, opinion, reason }: OpinionView): void {
    const { network, metrics, log } = this.#here;
    const host = network.writers[about]?.name ?? String(about);
    metrics.opinion.set({ host }, opinions.indexOf(opinion));
    log.info({ host, opinion: reasonText(opinion, reason) }, "opinion changed");
  }

  #onSkipped({ skip, cause }: Extract<MirrorEvent, { type: "skipped" }>): void {
    const { network, metrics, log } = this.#here;
    const { commit, unit, id, messageKind } = skip;
    const author = skip.author === undefined ? undefined : network.writers[skip.author]?.name;
    const facts = { commit: commit.index, author, unit, id, messageKind };
    metrics.skipped.inc();
    this.#here.skips.onSkipped();
    if (cause === undefined)
      return log.warn(facts, "skipped what the certified log names as skipped");
    log.error(
      { ...facts, stack: inspect(cause.error) },
      "execution failed, and a part of the batch was skipped; report this bug",
    );
  }

  #onMirror(event: MirrorEvent): void {
    const { network, content, news, metrics, log } = this.#here;
    switch (event.type) {
      case "accepted":
        return this.#role.onAccepted(event);
      case "finished":
        log.info(
          { update: event.id, outcome: event.outcome, height: event.height },
          "update finished",
        );
        this.#role.onFinished(event.id);
        return news.notify();
      case "height":
        return content.advance();
      case "unsealed":
        return this.#here.unsealer.open(event);
      case "ignored":
        return metrics.dropped.inc({ code: event.code });
      case "skipped":
        return this.#onSkipped(event);
      case "convicted": {
        const { conviction } = event;
        return this.#offences.tell({ ...conviction, kind: kindName(network, conviction.of) });
      }
      case "pardoned":
        return log.warn({ host: event.culprit }, "an administrator pardoned a convicted host");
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
      case "false-part":
        return;
      case "joint-key":
        return log.info(
          { name: event.name, publicKey: event.publicKey },
          "the writers hold a new key together",
        );
      case "snapshot-named":
        return log.info({ epoch: event.epoch }, "a quorum has the snapshot of this epoch");
    }
  }
}
