import type { Segment } from "../../../core/consensus/index.ts";
import { linkedAbort } from "../../shared/http/index.ts";
import type { BatchPosition } from "./append-once.ts";

/** Batches in flight at first, and at most. Hosts remember 64 numbers of each client. */
const windowLimits = { first: 8, max: 48 };
/** The window shrinks if a batch takes longer than this many milliseconds, so that none reaches a timeout. */
const latencyMaxMs = 7000;

/** The messages of one record, and how far they have come. */
export interface Batch {
  readonly segment: Segment;
  /** Whether a failed call gave it its number. It may then be ordered before batches that now precede it. */
  readonly isResumed: boolean;
  sequence: number | undefined;
  position: BatchPosition | undefined;
}

/** What one writer did with a batch. */
export type Attempt = {
  readonly writer: string;
  readonly tookMs: number;
  /** How many batches were in flight with it when it was sent, itself included. */
  readonly depth: number;
} & (
  | {
      readonly position: BatchPosition | "used";
      readonly mayChain: boolean;
      readonly isOutpaced?: boolean;
    }
  | { readonly error: unknown }
);

interface PipelineDeps {
  /** Takes the number after the last one that was taken. */
  readonly nextSequence: () => number;
  /** Sends a batch as a chained record. Never rejects. */
  readonly sendChained: (
    batch: Batch,
    options: { readonly depth: number; readonly signal: AbortSignal },
  ) => Promise<Attempt>;
}

/**
 * Sends the batches of ordered calls ahead of their turn, as chained records: the network ignores one unless its
 * predecessor is ordered, so no writer can reorder them. After any failure, the first batch goes on alone, and the
 * others are sent again (go-back-N).
 */
export class Pipeline {
  readonly #deps: PipelineDeps;
  /** Batches without a position, in call order. Bound: those of the queued calls. */
  readonly #queue = new Set<Batch>();
  /** Attempts that were started ahead. Bound: the window. */
  readonly #early = new Map<Batch, { readonly attempt: Promise<Attempt>; abort(): void }>();
  /** It stays 1 until a writer says that the network accepts chained records. */
  #window = 1;

  constructor(deps: PipelineDeps) {
    this.#deps = deps;
  }

  /** Queues the batches of a call. */
  add(batches: readonly Batch[]): void {
    for (const batch of batches) this.#queue.add(batch);
    this.#fill();
  }

  /** Removes batches that are ordered, or whose call has failed. */
  remove(batches: readonly Batch[]): void {
    for (const batch of batches) {
      this.#queue.delete(batch);
      this.#early.delete(batch);
    }
  }

  /** Starts the turn of the first batch, which has its number. Returns its attempt if it was sent ahead. */
  begin(batch: Batch): Promise<Attempt> | undefined {
    this.#fill();
    return this.#early.get(batch)?.attempt;
  }

  /** Whether a batch was ever sent as the successor of the first one. */
  get isFirstFollowed(): boolean {
    const [, second] = this.#queue;
    return second?.sequence !== undefined && !second.isResumed;
  }

  /** Adapts the window to the result of an attempt of the first batch. */
  record(attempt: Attempt): void {
    if ("error" in attempt || attempt.position === "used") {
      for (const { abort } of this.#early.values()) abort();
      this.#early.clear();
      this.#window = 1;
    } else this.#window = attempt.mayChain ? nextWindow(this.#window, attempt) : 1;
  }

  #fill(): void {
    let previous: Batch | undefined;
    let depth = 0;
    for (const batch of this.#queue) {
      if (++depth > this.#window || batch.isResumed) return;
      if (previous !== undefined && !this.#sendAhead(batch, previous, depth)) return;
      previous = batch;
    }
  }

  /** Sends a batch unless it is in flight. Returns false if it cannot be chained to `previous`. */
  #sendAhead(batch: Batch, previous: Batch, depth: number): boolean {
    if (this.#early.has(batch)) return true;
    if (previous.sequence === undefined) return false;
    batch.sequence ??= this.#deps.nextSequence();
    if (batch.sequence !== previous.sequence + 1) return false;
    const { signal, abort } = linkedAbort(undefined);
    this.#early.set(batch, { attempt: this.#deps.sendChained(batch, { depth, signal }), abort });
    return true;
  }
}

/** Returns the window after a batch was confirmed. It doubles with every full window, but only while it is used. */
function nextWindow(window: number, { depth, tookMs }: Attempt): number {
  const grown = 2 * depth >= window ? Math.max(windowLimits.first, window + 1) : window;
  const sustainable = Math.floor((depth * latencyMaxMs) / tookMs);
  const limit = tookMs > latencyMaxMs / 2 ? sustainable : windowLimits.max;
  return Math.max(1, Math.min(grown, limit, windowLimits.max));
}
