import type { Source } from "./find-file.ts";
import { fetchChunks } from "./requests.ts";

/** The length of a trial, and the longest time between two; milliseconds (`docs/spec/slow-parties.md`). */
const trial = { ms: 3000, intervalMaxMs: 64_000 };
/** A later source replaces an earlier one only if it is this many times as fast. */
const margin = 1.25;

type Chunk = Uint8Array<ArrayBuffer>;

interface RaceOptions {
  readonly sources: readonly Source[];
  readonly size: number;
  readonly signal: AbortSignal;
  /** Throws unless a chunk belongs at this offset. A response that ends early gives an empty one. */
  check(offset: number, chunk: Chunk): Promise<void>;
  onError(mirror: string, error: unknown): void;
}

/** The response of one source. */
interface Feed {
  readonly source: Source;
  readonly chunks: AsyncGenerator<Chunk>;
  readonly stop: AbortController;
  /** The offset of its next chunk. */
  at: number;
  /** The bytes that it has sent since the last trial began. */
  received: number;
  isUseful?: true;
  next?: Promise<readonly [Feed, Chunk?]>;
}

/**
 * Reads a file from one source, and from time to time lets the next one run beside it. The faster one continues. So
 * does the next source if one fails, until all have failed at the same chunk.
 */
export class SourceRace {
  readonly #options: RaceOptions;
  /** Oldest first. Bound: one per source. */
  #feeds: Feed[] = [];
  /** The sources that have failed at the present offset. Bound: the sources. */
  readonly #failed = new Set<Source>();
  #offset = 0;
  #turn = 0;
  #intervalMs = trial.ms;
  #dueMs = performance.now() + trial.ms;
  #wake: (nothing: readonly []) => void = () => undefined;

  constructor(options: RaceOptions) {
    this.#options = options;
  }

  /** Yields the verified chunks in order. Each is valid until the next is requested. */
  async *chunks(): AsyncGenerator<Chunk> {
    const timer = setInterval(() => this.#wake([]), 500);
    try {
      while (this.#offset < this.#options.size && (this.#feeds[0] || this.#open())) {
        const [feed, chunk] = await this.#next();
        if (feed && this.#take(feed, chunk)) yield chunk;
      }
    } finally {
      clearInterval(timer);
      this.#keep(() => false);
    }
  }

  /** Resolves with a feed and its chunk, with a feed that has failed, or with nothing after a while. */
  #next(): Promise<readonly [Feed?, Chunk?]> {
    this.#options.signal.throwIfAborted();
    if (performance.now() >= this.#dueMs) this.#dueMs = performance.now() + this.#compare();
    return new Promise((resolve) => {
      this.#wake = resolve;
      for (const feed of this.#feeds) void this.#read(feed).then(resolve);
    });
  }

  /** Returns whether a chunk is the next one, and not one that another source has delivered. */
  #take(feed: Feed, chunk: Chunk | undefined): chunk is Chunk {
    if (chunk === undefined) {
      // A source that made progress gets another turn: its connection may only have broken.
      if (!feed.isUseful) this.#failed.add(feed.source);
      this.#keep((other) => other !== feed);
      return false;
    }
    delete feed.next;
    feed.at += chunk.length;
    if (feed.at <= this.#offset) return false;
    this.#offset = feed.at;
    feed.isUseful = true;
    this.#failed.clear();
    this.#intervalMs = Math.min(this.#intervalMs, trial.intervalMaxMs);
    return true;
  }

  #read(feed: Feed): NonNullable<Feed["next"]> {
    const { check, onError } = this.#options;
    feed.next ??= (async () => {
      try {
        const chunk: Chunk = (await feed.chunks.next()).value ?? new Uint8Array(0);
        await check(feed.at, chunk);
        return [feed, chunk];
      } catch (error) {
        if (!feed.stop.signal.aborted) onError(feed.source.mirror, error);
        return [feed];
      }
    })();
    return feed.next;
  }

  /** Returns false if no source is left. */
  #open(): boolean {
    const { sources } = this.#options;
    for (const _ of sources) {
      const source = sources[this.#turn++ % sources.length] as Source;
      if (this.#failed.has(source) || this.#feeds.some((one) => one.source === source)) continue;
      const [stop, at] = [new AbortController(), this.#offset];
      const count = (bytes: number): void => {
        feed.received += bytes;
      };
      const feed: Feed = {
        source,
        stop,
        at,
        received: 0,
        chunks: fetchChunks(source.url, at, stop.signal, count),
      };
      return this.#feeds.push(feed) > 0;
    }
    return false;
  }

  /** Stops the other feeds. */
  #keep(isKept: (feed: Feed) => boolean): void {
    for (const feed of this.#feeds) if (!isKept(feed)) feed.stop.abort();
    this.#feeds = this.#feeds.filter(isKept);
  }

  /** Begins or ends a trial. Returns the time until the next call. */
  #compare(): number {
    const leader = this.#feeds.reduce((best, feed) =>
      feed.received > margin * best.received ? feed : best,
    );
    if (this.#feeds.length === 1 || leader.received === 0) {
      leader.received = 0;
      this.#open();
      return trial.ms;
    }
    this.#keep((feed) => feed === leader);
    // A switch discards part of a chunk, so the interval has no limit until one is complete.
    this.#intervalMs *= 2;
    return this.#intervalMs / 2;
  }
}
