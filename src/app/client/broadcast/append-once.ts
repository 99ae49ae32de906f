import { setTimeout as sleep } from "node:timers/promises";
import type { Digest, PublicKey } from "../../../core/base/index.ts";
import { type Segment, segmentOf } from "../../../core/consensus/index.ts";
import { messageKinds } from "../../../core/mirror/index.ts";
import {
  type AppendedRecord,
  appendedEndpoint,
  appendOnceEndpoint,
  call,
  urlAt,
} from "../../shared/api/index.ts";
import { linkedAbort, ServerError } from "../../shared/http/index.ts";
import { quorumOf } from "../verify/index.ts";
import { tailMessages } from "./broadcast-client.ts";

/** Timeout for a silent writer, milliseconds. */
const writerTimeoutMs = 10_000;
/** The response is short, so it must not trickle. */
const responseRate = { bytesPerMs: 1, lagMs: 3000 };
/** Milliseconds that other writers have to confirm an acknowledged batch, and between two requests to each. */
const confirmTimeoutMs = 1000;
const confirmPollMs = 50;
/** Seconds for which another writer holds a request for a batch that is not ordered yet. */
const confirmWaitS = 5;
/** Seconds for which a writer holds a chained batch until its predecessor arrives. */
const predecessorWaitS = 5;
/** Milliseconds for which requests that are no longer needed stay open. */
const confirmLingerMs = 250;

/** Position of a batch in the total order: the index of its first message, and their number. */
export interface BatchPosition {
  readonly index: number;
  readonly count: number;
}

/** A signed batch, ready to send. */
export interface SignedBatch {
  readonly segment: Segment;
  readonly sequence: number;
  readonly isChained: boolean;
  /** Whether a record has this batch's number and messages. It may have been signed with or without a chain. */
  isSame(record: Digest): boolean;
  readonly wire: Uint8Array;
  readonly client: PublicKey;
}

/** Returns how many of these writers may be Byzantine: fewer than a third. */
export function byzantineMax(writers: readonly string[]): number {
  return writers.length - quorumOf(writers.length);
}

/**
 * Submits a batch to one writer. Returns the result on which more writers agree than can be Byzantine: the position of
 * the batch, or `used` if other messages have its sequence number. Throws WRONG_ANSWER if too few agree.
 * `mayChain` is the writer's claim that the network accepts chained records.
 */
export async function appendOnce(
  batch: SignedBatch,
  writer: string,
  { writers, signal }: { readonly writers: readonly string[]; readonly signal?: AbortSignal },
): Promise<{ readonly position: BatchPosition | "used"; readonly mayChain: boolean }> {
  const options = {
    body: batch.wire,
    timeoutMs: writerTimeoutMs,
    minimumRate: responseRate,
    ...(signal && { signal }),
  };
  const needed = byzantineMax(writers) + 1;
  const params = batch.isChained ? { waitS: predecessorWaitS } : {};
  const submitted = call(writer, appendOnceEndpoint, params, options);
  const others = needed > 1 ? writers.filter((other) => other !== writer) : [];
  const confirmations = new Confirmations(batch, others);
  try {
    const response = await submitted;
    const position = await confirm(new Votes(batch, needed), { writer, response }, confirmations);
    return { position, mayChain: response?.mayChain === true };
  } finally {
    confirmations.end();
  }
}

/** Counts the response of the writer that took a batch, and then those of the others. */
async function confirm(
  votes: Votes,
  { writer, response }: { readonly writer: string; readonly response: AppendedRecord | undefined },
  confirmations: Confirmations,
): Promise<BatchPosition | "used"> {
  if (!(await votes.count(writer, response)))
    throw new ServerError(
      urlAt(writer, appendOnceEndpoint, {}),
      200,
      "UNEXPECTED_ANSWER",
      "the response has no position for the messages",
    );
  const agreed = votes.agreed ?? (await confirmations.count(votes));
  if (agreed !== undefined) return agreed;
  const detail = "too few other writers confirm the position that it reports for the messages";
  throw new ServerError(writer, 200, "WRONG_ANSWER", detail);
}

/** Tallies the hosts' responses about the record that has a batch's sequence number. */
class Votes {
  readonly #batch: SignedBatch;
  readonly #needed: number;
  /** Result → number of votes. Bound: one entry per configured writer. */
  readonly #votes = new Map<string, number>();
  agreed: BatchPosition | "used" | undefined;

  constructor(batch: SignedBatch, needed: number) {
    this.#batch = batch;
    this.#needed = needed;
  }

  /** Counts a response. Returns false if it has no position, or if the host cannot return the messages there. */
  async count(host: string, reply: AppendedRecord | undefined): Promise<boolean> {
    if (reply === undefined) return false;
    const { index, count, record } = reply;
    const position = { index, count };
    const isOwn =
      record !== undefined
        ? this.#batch.isSame(record)
        : await hasMessagesAt(host, position, this.#batch.segment);
    if (isOwn === undefined) return false;
    const vote = isOwn ? `${index} ${count}` : "used";
    const votes = (this.#votes.get(vote) ?? 0) + 1;
    this.#votes.set(vote, votes);
    if (votes >= this.#needed) this.agreed ??= isOwn ? position : "used";
    return true;
  }
}

/**
 * Whether a host has these messages at a position; `undefined` if it cannot return the messages there. Needed for hosts
 * of release 0.2, which do not report which record has a sequence number.
 */
async function hasMessagesAt(
  host: string,
  { index, count }: BatchPosition,
  { lengths, data }: Segment,
): Promise<boolean | undefined> {
  if (count !== lengths.length / 4) return false;
  const stop = new AbortController();
  const timer = setTimeout(() => stop.abort(), writerTimeoutMs);
  const messages: Uint8Array[] = [];
  try {
    for await (const { bytes } of tailMessages(host, index, stop.signal))
      if (messages.push(bytes) === count) break;
  } catch {
    return undefined;
  } finally {
    clearTimeout(timer);
    stop.abort();
  }
  const stored = segmentOf(messageKinds.application, messages);
  return Buffer.compare(stored.lengths, lengths) === 0 && Buffer.compare(stored.data, data) === 0;
}

/**
 * Asks hosts for the record with the batch's sequence number while the batch is being ordered, so that their responses
 * arrive together with the writer's. Asks all in parallel, so that a hanging or Byzantine host causes no delay.
 */
class Confirmations {
  readonly #stop = linkedAbort(undefined);
  #isEnded = false;
  /** The first request to each host. Bound: one per configured writer. */
  readonly #requests: readonly (readonly [string, Promise<AppendedRecord | undefined>])[];
  readonly #batch: SignedBatch;

  constructor(batch: SignedBatch, hosts: readonly string[]) {
    this.#batch = batch;
    this.#requests = hosts.map((host) => [host, this.#request(host)]);
  }

  #request(host: string): Promise<AppendedRecord | undefined> {
    const { client, sequence } = this.#batch;
    const params = { client, sequence, waitS: confirmWaitS };
    const { signal } = this.#stop;
    return call(host, appendedEndpoint, params, { signal }).catch(() => undefined);
  }

  /** Counts the responses until enough agree, or for {@link confirmTimeoutMs}. Polls hosts that have no position yet. */
  count(votes: Votes): Promise<Votes["agreed"]> {
    return new Promise((resolve) => {
      const timer = setTimeout(() => end(), confirmTimeoutMs);
      const end = (): void => {
        clearTimeout(timer);
        resolve(votes.agreed);
      };
      const polls = this.#requests.map(async ([host, first]) => {
        await this.#poll(votes, host, await first);
        if (votes.agreed !== undefined) end();
      });
      void Promise.all(polls).then(end, end);
    });
  }

  async #poll(votes: Votes, host: string, first: AppendedRecord | undefined): Promise<void> {
    let response = first;
    for (let polls = 0; !this.#isEnded && !(await votes.count(host, response)); polls++) {
      if (polls > 0) await sleep(confirmPollMs);
      if (!this.#isEnded) response = await this.#request(host);
    }
  }

  /** Stops polling. Open requests get a moment to complete, since aborting one closes its connection. */
  end(): void {
    this.#isEnded = true;
    const timer = setTimeout(() => this.#stop.abort(), confirmLingerMs);
    void Promise.all(this.#requests.map(([, first]) => first)).then(() => {
      clearTimeout(timer);
      this.#stop.abort();
    });
  }
}
