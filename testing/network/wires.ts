import type { HostPorts } from "../../src/app/host/node/index.ts";
import type { Author, LinkId } from "../../src/core/base/index.ts";
import { override } from "../faults/override.ts";

/** A fault of the link from one writer to another. */
export interface WireFault {
  /** Extra delay of each message, milliseconds. */
  readonly delayMs?: number;
  /** Holds all messages back until the fault is removed. */
  readonly isCut?: boolean;
}

/** The outgoing messages of one writer, which faults can delay or hold back. Their order is preserved. */
export class FaultyLinks {
  readonly #faults = new Map<Author, WireFault>();
  readonly #queues = new Map<Author, { readonly atMs: number; readonly send: () => void }[]>();
  readonly #timers = new Set<NodeJS.Timeout>();
  /** The writer was killed: it sends nothing more. */
  isDead = false;

  /** Sets the fault of the link to a peer; `undefined` removes it and delivers what was held back. */
  set(peer: Author, fault: WireFault | undefined): void {
    if (fault === undefined) this.#faults.delete(peer);
    else this.#faults.set(peer, fault);
    this.#deliver(peer);
  }

  /** Wraps `open`, so that its links are subject to these faults. */
  wrap(open: HostPorts["openLinks"]): HostPorts["openLinks"] {
    return async (options) => {
      const links = await open(options);
      return override(links, {
        send: (to, frame) => this.#send(to, () => links.send(to, frame)),
        broadcast: (to, frame) => {
          const mustQueue = ({ peer }: LinkId): boolean => this.#mustQueue(peer);
          const direct = to.filter((link) => !mustQueue(link));
          if (!this.isDead && direct.length > 0) links.broadcast(direct, frame);
          for (const link of to.filter(mustQueue)) this.#send(link, () => links.send(link, frame));
        },
        close: () => {
          for (const timer of this.#timers) clearTimeout(timer);
          this.#queues.clear();
          return links.close();
        },
      });
    };
  }

  /** Whether a message to the peer must be queued, because of a fault or behind other queued messages. */
  #mustQueue(peer: Author): boolean {
    return this.#faults.has(peer) || (this.#queues.get(peer)?.length ?? 0) > 0;
  }

  #send({ peer }: LinkId, send: () => void): void {
    if (this.isDead) return;
    if (!this.#mustQueue(peer)) return send();
    const queue = this.#queues.get(peer) ?? [];
    this.#queues.set(peer, queue);
    queue.push({ atMs: performance.now() + (this.#faults.get(peer)?.delayMs ?? 0), send });
    this.#deliver(peer);
  }

  /** Sends the messages that are due, and sets a timer for the next one. */
  #deliver(peer: Author): void {
    const queue = this.#queues.get(peer) ?? [];
    const fault = this.#faults.get(peer);
    if (fault?.isCut === true) return;
    for (let first = queue[0]; first !== undefined; first = queue[0]) {
      const waitMs = fault === undefined ? 0 : first.atMs - performance.now();
      if (waitMs > 0) return this.#deliverAfter(peer, waitMs);
      queue.shift();
      if (!this.isDead) first.send();
    }
  }

  #deliverAfter(peer: Author, ms: number): void {
    const timer = setTimeout(() => {
      this.#timers.delete(timer);
      this.#deliver(peer);
    }, ms);
    this.#timers.add(timer);
  }
}
