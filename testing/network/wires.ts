import type { HostPorts } from "../../src/app/host/node/index.ts";
import type { Author, LinkId } from "../../src/core/base/index.ts";
import { over } from "../faults/over.ts";

/** What happens to messages on their way from one writer to another. */
export interface WireFault {
  /** Milliseconds that each message takes longer. */
  readonly delayMs?: number;
  /** Holds all messages back until the fault is removed. */
  readonly isCut?: boolean;
}

/** The messages of one writer to its peers, which faults can delay or hold back. Their order stays. */
export class Wires {
  readonly #faults = new Map<Author, WireFault>();
  readonly #queues = new Map<Author, { readonly atMs: number; readonly send: () => void }[]>();
  readonly #timers = new Set<NodeJS.Timeout>();
  /** The writer died: it sends nothing more. */
  isDead = false;

  /** Sets what happens on the way to a peer; `undefined` removes the fault and delivers what was held back. */
  set(peer: Author, fault: WireFault | undefined): void {
    if (fault === undefined) this.#faults.delete(peer);
    else this.#faults.set(peer, fault);
    this.#deliver(peer);
  }

  /** Opens links that pass through these wires. */
  over(open: HostPorts["openLinks"]): HostPorts["openLinks"] {
    return async (options) => {
      const links = await open(options);
      return over(links, {
        send: (to, frame) => this.#send(to, () => links.send(to, frame)),
        broadcast: (to, frame) => {
          const isSlow = ({ peer }: LinkId): boolean => this.#isSlow(peer);
          const direct = to.filter((link) => !isSlow(link));
          if (!this.isDead && direct.length > 0) links.broadcast(direct, frame);
          for (const link of to.filter(isSlow)) this.#send(link, () => links.send(link, frame));
        },
        close: () => {
          for (const timer of this.#timers) clearTimeout(timer);
          this.#queues.clear();
          return links.close();
        },
      });
    };
  }

  /** Whether a message to the peer has to wait, for a fault or behind others that wait. */
  #isSlow(peer: Author): boolean {
    return this.#faults.has(peer) || (this.#queues.get(peer)?.length ?? 0) > 0;
  }

  #send({ peer }: LinkId, send: () => void): void {
    if (this.isDead) return;
    if (!this.#isSlow(peer)) return send();
    const queue = this.#queues.get(peer) ?? [];
    this.#queues.set(peer, queue);
    queue.push({ atMs: performance.now() + (this.#faults.get(peer)?.delayMs ?? 0), send });
    this.#deliver(peer);
  }

  /** Sends what has waited for long enough, and looks again when the next message has. */
  #deliver(peer: Author): void {
    const queue = this.#queues.get(peer) ?? [];
    const fault = this.#faults.get(peer);
    if (fault?.isCut === true) return;
    for (let first = queue[0]; first !== undefined; first = queue[0]) {
      const waitMs = fault === undefined ? 0 : first.atMs - performance.now();
      if (waitMs > 0) return this.#later(peer, waitMs);
      queue.shift();
      if (!this.isDead) first.send();
    }
  }

  #later(peer: Author, ms: number): void {
    const timer = setTimeout(() => {
      this.#timers.delete(timer);
      this.#deliver(peer);
    }, ms);
    this.#timers.add(timer);
  }
}
