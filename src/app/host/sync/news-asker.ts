import { type Fault, limits, type Result } from "../../../core/base/index.ts";
import {
  type Ask,
  type Broadcast,
  isAhead,
  type Progress,
  readProgress,
  type Told,
} from "../../../core/broadcast/index.ts";
import { read } from "../../../core/codec/index.ts";
import type { Protocol } from "../../../core/consensus/index.ts";
import { askBytes, type Reach, ServerError } from "../../shared/http/index.ts";
import type { Neighbours } from "../discovery/index.ts";
import type { Log } from "../telemetry/index.ts";
import { type News, newsShape } from "./news.ts";

/** How long a source may wait for news before it answers that there are none, seconds. */
const waitS = 20;

/** Longest time between two looks for due requests, milliseconds: with requests in flight, and without. */
const lookMs = { busy: 5000, idle: 500 };

/** Takes the answers of sources. */
export interface NewsTaker {
  readonly protocol: Protocol;
  /** How far this host is. */
  readonly progress: Progress;
  /** Group and epoch that this host follows, as a URL query. */
  readonly stage: string;
  /** Whether requests may be made now. */
  readonly mayAsk: boolean;
  /** Whether enough sources have answered since the start. */
  readonly isReady: boolean;
  /** Whether there are news for certain. A source that has none does not help. */
  readonly isBehind: boolean;
  /** Processes news. Resolves once their records are durable and their effects performed. */
  take(source: string, news: News): Promise<Result<void>>;
  /** The source has no news for this host. */
  onNothing(source: string): void;
  onSilence(source: string, error: unknown): Promise<void>;
  onFalse(source: string, fault: Fault): void;
  /** No request is in flight, and none is due. */
  onNobody(): void;
}

/** Makes the requests for news. The broadcast decides which sources to ask, and how. */
export class NewsAsker {
  readonly #broadcast: Broadcast;
  readonly #taker: NewsTaker;
  readonly #log: Log;
  /** Name under which sources keep a place for this follower; `undefined` if it needs none. */
  readonly #name: string | undefined;
  readonly #reach: Reach | undefined;
  readonly #stop = new AbortController();
  /** Bound: requests for news: *f* + 1, at most twice that, and one per announcement; each ends by its time-out. */
  readonly #asking = new Set<Promise<void>>();
  #timer: NodeJS.Timeout | undefined;

  constructor(of: {
    readonly broadcast: Broadcast;
    readonly taker: NewsTaker;
    readonly log: Log;
    /** Set if some sources are hosts that this one learnt of from others. These serve a limited number of followers. */
    readonly neighbours: Pick<Neighbours, "reach" | "followerName"> | undefined;
  }) {
    this.#reach = of.neighbours?.reach;
    this.#broadcast = of.broadcast;
    this.#taker = of.taker;
    this.#log = of.log;
    this.#name = of.neighbours?.followerName;
  }

  get signal(): AbortSignal {
    return this.#stop.signal;
  }

  /** Makes the requests that are due. */
  look(): void {
    clearTimeout(this.#timer);
    if (this.#stop.signal.aborted) return;
    const now = Date.now();
    const asks = this.#taker.mayAsk ? this.#broadcast.due(now) : [];
    for (const ask of asks) {
      const asking = this.#ask(ask).finally(() => this.#asking.delete(asking));
      this.#asking.add(asking);
    }
    if (this.#asking.size === 0) this.#taker.onNobody();
    // While requests are in flight, every event that makes another one due calls this method.
    const mostMs = this.#asking.size > 0 ? lookMs.busy : lookMs.idle;
    const inMs = Math.max(10, Math.min(this.#broadcast.wakeMs(now) - now, mostMs));
    this.#timer = setTimeout(() => this.look(), inMs);
  }

  /** Cancels all requests in flight, and makes no more. */
  abort(): void {
    this.#stop.abort();
    clearTimeout(this.#timer);
  }

  async stop(): Promise<void> {
    this.abort();
    await Promise.all(this.#asking);
  }

  async #ask(ask: Ask): Promise<void> {
    const told = await this.#tell(ask);
    if (this.#stop.signal.aborted) return;
    this.#broadcast.told(ask, told, Date.now());
    // Answers that arrive together are all counted before the next look.
    queueMicrotask(() => this.look());
  }

  async #tell(ask: Ask): Promise<Told> {
    const { source } = ask;
    try {
      const bytes = await this.#bytesOf(ask);
      return ask.how === "lazy"
        ? this.#onProgress(source, bytes)
        : await this.#onNews(source, bytes);
    } catch (error) {
      if (this.#stop.signal.aborted) return "silent";
      if (error instanceof ServerError && error.code === "NO_PLACE") return "full";
      this.#log.debug({ source, reason: String(error) }, "follow: no answer");
      await this.#taker.onSilence(source, error);
      return "silent";
    }
  }

  #onProgress(source: string, bytes: Uint8Array): Told {
    const ahead = readProgress(bytes);
    if (!ahead.ok) return this.#onFalse(source, ahead.error);
    return isAhead(ahead.value, this.#taker.progress)
      ? { ahead: ahead.value }
      : this.#onNothing(source);
  }

  async #onNews(source: string, bytes: Uint8Array): Promise<Told> {
    const { protocol, progress: before } = this.#taker;
    const news = read(bytes, newsShape(protocol), "answer");
    if (!news.ok) return this.#onFalse(source, news.error);
    if (protocol.isEmptyRange(news.value.range) && news.value.note === null)
      return this.#onNothing(source);
    const taken = await this.#taker.take(source, news.value);
    if (!taken.ok) return this.#onFalse(source, taken.error);
    return isAhead(this.#taker.progress, before) ? "news" : "nothing";
  }

  #onNothing(source: string): Told {
    this.#taker.onNothing(source);
    return this.#taker.isBehind ? "silent" : "nothing";
  }

  #onFalse(source: string, fault: Fault): Told {
    this.#taker.onFalse(source, fault);
    return "false";
  }

  #bytesOf({ source, how }: Ask): Promise<Uint8Array> {
    const { progress, stage } = this.#taker;
    const { commit, size, leaseS } = progress;
    const after = `after=${commit}&size=${size}&lease=${leaseS}&${stage}`;
    const tell = how === "lazy" ? "&tell=progress" : "";
    const place = how === "now" || this.#name === undefined ? "" : `&by=${this.#name}`;
    // The first answers after a start should come at once: they show that sources are there. Hosts that all lack the same
    // would wait for one another.
    const { isReady, isBehind } = this.#taker;
    const wait = how === "now" || !isReady || isBehind ? 0 : waitS;
    const url = `${source}/.smalti/v1/commits?${after}&wait=${wait}${tell}${place}`;
    return askBytes(url, limits.frameBytesMax, {
      signal: this.#stop.signal,
      timeoutMs: (wait + 15) * 1000,
      reach: this.#reach,
    });
  }
}
