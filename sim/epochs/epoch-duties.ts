import { createSnapshot, isContestDecided } from "../../src/app/host/store/index.ts";
import { defined, limits } from "../../src/core/base/index.ts";
import {
  joinerOf,
  lineageOf,
  type Membership,
  type Network,
} from "../../src/core/committee/index.ts";
import { readNote } from "../../src/core/crypto/index.ts";
import {
  encodeErased,
  encodeFreshKeys,
  encodeReady,
  encodeTimeUp,
  encodeTransferred,
  endsAt,
  messageKinds,
} from "../../src/core/mirror/index.ts";
import { isAliveAfter } from "../../src/core/proof/index.ts";
import { mirrorConfigOf } from "../../src/core/replica/index.ts";
import type { EpochNode } from "./epoch-realm.ts";

/** What a host does around a change of epoch, as the desks of a real host do (`src/app/host/node`). */
export class EpochDuties {
  readonly #host: EpochNode;
  #announcedMs: number | undefined;
  #hasErased = false;

  constructor(host: EpochNode) {
    this.#host = host;
  }

  /** Starts over in a new epoch, or in a new life. */
  begin(): void {
    this.#announcedMs = undefined;
    this.#hasErased = false;
    void this.#makeSnapshot();
  }

  /** Stores a snapshot of the state with which the epoch began. A writer then orders a message that it has it. */
  async #makeSnapshot(): Promise<void> {
    const { store, life, world } = this.#host;
    const ended = store?.takeEnded();
    const isStopped = (): boolean => life !== this.#host.life;
    if (store === undefined || ended === undefined) return;
    const by = { isStopped, pause: () => world.scheduler.sleep(1) };
    const made = await createSnapshot(ended, store, by).catch(() => undefined);
    if (made === undefined || isStopped()) return;
    const say = (): void => {
      const { writer, stage } = this.#host;
      const { transferred } = writer?.state.membership ?? {};
      if (stage?.self === undefined || transferred?.has(stage.self) === true) return;
      if (writer?.vitals.isSigning === true)
        this.#host.order(messageKinds.transferred, encodeTransferred(made.epoch, made));
      world.later(this.#host, 2000, say);
    };
    say();
  }

  /** Orders a message when the epoch's time is up. In a quiet network the order's clock stands still without one. */
  endByTime(): void {
    const { network, world, life } = this.#host;
    const { lengthMs } = network.configuration;
    if (lengthMs === 0 || this.#host.writer === undefined) return;
    const leftMs = network.startMs + lengthMs - world.nowMs;
    const config = mirrorConfigOf(network, world.verifier);
    world.later(this.#host, Math.max(2000, leftMs), () => {
      const { writer } = this.#host;
      if (life !== this.#host.life || writer === undefined) return;
      if (endsAt(writer.state, { config, tsMs: world.nowMs }))
        this.#host.order(messageKinds.timeUp, encodeTimeUp(network.epoch));
      this.endByTime();
    });
  }

  /** Orders a message that this host is ready, if the order awaits it as a joining writer. */
  sayReady(): void {
    const { follower, member, network, world, name } = this.#host;
    const { planned, ready } = follower?.state.membership ?? { planned: [], ready: new Set() };
    const isAwaited = planned.some(({ change }) => joinerOf(change)?.nodeKey === member.nodeKey);
    if (ready.has(member.nodeKey) || !isAwaited) return;
    const wire = encodeReady(network, world.signer(`${name} node`));
    world.orderAnywhere(messageKinds.ready, wire);
  }

  look({ endingMs, next }: Pick<Membership, "endingMs" | "next">): void {
    if (endingMs !== undefined && next === undefined && endingMs !== this.#announcedMs) {
      this.#announcedMs = endingMs;
      this.#announce();
      this.#endInTime(endingMs, limits.epochEndingMs);
    }
    this.#erase();
  }

  #announce(): void {
    const { network, world, name, member } = this.#host;
    const epoch = network.epoch + 1;
    const pair = `${name} ${epoch}`;
    this.#host.keys.add(pair);
    const about = { group: network.group, epoch, nodeKey: member.nodeKey };
    const keys = { block: world.signer(`${pair} block`), cosign: world.signer(`${pair} cosign`) };
    this.#host.order(messageKinds.freshKeys, encodeFreshKeys(about, keys));
  }

  #endInTime(endingMs: number, inMs: number): void {
    const { world, epoch } = this.#host;
    world.later(this.#host, inMs, () => {
      const membership = this.#host.writer?.state.membership;
      if (membership?.endingMs !== endingMs || membership.next !== undefined) return;
      this.#host.order(messageKinds.timeUp, encodeTimeUp(epoch));
      this.#endInTime(endingMs, 2000);
    });
  }

  #erase(): void {
    const { network, head } = this.#host;
    const note = head === undefined ? undefined : readNote(head.note);
    const isBegun = note?.ok === true && note.value.checkpoint.epoch === network.epoch;
    if (network.epoch === 0 || !isBegun || this.#hasErased) return;
    this.#hasErased = true;
    this.eraseOld();
    this.#host.order(messageKinds.erased, encodeErased(network.epoch));
  }

  /** Erases the keys of past epochs, unless the present epoch uses them too. */
  eraseOld(): void {
    const { network, keys, member, world, isHoarder } = this.#host;
    if (isHoarder) return;
    const named = ({ writers }: Network): readonly string[] =>
      writers.filter(({ nodeKey }) => nodeKey === member.nodeKey).map(({ blockKey }) => blockKey);
    const now = named(network);
    const old = lineageOf(network).flatMap(named);
    for (const pair of keys) {
      const key = world.signer(`${pair} block`).publicKey;
      if (old.includes(key) && !now.includes(key)) keys.delete(pair);
    }
  }

  /**
   * Looks for living writers of the committee that administrators declared lost. If one lives, both sides get the
   * refounding document and stop ordering.
   */
  lookForTheLost(): void {
    const { network, world, state, writer } = this.#host;
    const { parent } = network;
    const refounded = parent?.at.refounded;
    if (writer === undefined || refounded === undefined) return;
    if (isContestDecided(state, refounded.document)) return;
    const here = new Set(network.writers.map(({ nodeKey }) => nodeKey));
    const lost = defined(parent, "it was founded anew").network.writers.flatMap(
      ({ nodeKey, name }) => (here.has(nodeKey) ? [] : (world.reach(this.#host, name) ?? [])),
    );
    const living = lost.find(({ head }) => isAliveAfter(network, head?.note ?? "", world.verifier));
    if (living?.head === undefined) return;
    const { document, signers } = refounded;
    for (const host of [...lost, this.#host])
      host.contest({ document, signers, note: living.head.note });
  }
}
