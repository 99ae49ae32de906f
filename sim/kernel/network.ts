import { type Author, limits, type Prng } from "../../src/core/base/index.ts";
import { type Flow, Lines } from "./lines.ts";
import type { Scheduler } from "./scheduler.ts";

/** A running host as its links see it. */
export interface Endpoint {
  readonly id: string;
  readonly author: Author;
  /** `session` distinguishes this connection from earlier ones with the peer. */
  up(peer: Author, session: number): void;
  down(peer: Author): void;
  /** `isFromTwin`: the second copy of a Byzantine writer sent it. Only other Byzantine writers use this. */
  frame(peer: Author, frame: Uint8Array, isFromTwin: boolean): void;
}

interface Link {
  readonly ends: readonly [string, string];
  /** Number of times the link broke. Frames in flight at a break never arrive. */
  generation: number;
  isUp: boolean;
  /** Direction `from>to` → arrival time of its last frame. */
  readonly lastMs: Map<string, number>;
  /** Sender → frames that a blocked path holds back, in order. */
  readonly queued: Map<string, FrameInFlight[]>;
  /** Sender → its direction of the present connection. */
  readonly flows: Map<string, Flow>;
}

interface FrameInFlight extends Payload {
  readonly from: string;
  readonly to: string;
}

interface Payload {
  readonly frame: Uint8Array;
  readonly isFromTwin: boolean;
}

/** Conditions of the network. They may change at any time. */
export interface NetworkConditions {
  /** Mean one-way delay, milliseconds. */
  delayMs: number;
  /** Probability of an additional delay of up to one second. */
  tail: number;
  /** Probability that a frame clogs its path for up to five seconds. */
  clog: number;
  /** Probability that a frame breaks its link, which loses everything in flight. */
  cut: number;
}

const healthy: NetworkConditions = { delayMs: 10, tail: 0, clog: 0, cut: 0 };

/** A link that stays blocked for this long breaks, milliseconds. */
const idleTimeoutMs = 5000;

/** A frame in flight, for timelines and checks. */
export interface FrameEvent {
  readonly from: string;
  readonly to: string;
  readonly frame: Uint8Array;
  readonly sentMs: number;
  readonly arrivesMs: number;
}

/**
 * Links between endpoints with the guarantees of the transport: authenticated, in order, whole frames. Anything else
 * may happen: delays with a heavy tail, clogs, breaks, and partitions of any shape, in one direction or both. Frames
 * queue on the hosts' lines.
 */
export class SimNetwork {
  readonly #scheduler: Scheduler;
  readonly #random: Prng;
  readonly #endpoints = new Map<string, Endpoint>();
  readonly #authors = new Map<string, Author>();
  readonly #links = new Map<string, Link>();
  /** Directions `from>to` that carry nothing. */
  readonly #blocked = new Set<string>();
  readonly lines: Lines;
  conditions: NetworkConditions = { ...healthy };
  onFrame: (event: FrameEvent) => void = () => undefined;
  onDelivered: (from: string, to: string, frame: Uint8Array) => void = () => undefined;
  frames = 0;

  constructor(scheduler: Scheduler, random: Prng) {
    this.#scheduler = scheduler;
    this.#random = random;
    this.lines = new Lines(scheduler);
  }

  attach(endpoint: Endpoint): void {
    this.#endpoints.set(endpoint.id, endpoint);
    this.#authors.set(endpoint.id, endpoint.author);
    for (const other of this.#endpoints.values()) this.#dial(endpoint.id, other.id, 100);
  }

  /** Removes a host that died or stopped. Its links break, so its peers notice. */
  detach(id: string): void {
    this.#endpoints.delete(id);
    for (const link of this.#links.values()) if (link.ends.includes(id)) this.#break(link);
  }

  /** Blocks one direction. A link that is still blocked after {@link idleTimeoutMs} breaks. */
  block(from: string, to: string): void {
    this.#blocked.add(`${from}>${to}`);
    const link = this.#link(from, to);
    const { generation } = link;
    this.#scheduler.after(idleTimeoutMs, () => {
      if (this.#isBlocked(from, to) && link.generation === generation) this.#break(link);
    });
  }

  heal(): void {
    this.#blocked.clear();
    this.conditions = { ...healthy };
    const ids = [...this.#endpoints.keys()];
    for (const [i, a] of ids.entries()) for (const b of ids.slice(i + 1)) this.#dial(a, b, 10);
  }

  unblock(from: string, to: string): void {
    this.#blocked.delete(`${from}>${to}`);
  }

  /** Breaks the link to `peer` and reconnects after `forMs` at the earliest. */
  ban(id: string, peer: Author, forMs: number): void {
    for (const link of this.#links.values()) {
      const other = link.ends.find((end) => end !== id);
      if (!link.ends.includes(id) || this.#endpoints.get(other ?? "")?.author !== peer) continue;
      this.#break(link, forMs);
    }
  }

  /** Sends a frame, unless the connection `session` has ended. */
  send(
    from: string,
    to: Author,
    payload: Payload & { readonly extraMs: number; readonly session: number },
  ): void {
    for (const link of this.#links.values()) {
      if (!link.isUp || link.generation !== payload.session || !link.ends.includes(from)) continue;
      const other = link.ends[0] === from ? link.ends[1] : link.ends[0];
      if (this.#endpoints.get(other)?.author === to)
        this.#transmit(link, { from, to: other, ...payload }, payload.extraMs);
    }
  }

  #transmit(link: Link, inFlight: FrameInFlight, extraMs: number): void {
    const { from, to, frame } = inFlight;
    this.frames++;
    const flow = link.flows.get(from) ?? this.lines.open(from, to);
    link.flows.set(from, flow);
    const isOverfull = flow.queuedBytes > limits.peerQueueBytesMax;
    if (this.#random.chance(this.conditions.cut) || isOverfull) return this.#break(link);
    flow.send(frame.length, (inMs, isLast) => {
      if (isLast) this.#propagate(link, inFlight, inMs + extraMs);
    });
  }

  #flowsTo(from: string, to: Author): readonly Flow[] {
    return [...this.#links.values()].flatMap(({ ends, flows }) => {
      const isToPeer = ends.some((end) => end !== from && this.#authors.get(end) === to);
      return (isToPeer && flows.get(from)) || [];
    });
  }

  /** Bytes that wait in a host's queue for a peer. */
  queuedBytes(from: string, to: Author): number {
    return this.#flowsTo(from, to).reduce((sum, flow) => sum + flow.queuedBytes, 0);
  }

  /** Resolves once the line has taken what is queued for a peer now, or the link has broken. */
  async whenSent(from: string, to: Author): Promise<void> {
    const [flow] = this.#flowsTo(from, to);
    let isSent = false;
    flow?.send(0, () => {
      isSent = true;
    });
    while (!isSent && (flow?.queuedBytes ?? 0) > 0) await this.#scheduler.sleep(100);
  }

  /** A frame has entered the line, and needs `extraMs` more than the path takes. */
  #propagate(link: Link, inFlight: FrameInFlight, extraMs: number): void {
    const { from, to, frame } = inFlight;
    const { clog } = this.conditions;
    const direction = `${from}>${to}`;
    const clogMs = this.#random.chance(clog) ? this.#random.below(5000) : 0;
    const delayMs = this.delayMs() + clogMs + extraMs;
    const now = this.#scheduler.nowMs;
    const arrivesMs = Math.max((link.lastMs.get(direction) ?? 0) + 0.001, now + delayMs);
    link.lastMs.set(direction, arrivesMs);
    this.onFrame({ from, to, frame, sentMs: now, arrivesMs });
    this.#arrive(link, inFlight, arrivesMs);
  }

  #arrive(link: Link, inFlight: FrameInFlight, atMs: number): void {
    const { generation } = link;
    this.#scheduler.after(atMs - this.#scheduler.nowMs, () => {
      if (link.generation !== generation) return;
      const queued = link.queued.get(inFlight.from) ?? [];
      // A blocked path holds its frames in order. They arrive once it is free, unless the link breaks.
      if (queued.length === 0 && !this.#isBlocked(inFlight.from, inFlight.to))
        return this.#deliver(inFlight);
      queued.push(inFlight);
      link.queued.set(inFlight.from, queued);
      if (queued.length === 1) this.#release(link, inFlight.from);
    });
  }

  #release(link: Link, from: string): void {
    const { generation } = link;
    this.#scheduler.after(100, () => {
      if (link.generation !== generation) return;
      const queued = link.queued.get(from) ?? [];
      for (let next = queued[0]; next !== undefined; next = queued[0]) {
        if (link.generation !== generation) return;
        if (this.#isBlocked(next.from, next.to)) return this.#release(link, from);
        queued.shift();
        this.#deliver(next);
      }
    });
  }

  #deliver({ from, to, frame, isFromTwin }: FrameInFlight): void {
    const sender = this.#endpoints.get(from);
    this.onDelivered(from, to, frame);
    if (sender !== undefined) this.#endpoints.get(to)?.frame(sender.author, frame, isFromTwin);
  }

  /** Draws a one-way delay, milliseconds. */
  delayMs(): number {
    const { delayMs, tail } = this.conditions;
    const u = (this.#random.below(1_000_000) + 1) / 1_000_001;
    return (
      delayMs * (0.5 - 0.5 * Math.log(u)) +
      (this.#random.chance(tail) ? this.#random.below(1000) : 0)
    );
  }

  /** Whether the path is blocked in at least one direction. */
  isCut(from: string, to: string): boolean {
    return this.#isBlocked(from, to) || this.#isBlocked(to, from);
  }

  #isBlocked(from: string, to: string): boolean {
    return this.#blocked.has(`${from}>${to}`);
  }

  #link(a: string, b: string): Link {
    const ends = a < b ? ([a, b] as const) : ([b, a] as const);
    const key = ends.join("-");
    let link = this.#links.get(key);
    if (link === undefined) {
      link = {
        ends,
        generation: 0,
        isUp: false,
        lastMs: new Map(),
        queued: new Map(),
        flows: new Map(),
      };
      this.#links.set(key, link);
    }
    return link;
  }

  #dial(a: string, b: string, backoffMs: number): void {
    if (a === b || this.#endpoints.get(a)?.author === this.#endpoints.get(b)?.author) return;
    const link = this.#link(a, b);
    this.#scheduler.after(this.delayMs() + this.#random.below(backoffMs), () => {
      const [first, second] = [this.#endpoints.get(a), this.#endpoints.get(b)];
      if (first === undefined || second === undefined || link.isUp) return;
      if (this.#isBlocked(a, b) || this.#isBlocked(b, a))
        return this.#dial(a, b, Math.min(backoffMs * 2, idleTimeoutMs));
      link.isUp = true;
      first.up(second.author, link.generation);
      second.up(first.author, link.generation);
    });
  }

  #break(link: Link, redialMs = 100): void {
    if (!link.isUp) return;
    link.isUp = false;
    link.queued.clear();
    for (const flow of link.flows.values()) flow.close();
    link.flows.clear();
    link.generation++;
    const [a, b] = link.ends;
    for (const [self, other] of [
      [a, b],
      [b, a],
    ] as const) {
      const peer = this.#authors.get(other);
      if (peer !== undefined) this.#endpoints.get(self)?.down(peer);
    }
    this.#scheduler.after(redialMs, () => this.#dial(a, b, 100));
  }
}
