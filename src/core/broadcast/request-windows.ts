import { type Author, assert } from "../base/index.ts";

/** Longest time after which a request counts as lost, milliseconds. */
const timeoutMsMax = 30_000;

/** A response that takes longer than `ms` suggests a full line, for `lastsMs`. */
const slowResponse = { ms: 500, lastsMs: 10_000 };

interface Window {
  slow?: { readonly tookMs: number; readonly untilMs: number };
  /** Requests without a response, up to the size of the window. */
  open: number;
  timeoutMs: number;
  /** When the last request was sent, and the last one that fitted the window. */
  sentMs: number;
  filledMs: number;
}

/**
 * Limits the unanswered requests to each peer (`dag.md` §10). A link cannot cancel a response, so retries by a timer
 * alone would fill a slow line with copies, which cause more retries. A peer may also drop a request, so a full window
 * admits another one after a timeout that adapts to the peer.
 */
export class RequestWindows {
  /** Bound: one per writer. */
  readonly #windows = new Map<Author, Window>();
  readonly #size: number;
  readonly #timeoutMs: number;
  #nowMs = 0;

  constructor({ size, timeoutMs }: { readonly size: number; readonly timeoutMs: number }) {
    assert(size > 0 && timeoutMs > 0, "a window admits a request, and waits for its response");
    [this.#size, this.#timeoutMs] = [size, timeoutMs];
  }

  advance(nowMs: number): void {
    this.#nowMs = nowMs;
  }

  /** Whether a peer may get a request now. If not, it is `overdue` once it has been silent for the initial timeout. */
  stateOf(peer: Author): "open" | "full" | "overdue" {
    const window = this.#windows.get(peer);
    if (window === undefined || window.open < this.#size) return "open";
    if (this.#nowMs >= window.sentMs + window.timeoutMs) return "open";
    return this.#nowMs >= window.filledMs + this.#timeoutMs ? "overdue" : "full";
  }

  onRequest(peer: Author): void {
    assert(this.stateOf(peer) === "open", "a request fits the window of its peer");
    const window: Window = this.#windows.get(peer) ?? {
      open: 0,
      timeoutMs: this.#timeoutMs,
      sentMs: 0,
      filledMs: 0,
    };
    this.#windows.set(peer, window);
    window.sentMs = this.#nowMs;
    if (window.open === this.#size) window.timeoutMs = Math.min(timeoutMsMax, 2 * window.timeoutMs);
    else [window.open, window.filledMs] = [window.open + 1, this.#nowMs];
  }

  onResponse(peer: Author): void {
    const window = this.#windows.get(peer);
    if (window === undefined || window.open === 0) return;
    window.open--;
    const tookMs = this.#nowMs - window.filledMs;
    if (tookMs > slowResponse.ms)
      window.slow = { tookMs, untilMs: this.#nowMs + slowResponse.lastsMs };
    window.timeoutMs = Math.min(
      timeoutMsMax,
      Math.max(this.#timeoutMs, 2 * tookMs, window.timeoutMs / 2),
    );
  }

  /** How long messages seem to queue on this host's own line, or 0. More than `f` peers must be that slow. */
  queueingMs(f: number): number {
    const delays: number[] = [];
    for (const { slow } of this.#windows.values())
      if (slow !== undefined && this.#nowMs < slow.untilMs) delays.push(slow.tookMs);
    // Each is measured from the last request of its window.
    return Math.min(slowResponse.lastsMs, this.#size * (delays.sort((a, b) => b - a)[f] ?? 0));
  }

  forget(peer: Author): void {
    this.#windows.delete(peer);
  }
}
