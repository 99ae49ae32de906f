import type { Fault, Result } from "../../../core/base/index.ts";
import {
  type Broadcast,
  isAhead,
  type Progress,
  readProgress,
  type SourceRequest,
  type SourceResult,
} from "../../../core/broadcast/index.ts";
import { read } from "../../../core/codec/index.ts";
import type { Protocol } from "../../../core/consensus/index.ts";
import { call, commitsEndpoint, type FollowedEpoch } from "../../shared/api/index.ts";
import { AdaptiveDeadline, ServerError, type SsrfGuard } from "../../shared/http/index.ts";
import type { Neighbours } from "../discovery/index.ts";
import type { Log } from "../telemetry/index.ts";
import { type FollowResponse, followResponseShape } from "./follow-response.ts";

/** How long a source may hold a long poll before it responds that it has no new commits, seconds. */
const waitS = 20;

/** Longest interval between two checks for due requests, milliseconds: with requests in flight, and without. */
const pollMs = { busy: 5000, idle: 500 };

/** Consumes the responses of sources. */
export interface CommitConsumer {
  readonly protocol: Protocol;
  /** This host's progress. */
  readonly progress: Progress;
  /** Group and epoch that this host follows. */
  readonly followedEpoch: FollowedEpoch;
  /** Whether requests may be made now. */
  readonly mayRequest: boolean;
  /** Whether enough sources have responded since the start. */
  readonly isReady: boolean;
  /** Whether newer commits certainly exist. A source that has none is then of no help. */
  readonly isBehind: boolean;
  /** Applies a response. Resolves once its records are durable and its effects performed. */
  apply(source: string, response: FollowResponse): Promise<Result<void>>;
  /** The source has nothing new for this host. */
  onNoCommits(source: string): void;
  onNoResponse(source: string, error: unknown): Promise<void>;
  onInvalid(source: string, fault: Fault): void;
  /** No request is in flight, and none is due. */
  onIdle(): void;
}

/** Long-polls sources for new commits. The broadcast strategy decides which sources to poll, and how. */
export class CommitPoller {
  readonly #broadcast: Broadcast;
  readonly #consumer: CommitConsumer;
  readonly #log: Log;
  /** Name under which sources reserve a follower slot for this host; `undefined` if it needs none. */
  readonly #followerName: string | undefined;
  readonly #ssrfGuard: SsrfGuard | undefined;
  readonly #stop = new AbortController();
  readonly #deadline = new AdaptiveDeadline();
  /**
   * Requests in flight. Bound: usually *f* + 1 and at most twice that, plus one per announcement; each has a timeout.
   */
  readonly #inFlight = new Set<Promise<void>>();
  #timer: NodeJS.Timeout | undefined;

  constructor(deps: {
    readonly broadcast: Broadcast;
    readonly consumer: CommitConsumer;
    readonly log: Log;
    /** Set if some sources were learnt through gossip. These serve a limited number of followers. */
    readonly neighbours: Pick<Neighbours, "ssrfGuard" | "followerName"> | undefined;
  }) {
    this.#ssrfGuard = deps.neighbours?.ssrfGuard;
    this.#broadcast = deps.broadcast;
    this.#consumer = deps.consumer;
    this.#log = deps.log;
    this.#followerName = deps.neighbours?.followerName;
  }

  get signal(): AbortSignal {
    return this.#stop.signal;
  }

  /** Sends the requests that are due. */
  poll(): void {
    clearTimeout(this.#timer);
    if (this.#stop.signal.aborted) return;
    const now = Date.now();
    const requests = this.#consumer.mayRequest ? this.#broadcast.due(now) : [];
    for (const request of requests) {
      const pending = this.#send(request).finally(() => this.#inFlight.delete(pending));
      this.#inFlight.add(pending);
    }
    if (this.#inFlight.size === 0) this.#consumer.onIdle();
    // While requests are in flight, every event that makes another one due calls this method.
    const maxDelayMs = this.#inFlight.size > 0 ? pollMs.busy : pollMs.idle;
    const delayMs = Math.max(10, Math.min(this.#broadcast.wakeMs(now) - now, maxDelayMs));
    this.#timer = setTimeout(() => this.poll(), delayMs);
  }

  /** Cancels all requests in flight, and makes no more. */
  abort(): void {
    this.#stop.abort();
    clearTimeout(this.#timer);
  }

  async stop(): Promise<void> {
    this.abort();
    await Promise.all(this.#inFlight);
  }

  async #send(request: SourceRequest): Promise<void> {
    const outcome = await this.#fetchAndApply(request);
    if (this.#stop.signal.aborted) return;
    this.#broadcast.onResult(request, outcome, Date.now());
    // Responses that arrive together are all counted before the next poll.
    queueMicrotask(() => this.poll());
  }

  async #fetchAndApply(request: SourceRequest): Promise<SourceResult> {
    const { source } = request;
    try {
      const bytes = await this.#fetch(request);
      return request.mode === "lazy"
        ? this.#onProgress(source, bytes)
        : await this.#onCommits(source, bytes);
    } catch (error) {
      if (this.#stop.signal.aborted) return "silent";
      if (error instanceof ServerError && error.code === "NO_PLACE") return "full";
      this.#log.debug({ source, reason: String(error) }, "follow: no response from the source");
      await this.#consumer.onNoResponse(source, error);
      return "silent";
    }
  }

  #onProgress(source: string, bytes: Uint8Array): SourceResult {
    const progress = readProgress(bytes);
    if (!progress.ok) return this.#onInvalid(source, progress.error);
    return isAhead(progress.value, this.#consumer.progress)
      ? { ahead: progress.value }
      : this.#onNoCommits(source);
  }

  async #onCommits(source: string, bytes: Uint8Array): Promise<SourceResult> {
    const { protocol, progress: before } = this.#consumer;
    const response = read(bytes, followResponseShape(protocol), "response");
    if (!response.ok) return this.#onInvalid(source, response.error);
    if (protocol.isEmptyRange(response.value.range) && response.value.note === null)
      return this.#onNoCommits(source);
    const applied = await this.#consumer.apply(source, response.value);
    if (!applied.ok) return this.#onInvalid(source, applied.error);
    if (this.#consumer.progress.commit > before.commit) this.#deadline.onProgress();
    return isAhead(this.#consumer.progress, before) ? "delivered" : "empty";
  }

  #onNoCommits(source: string): SourceResult {
    this.#consumer.onNoCommits(source);
    return this.#consumer.isBehind ? "silent" : "empty";
  }

  #onInvalid(source: string, fault: Fault): SourceResult {
    this.#consumer.onInvalid(source, fault);
    return "invalid";
  }

  #fetch({ source, mode }: SourceRequest): Promise<Uint8Array> {
    const { progress, followedEpoch } = this.#consumer;
    const { commit, size, leaseS } = progress;
    const position = { after: commit, size, lease: leaseS, ...followedEpoch };
    const tell = mode === "lazy" ? "progress" : undefined;
    const by = mode === "now" ? undefined : this.#followerName;
    // The first responses after a start should come at once: they show that the sources are up. Hosts that all lack the
    // same commits would wait for one another.
    const { isReady, isBehind } = this.#consumer;
    const wait = mode === "now" || !isReady || isBehind ? 0 : waitS;
    const options = { signal: this.#stop.signal, ssrfGuard: this.#ssrfGuard };
    return this.#deadline.run((wait + 15) * 1000, (limits) =>
      call(source, commitsEndpoint, { ...position, wait, tell, by }, { ...options, ...limits }),
    );
  }
}
