import type { HostStore } from "../../src/app/host/store/index.ts";
import { isContestDecided, readContest } from "../../src/app/host/store/index.ts";
import type { Service } from "../../src/app/shared/async/index.ts";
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
  endsAt,
  messageKinds,
} from "../../src/core/mirror/index.ts";
import { isAliveAfter } from "../../src/core/proof/index.ts";
import { mirrorConfigOf } from "../../src/core/replica/index.ts";
import type { EpochNode } from "./epoch-world-context.ts";

/**
 * Stands in for the services of a real host that use key files and the operator's settings. The walk runs the real ones.
 */
export class EpochServices {
  readonly #host: EpochNode;
  #announcedMs: number | undefined;
  #hasErased = false;

  constructor(host: EpochNode) {
    this.#host = host;
  }

  /** Resets the services for a new epoch, or after a restart. */
  begin(): void {
    this.#announcedMs = undefined;
    this.#hasErased = false;
    this.#host.world.later(this.#host, 50, () => this.#poll());
  }

  /** Runs the services that poll, until the host leaves the epoch. */
  #poll(): void {
    this.#announceReady();
    this.#probeLostCommittee();
    this.#host.world.later(this.#host, 250, () => this.#poll());
  }

  /** Copies certificates out of the state every second, and when the epoch is left. */
  copier({ copies }: HostStore): Service {
    const { world, network } = this.#host;
    let running = Promise.resolve();
    const copy = (): Promise<void> =>
      (running = running.then(() => copies.update(network)).catch(() => undefined));
    const repeat = (): void => world.later(this.#host, 1000, () => void copy().then(repeatIfOpen));
    const { incarnation } = this.#host;
    const repeatIfOpen = (): void => void (incarnation === this.#host.incarnation && repeat());
    const stop = async (): Promise<void> => {
      if (this.#host.isUp) await copy().then(() => copies.close());
    };
    return { start: repeat, stop };
  }

  /** Submits a message when the epoch's time is up. In an idle network, order time does not advance without one. */
  scheduleTimeUp(): void {
    const { network, world, incarnation } = this.#host;
    const { lengthMs } = network.configuration;
    if (lengthMs === 0 || this.#host.writer === undefined) return;
    const remainingMs = network.startMs + lengthMs - world.nowMs;
    const config = mirrorConfigOf(network, world.verifier);
    world.later(this.#host, Math.max(2000, remainingMs), () => {
      const { writer } = this.#host;
      if (incarnation !== this.#host.incarnation || writer === undefined) return;
      if (endsAt(writer.state, { config, tsMs: world.nowMs }))
        this.#host.submitControl(messageKinds.timeUp, encodeTimeUp(network.epoch));
      this.scheduleTimeUp();
    });
  }

  /** Announces that this host is ready, if a planned change awaits it as a joining writer. */
  #announceReady(): void {
    const { follower, member, network, world, name } = this.#host;
    const { planned, ready } = follower?.state.membership ?? { planned: [], ready: new Set() };
    const isAwaited = planned.some(({ change }) => joinerOf(change)?.nodeKey === member.nodeKey);
    if (ready.has(member.nodeKey) || !isAwaited || !this.#host.isCurrent) return;
    const wire = encodeReady(network, world.signer(`${name} node`));
    world.submitToAll(messageKinds.ready, wire);
  }

  /** Announces new keys if the epoch is ending, and erases the old ones once the next epoch has begun. */
  reconcile({ endingMs, next }: Pick<Membership, "endingMs" | "next">): void {
    if (endingMs !== undefined && next === undefined && endingMs !== this.#announcedMs) {
      this.#announcedMs = endingMs;
      this.#announceKeys();
      this.#scheduleEndingTimeout(endingMs, limits.epochEndingMs);
    }
    this.#erase();
  }

  #announceKeys(): void {
    const { network, world, name, member } = this.#host;
    const epoch = network.epoch + 1;
    const pair = `${name} ${epoch}`;
    this.#host.keys.add(pair);
    const subject = { group: network.group, epoch, nodeKey: member.nodeKey };
    const keys = { block: world.signer(`${pair} block`), cosign: world.signer(`${pair} cosign`) };
    this.#host.submitControl(messageKinds.freshKeys, encodeFreshKeys(subject, keys));
  }

  #scheduleEndingTimeout(endingMs: number, inMs: number): void {
    const { world, epoch } = this.#host;
    world.later(this.#host, inMs, () => {
      const membership = this.#host.writer?.state.membership;
      if (membership?.endingMs !== endingMs || membership.next !== undefined) return;
      this.#host.submitControl(messageKinds.timeUp, encodeTimeUp(epoch));
      this.#scheduleEndingTimeout(endingMs, 2000);
    });
  }

  #erase(): void {
    const { network, head } = this.#host;
    const note = head === undefined ? undefined : readNote(head.note);
    const hasBegun = note?.ok === true && note.value.checkpoint.epoch === network.epoch;
    if (network.epoch === 0 || !hasBegun || this.#hasErased) return;
    this.#hasErased = true;
    this.eraseOld();
    this.#host.submitControl(messageKinds.erased, encodeErased(network.epoch));
  }

  /** Erases the keys of past epochs, unless the present epoch uses them too. */
  eraseOld(): void {
    const { network, keys, member, world, keepsOldKeys } = this.#host;
    if (keepsOldKeys) return;
    const blockKeys = ({ writers }: Network): readonly string[] =>
      writers.filter(({ nodeKey }) => nodeKey === member.nodeKey).map(({ blockKey }) => blockKey);
    const current = blockKeys(network);
    const old = lineageOf(network).flatMap(blockKeys);
    for (const pair of keys) {
      const key = world.signer(`${pair} block`).publicKey;
      if (old.includes(key) && !current.includes(key)) keys.delete(pair);
    }
  }

  /**
   * Probes for running writers of the committee that the administrators declared lost. If one runs, both sides get the
   * refounding document and stop ordering.
   */
  #probeLostCommittee(): void {
    const { network, world, state, writer } = this.#host;
    const { parent } = network;
    const refounded = parent?.at.refounded;
    if (refounded === undefined || (writer === undefined && readContest(state) === undefined))
      return;
    if (isContestDecided(state, refounded.document)) return;
    const members = new Set(network.writers.map(({ nodeKey }) => nodeKey));
    const lost = defined(parent, "a refounded network has a parent").network.writers.flatMap(
      ({ nodeKey, name }) =>
        members.has(nodeKey) ? [] : (world.links.findReachable(this.#host, name) ?? []),
    );
    const survivor = lost.find(({ head }) =>
      isAliveAfter(network, head?.note ?? "", world.verifier),
    );
    if (survivor?.head === undefined) return;
    const { document, signers } = refounded;
    for (const host of [...lost, this.#host])
      host.contest({ document, signers, note: survivor.head.note });
  }
}
