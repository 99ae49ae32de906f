import { assert, limits } from "../base/index.ts";
import { PayloadQueue, type Submission } from "../consensus/index.ts";
import type { SignContext } from "./config.ts";
import type { Header } from "./header.ts";
import { isLarge, type Request, signRequest, smallRequestBytesMax } from "./request.ts";

interface Pending {
  readonly request: Request;
  readonly submissions: readonly Submission[];
  readonly createdMs: number;
  /** When it began to use the uplink. Undefined once a quorum has it. */
  sentMs: number | undefined;
}

/** Requests of a writer that may wait for the order at once. The second one travels while the first is decided. */
const window = 2;
const targetBytesMin = 2 * smallRequestBytesMax;

/**
 * Turns this process's submissions into requests, so that each is ordered once, and in the order of submission. One that
 * was pending at a crash is ordered at most once, possibly after those of the next process.
 */
export class OwnRequests {
  readonly #context: SignContext;
  readonly #nonce: Uint8Array;
  /** The time that a request should need at most to reach a quorum. Votes wait behind it on the same links. */
  readonly #transferMs: number;
  readonly #queue = new PayloadQueue();
  /** Bound: {@link window}. */
  readonly #pending: Pending[] = [];
  /** Requests of this process that are ordered. After {@link window}, none from before a restart can take a number. */
  #ordered = 0;
  #targetBytes = 2 * targetBytesMin;

  constructor(context: SignContext, nonce: Uint8Array, transferMs: number) {
    this.#context = context;
    this.#nonce = nonce;
    this.#transferMs = transferMs;
  }

  /** Bytes of the payload that is not ordered yet. */
  get bytes(): number {
    return this.#pending.reduce((sum, { request }) => sum + request.wire.length, this.#queue.bytes);
  }

  submit(submission: Submission): void {
    this.#queue.push(submission);
  }

  /**
   * Signs a request if one is due. `accepted` is the header that this writer has voted for in this round. With
   * `evenIfEmpty`, it needs a batch with its nonce.
   */
  create(
    { last, accepted }: { readonly last: Header; readonly accepted: Header | undefined },
    evenIfEmpty: boolean,
    nowMs: number,
  ): Request | undefined {
    const { length } = this.#pending;
    if (this.#queue.isEmpty && !(evenIfEmpty && length === 0)) return undefined;
    if (length > 0 && !this.#mayPipeline(accepted)) return undefined;
    const submissions = this.#queue.take(this.#targetBytes);
    const segments = submissions.map(({ segment }) => segment);
    const number = (last.counts[this.#context.self] ?? 0) + 1 + length;
    const request = signRequest({ number, nonce: this.#nonce, segments }, this.#context);
    const sentMs = isLarge(request) ? nowMs : undefined;
    this.#pending.push({ request, submissions, createdMs: nowMs, sentMs });
    return request;
  }

  /** A second request waits until it is full, or the first is about to be ordered. Until then, it can still grow. */
  #mayPipeline(accepted: Header | undefined): boolean {
    if (this.#pending.length === window || this.#ordered < window) return false;
    const isFirstNamed = accepted?.parts.some(({ author }) => author === this.#context.self);
    return isFirstNamed === true || this.#queue.payloadBytes >= this.#targetBytes;
  }

  /** Adapts the size of requests to the time that the oldest one in transit has taken to reach a quorum. */
  measure(hasReachedQuorum: (request: Request) => boolean, nowMs: number): void {
    const [first, second] = this.#pending.filter(({ sentMs }) => sentMs !== undefined);
    if (first?.sentMs === undefined || !hasReachedQuorum(first.request)) return;
    const tookMs = nowMs - first.sentMs;
    first.sentMs = undefined;
    if (second !== undefined) second.sentMs = nowMs;
    const { length } = first.request.wire;
    if (tookMs > this.#transferMs) this.#setTarget((length * this.#transferMs) / tookMs);
    else if (tookMs < this.#transferMs / 2)
      this.#setTarget(Math.max(this.#targetBytes, 2 * length));
  }

  #setTarget(bytes: number): void {
    this.#targetBytes = Math.min(limits.payloadBytesMax, Math.max(targetBytesMin, bytes));
  }

  /** A faulty peer can report a request that it never votes for. It cannot shorten the time until that is ordered. */
  #shrinkIfLate({ request, createdMs }: Pending, nowMs: number): void {
    const lateness = (nowMs - createdMs) / (window * this.#transferMs);
    if (lateness > 1 && isLarge(request))
      this.#setTarget(Math.min(this.#targetBytes, request.wire.length / lateness));
  }

  /** Takes an ordered request of any writer. Returns the tickets of this host's submissions in it. */
  onOrdered({ author, number, digest }: Request, nowMs: number): readonly number[] {
    const pending = author === this.#context.self ? this.#pending.shift() : undefined;
    if (pending === undefined) return [];
    assert(pending.request.number === number, "a writer's requests are ordered by their numbers");
    if (pending.request.digest === digest) {
      this.#ordered++;
      this.#shrinkIfLate(pending, nowMs);
      return pending.submissions.map(({ ticket }) => ticket);
    }
    // A request from before a restart has taken the number, so this one can never be ordered.
    this.#queue.unshift(pending.submissions);
    return [];
  }
}
