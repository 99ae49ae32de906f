import { setTimeout as sleep } from "node:timers/promises";
import { CodedError, type Fault, fail, limits, ok, type Result } from "../../../core/base/index.ts";
import { fields, read } from "../../../core/codec/index.ts";
import { lineageOf, type Network } from "../../../core/committee/index.ts";
import type { AcceptedBatch, BatchPoint, BatchRange } from "../../../core/consensus/index.ts";
import { askBytes, ServerError, stopWith } from "../../shared/http/index.ts";
import { type EpochTrust, NoHonestServerError, type ServerPool } from "../trees/index.ts";

/** Servers asked at the same time, and the milliseconds of silence after which one more is asked. */
const askedAtOnce = 3;
const hedgeMs = 1000;
/** Long answers, bytes: while they take their time, the next server is asked only after up to this many milliseconds. */
const long = { bytes: 1 << 20, hedgeMsMax: 5000 };
/**
 * Seconds for which a server may wait for news: little at first, since others may have some already. And for which it may be
 * late beyond that.
 */
const [firstWaitS, waitS] = [1, 20];
const graceS = 10;
/** Milliseconds for which all servers may fail once one of them has answered, and the pause between two attempts. */
const outageMs = 10_000;
const pauseMs = 200;
/** Milliseconds in which a server with news gives a short answer. */
const shortMs = 250;

/** Marks the fault of a server whose answer did not verify. */
const lieCode = "VERIFICATION_FAILED";

/** Where a reader is: its epoch, and the last batch that it took. */
export interface ReaderPlace {
  readonly network: Network;
  readonly last: BatchPoint;
}

/**
 * What a server's answer brought: certified batches; the knowledge that the epoch is over; or nothing, if the question
 * was not to wait.
 */
export type BatchNews =
  | { readonly kind: "batches"; readonly batches: readonly AcceptedBatch[] }
  | { readonly kind: "epoch" }
  | { readonly kind: "nothing" };

/** Returns the network that follows one in the lineage that a client knows. */
export function nextAfter(newest: Network, { group, epoch }: Network): Network | undefined {
  const lineage = lineageOf(newest);
  return lineage[lineage.findIndex((one) => one.group === group && one.epoch === epoch) + 1];
}

/** Fetches certified batches from servers of which none is trusted. */
export class BatchSource {
  readonly #pool: ServerPool;
  readonly #trust: EpochTrust;
  #isAnswered = false;
  /**
   * Which server is asked first. It changes after every late, short answer: one server that gives a little at a time would
   * otherwise keep a reader ever further behind.
   */
  #turn = 0;
  /** Milliseconds of silence after which one more server is asked. */
  #timeoutMs = hedgeMs;

  constructor(pool: ServerPool, trust: EpochTrust) {
    this.#pool = pool;
    this.#trust = trust;
  }

  /**
   * Returns the batches that follow a place, from the first server that has some. While those asked are silent, others
   * are asked too, so none of them can withhold news. With `isWaiting` false, one server without news is enough to
   * return nothing. Throws HISTORY_GONE, {@link NoHonestServerError}, and the reason of `signal`.
   */
  async after(
    place: ReaderPlace,
    { signal, isWaiting }: { readonly signal: AbortSignal; readonly isWaiting: boolean },
  ): Promise<BatchNews> {
    const stop = stopWith(signal);
    const { order } = this.#pool;
    const first = this.#turn % order.length;
    const question = new Question([...order.slice(first), ...order.slice(0, first)], isWaiting);
    const lines = Array.from({ length: askedAtOnce }, async (_, nth) => {
      await sleep(nth * this.#timeoutMs, undefined, { signal: stop.signal });
      return this.#askInTurn(place, question, stop.signal);
    });
    try {
      return await Promise.race(lines);
    } finally {
      stop.abort();
      stop.end();
      await Promise.allSettled(lines);
    }
  }

  /** Asks one server after another until one has news. */
  async #askInTurn(
    place: ReaderPlace,
    question: Question,
    signal: AbortSignal,
  ): Promise<BatchNews> {
    for (;;) {
      const server = await question.take(signal);
      const askedMs = performance.now();
      const news = await this.#ask(server, place, { signal, wait: question.waitOf(server) });
      signal.throwIfAborted();
      question.heard(server);
      if (news.ok && question.isAnsweredBy(news.value)) {
        this.#isAnswered = true;
        for (const silent of question.askedBefore(askedMs)) this.#pool.rememberLate(silent);
        return news.value;
      }
      await sleep(this.#pauseAfter(news, question, { server, askedMs }), undefined, { signal });
      question.give(server);
    }
  }

  /** Returns for how long to wait after an answer without news. Throws if no server is left to hope for. */
  #pauseAfter(news: Result<BatchNews>, question: Question, asked: Asked): number {
    if (news.ok) {
      this.#isAnswered = true;
      question.answered(asked.server);
      // A server that does not wait is no reason to ask without a pause.
      return Math.max(0, hedgeMs - (performance.now() - asked.askedMs));
    }
    const isFirst = question.failed(asked.server, news.error);
    if (question.isHopeless(this.#isAnswered)) throw this.#errorOf(question);
    return isFirst ? 0 : hedgeMs;
  }

  #errorOf({ faults }: Question): Error {
    const all = [...faults.values()];
    // A server that dropped its history says nothing about what the others have.
    const [gone] = all;
    if (gone !== undefined && all.every(({ code }) => code === "HISTORY_GONE"))
      return new CodedError(gone.code, gone.detail);
    const [lies, others] = [true, false].map((isLie) =>
      [...faults].filter(([, { code }]) => (code === lieCode) === isLie),
    );
    return new NoHonestServerError(
      "the next messages",
      (lies ?? []).map(([server, { code, detail }]) => ({ server, code, detail })),
      (others ?? []).map(([, { detail }]) => detail),
    );
  }

  async #ask(
    server: string,
    { network, last }: ReaderPlace,
    { signal, wait }: { readonly signal: AbortSignal; readonly wait: number },
  ): Promise<Result<BatchNews>> {
    const { group, epoch } = network;
    const newest = this.#trust.network;
    const stage = `group=${group}&epoch=${epoch}&known=${newest.group === group ? newest.epoch : epoch}`;
    // No checkpoint is news to a reader that names such a size.
    const after = `after=${last.index}&size=999999999999999&${stage}&wait=${wait}`;
    const timeoutMs = (wait + graceS) * 1000;
    try {
      const url = `${server}/.smalti/v1/commits?${after}`;
      const askedMs = performance.now();
      const answer = await askBytes(url, limits.frameBytesMax, { signal, timeoutMs });
      this.#learn(answer.length, performance.now() - askedMs);
      return await this.#verified(server, answer, { network, last });
    } catch (error) {
      if (signal.aborted) return fail("ABORTED", "the answer is not needed any more");
      const isEpochOver = error instanceof ServerError && error.code === "OTHER_EPOCH";
      if (isEpochOver && (await this.#learnsEnd(server, network))) return ok({ kind: "epoch" });
      const detail = this.#pool.rememberFailure(server, error);
      return fail(error instanceof ServerError ? error.code : "NO_SERVER", detail);
    }
  }

  /** Learns from an answer whom to ask first, and how long to wait before another server is asked. */
  #learn(bytes: number, tookMs: number): void {
    const isLong = bytes >= long.bytes;
    if (!isLong && tookMs > shortMs) this.#turn++;
    // Several servers that prepare the same long answer would only slow one another down.
    this.#timeoutMs = Math.min(long.hedgeMsMax, Math.max(hedgeMs, isLong ? 2 * tookMs : 0));
  }

  /** Verifies an answer. A server whose answer is wrong is reported as a liar. */
  async #verified(server: string, answer: Uint8Array, at: ReaderPlace): Promise<Result<BatchNews>> {
    const { consensus } = at.network;
    const news = read(
      answer,
      (value, what) => consensus.rangeShape(fields(2)(value, what)[0], `${what}.range`),
      "answer",
    );
    if (news.ok && consensus.isEmptyRange(news.value)) return ok({ kind: "nothing" });
    const batches = news.ok ? this.#batchesOf(news.value, at) : news;
    if (batches.ok) return ok({ kind: "batches", batches: batches.value });
    // An honest server that reached the end of the epoch certifies the last batches by that end.
    if (await this.#learnsEnd(server, at.network)) return ok({ kind: "epoch" });
    const { code, detail } = batches.error;
    this.#pool.lie(server, code, detail);
    return fail(lieCode, detail);
  }

  #batchesOf(range: BatchRange, { network, last }: ReaderPlace): Result<readonly AcceptedBatch[]> {
    const until = nextAfter(this.#trust.network, network)?.parent?.at.commit;
    const { verifier } = this.#trust;
    const verified = network.consensus.verifyRange(range, last, {
      verifier,
      ...(until === undefined ? {} : { until }),
    });
    return verified.ok ? ok(verified.value.batches.map(({ batch }) => batch)) : verified;
  }

  /** Whether the server shows that an epoch is over that this client took for the newest one. */
  async #learnsEnd(server: string, network: Network): Promise<boolean> {
    if (nextAfter(this.#trust.network, network) !== undefined) return false;
    await this.#trust.advance(server).catch(() => false);
    return nextAfter(this.#trust.network, network) !== undefined;
  }

  /** Asks all servers for the epochs that follow the newest known one, until `isKnown`. */
  async learnEpochs(isKnown: () => boolean, signal: AbortSignal): Promise<void> {
    const endMs = performance.now() + outageMs;
    while (!isKnown()) {
      signal.throwIfAborted();
      const asked = this.#pool.order.map((server) => this.#trust.advance(server, { signal }));
      const answers = await Promise.allSettled(asked);
      if (isKnown()) return;
      const reasons = answers.flatMap((one) =>
        one.status === "rejected" ? [String(one.reason)] : [],
      );
      if (reasons.length === answers.length && performance.now() > endMs)
        throw new NoHonestServerError("the next epoch", this.#pool.lies, reasons);
      await sleep(pauseMs, undefined, { signal });
    }
  }
}

interface Asked {
  readonly server: string;
  readonly askedMs: number;
}

/** The servers in the order in which one question goes to them, and what came of it. */
class Question {
  readonly #isWaiting: boolean;
  readonly #servers: string[];
  readonly #count: number;
  /** Server → why its last answer was none. Bound: one call: one fault per configured server. */
  readonly faults = new Map<string, Fault>();
  /** Server that has not answered yet → when it was asked. Bound: one call: one time per configured server. */
  readonly #asked = new Map<string, number>();
  /** Servers that had the time to wait for news. Bound: one call: one per configured server. */
  readonly #waited = new Set<string>();
  /** Since when all servers fail. */
  #failingMs: number | undefined;

  constructor(servers: string[], isWaiting: boolean) {
    this.#servers = servers;
    this.#count = servers.length;
    this.#isWaiting = isWaiting;
  }

  /** Takes the next server that is not being asked, as soon as there is one. */
  async take(signal: AbortSignal): Promise<string> {
    for (;;) {
      const server = this.#servers.shift();
      if (server === undefined) {
        await sleep(pauseMs, undefined, { signal });
        continue;
      }
      this.#asked.set(server, performance.now());
      return server;
    }
  }

  /** Seconds for which a server may wait this time. */
  waitOf(server: string): number {
    if (!this.#isWaiting) return 0;
    const isFirst = !this.#waited.has(server);
    this.#waited.add(server);
    return isFirst ? firstWaitS : waitS;
  }

  /** Servers that are silent although they were asked before this time. */
  askedBefore(ms: number): readonly string[] {
    return [...this.#asked].filter(([, askedMs]) => askedMs < ms).map(([server]) => server);
  }

  /** Notes that a server is silent no more. */
  heard(server: string): void {
    this.#asked.delete(server);
  }

  /** Puts a server back behind the others: the next one may have news. */
  give(server: string): void {
    this.#servers.push(server);
  }

  isAnsweredBy({ kind }: BatchNews): boolean {
    return kind !== "nothing" || !this.#isWaiting;
  }

  answered(server: string): void {
    this.faults.delete(server);
    this.#failingMs = undefined;
  }

  /** Notes that a server gave no answer. Returns false if it did not do so the last time either. */
  failed(server: string, fault: Fault): boolean {
    const isFirst = !this.faults.has(server);
    this.faults.set(server, fault);
    if (this.faults.size === this.#count) this.#failingMs ??= performance.now();
    return isFirst;
  }

  /** Whether all servers fail, and if some have answered before, go on failing. */
  isHopeless(isAnswered: boolean): boolean {
    if (this.#failingMs === undefined) return false;
    const isGone = [...this.faults.values()].every(({ code }) => code === "HISTORY_GONE");
    return isGone || !isAnswered || performance.now() > this.#failingMs + outageMs;
  }
}
