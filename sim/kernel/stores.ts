import { compareText, type Prng } from "../../src/core/base/index.ts";
import { stateKeys } from "../../src/core/mirror/index.ts";
import type { FrozenState, StateStore, StateValue } from "../../src/io/ports/index.ts";

type Batch = readonly (readonly [string, Uint8Array | undefined])[];

function put(map: Map<string, Uint8Array>, key: string, value: Uint8Array | undefined): void {
  if (value === undefined) map.delete(key);
  else map.set(key, value);
}

/** A state store with write-behind. Batches are visible at once; a power cut loses some of the newest. */
export class SimStateStore implements StateStore {
  #entries = new Map<string, Uint8Array>();
  #durable = new Map<string, Uint8Array>();
  #pending: Batch[] = [];
  #sorted: string[] | undefined;
  readonly #defer: (work: () => void) => void;
  /** Called after the writes of executed batches. */
  onStateWritten: (() => void) | undefined;

  /** `defer` schedules the write-behind some time after a write. */
  constructor(defer: (work: () => void) => void) {
    this.#defer = defer;
  }

  get(key: string): Uint8Array | undefined {
    return this.#entries.get(key);
  }

  /** The value that survives any power cut. */
  durableValue(key: string): Uint8Array | undefined {
    return this.#durable.get(key);
  }

  write(...parts: readonly Iterable<readonly [string, StateValue]>[]): void {
    const batch: Batch = parts
      .flatMap((entries) => [...entries])
      .map(([key, value]) => [key, typeof value === "function" ? value() : value]);
    for (const [key, value] of batch) {
      if (this.#entries.has(key) !== (value !== undefined)) this.#sorted = undefined;
      put(this.#entries, key, value);
    }
    this.#pending.push(batch);
    if (this.#pending.length === 1) this.#defer(() => this.#flush(this.#pending.length));
    if (this.onStateWritten && batch.some(([key]) => key === stateKeys.mirror))
      this.onStateWritten();
  }

  #flush(batches: number): void {
    for (const batch of this.#pending.splice(0, batches))
      for (const [key, value] of batch) put(this.#durable, key, value);
  }

  *range(range: {
    readonly start: string;
    readonly end: string;
    readonly reverse?: boolean;
    readonly limit?: number;
  }): Iterable<readonly [string, Uint8Array]> {
    this.#sorted ??= [...this.#entries.keys()].sort(compareText);
    const keys = this.#sorted.slice(
      lowerBound(this.#sorted, range.start),
      lowerBound(this.#sorted, range.end),
    );
    if (range.reverse === true) keys.reverse();
    for (const key of keys.slice(0, range.limit ?? keys.length)) {
      const value = this.#entries.get(key);
      if (value !== undefined) yield [key, value];
    }
  }

  keys(range: { readonly start: string; readonly end: string }): readonly string[] {
    return Array.from(this.range(range), ([key]) => key);
  }

  drained(): Promise<void> {
    return Promise.resolve();
  }

  async flushed(): Promise<void> {
    this.#flush(this.#pending.length);
  }

  async frozen(): Promise<FrozenState> {
    const entries = [...this.#entries].sort(([a], [b]) => compareText(a, b));
    return {
      range: ({ start, end }) => entries.filter(([key]) => key >= start && key < end),
      close: () => undefined,
    };
  }

  async close(): Promise<void> {
    await this.flushed();
  }

  /** Returns the entries that all hosts at one commit must share, as one text. */
  image(): string {
    const isShared = (key: string): boolean => !/^(meta\/|[bckrv]\/)/.test(key);
    const keys = [...this.#entries.keys()].filter(isShared).sort(compareText);
    return keys
      .map((key) => `${key}=${Buffer.from(this.#entries.get(key) ?? []).toString("hex")}`)
      .join("\n");
  }

  /** Cuts the power: a random prefix of the pending batches survives, each of them whole. */
  powerCut(random: Prng): void {
    this.#flush(random.below(this.#pending.length + 1));
    this.#pending = [];
    this.#entries = new Map(this.#durable);
    this.#sorted = undefined;
  }

  clear(): void {
    this.#entries.clear();
    this.#durable.clear();
    this.#pending = [];
    this.#sorted = undefined;
  }

  backup(): ReadonlyMap<string, Uint8Array> {
    return new Map(this.#durable);
  }

  restore(backup: ReadonlyMap<string, Uint8Array>): void {
    this.clear();
    for (const [key, value] of backup) {
      this.#entries.set(key, value);
      this.#durable.set(key, value);
    }
  }
}

function lowerBound(sorted: readonly string[], key: string): number {
  let [low, high] = [0, sorted.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if ((sorted[middle] ?? "") < key) low = middle + 1;
    else high = middle;
  }
  return low;
}
