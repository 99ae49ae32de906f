import { kindName } from "../../src/core/accountability/index.ts";
import type { MirrorEvent } from "../../src/core/mirror/index.ts";
import type { ShareLie } from "./model.ts";
import type { ObservedWorld } from "./observed-world.ts";
import { ShareLiar } from "./steps/share-liar.ts";
import type { Replica, Submission, Tap, TapListener } from "./tap.ts";
import { isAboutShares, Transcript } from "./transcript.ts";

interface ObserverOptions {
  readonly seed: number;
  readonly lie: ShareLie | undefined;
}

/** Watches all hosts from the inside, and hands the messages of a writer that lies about shares to its liar. */
export class Observer implements TapListener {
  readonly transcript: Transcript = new Transcript();
  readonly liar: ShareLiar | undefined;
  /** What the execution guard of any host skipped. */
  readonly skipped: string[] = [];
  /** Whether an honest host has convicted the liar, which ends its part in all secrets. */
  isLiarConvicted = false;
  /** Whether an honest host has executed any evidence against the liar. */
  isLiarExposed = false;
  /** Whether a proof with a whole file in it was ordered. */
  hasOrderedFile = false;
  /** Node keys of the writers that a host has excluded from a key or an embargo. */
  readonly keyOffenders: Set<string> = new Set();
  /** Number of messages that the services of honest hosts have submitted. */
  submitted = 0;
  /** Delay of honest messages about shares, milliseconds. It lets the liar see them, and be ordered first. */
  delayMs = 0;
  readonly #world: ObservedWorld;
  readonly #tap: Tap;
  /** The updates and heights seen so far. A host that lags or restarts emits their events again. */
  readonly #timed = new Set<string>();
  #earliestOrderMs: number | undefined;

  constructor(world: ObservedWorld, tap: Tap, { seed, lie }: ObserverOptions) {
    this.#world = world;
    this.#tap = tap;
    const [name = ""] = world.model.liars;
    const options = { name, seed, tap, transcript: this.transcript };
    this.liar = lie && new ShareLiar(world, options);
    if (this.liar !== undefined && lie === "scripted shares") this.liar.strategy = {};
    tap.listen(this);
  }

  /** The replica of an honest writer that is up. */
  get replica(): Replica | undefined {
    const host = this.#world.hosts.find(({ url }) => url === this.#world.honest[0]);
    return host && this.#tap.replica(host);
  }

  onSubmit(submission: Submission): boolean {
    const isLiar = submission.host === this.liar?.host.name;
    if (!this.#world.model.liars.has(submission.host)) this.submitted++;
    if (!isAboutShares(submission)) return false;
    if (isLiar) this.liar?.onOwnMessage(submission, this.delayMs / 5);
    if (isLiar || !this.transcript.markSeen(submission.bytes)) return isLiar;
    this.transcript.add(submission);
    this.liar?.onHonestMessage();
    if (this.delayMs === 0) return false;
    this.#tap.later(this.delayMs, () => this.#tap.submit(submission, this.#world.writers));
    return true;
  }

  /** The earliest order time at which an update was accepted or a height was made since the last call. */
  takeEarliestOrderTime(): number | undefined {
    const earliestMs = this.#earliestOrderMs;
    this.#earliestOrderMs = undefined;
    return earliestMs;
  }

  #noteTime(name: string, tsMs: number | undefined): void {
    if (tsMs === undefined || this.#timed.has(name)) return;
    this.#timed.add(name);
    this.#earliestOrderMs = Math.min(this.#earliestOrderMs ?? tsMs, tsMs);
  }

  onEvent(host: string, event: MirrorEvent): void {
    if (event.type === "height") this.#noteTime(`${event.record.height}`, event.record.tsMs);
    if (event.type === "accepted") {
      const { id } = event.update;
      const known = this.#world.hosts.find(({ name }) => name === host);
      const state = known && this.#tap.replica(known)?.state;
      // An update that is no longer pending was accepted at most this late.
      this.#noteTime(id, state?.pending.get(id)?.acceptedMs ?? state?.tsMs);
    }
    if (event.type === "skipped") this.skipped.push(`${host}: ${String(event.cause?.error)}`);
    const { network } = this.#world.net.trust;
    const liar = network.writers.find(({ name }) => name === this.liar?.host.name);
    this.hasOrderedFile ||=
      event.type === "convicted" &&
      kindName(network, event.conviction.misbehaviourCode) === "false-possession";
    if (event.type === "share-fault") this.keyOffenders.add(event.culprit);
    if (host !== liar?.name && liar !== undefined) {
      this.isLiarConvicted ||=
        event.type === "convicted" && event.conviction.culprit === liar.nodeKey;
      this.isLiarExposed ||=
        this.isLiarConvicted || (event.type === "share-fault" && event.culprit === liar.nodeKey);
    }
    if (event.type !== "embargo") return;
    this.#tap.later(0, () => {
      const replica = this.#tap.replica(this.#world.host(host));
      if (replica !== undefined) this.transcript.addSeals(replica);
    });
  }
}
