import { assert } from "../base/index.ts";
import type { BatchPoint, LogRecord, RecordName } from "../consensus/index.ts";
import type { Batch, Request } from "./batch.ts";
import { window } from "./config.ts";
import {
  acceptedRecord,
  certifiedRecord,
  proposedRecord,
  requestRecord,
  type ViewState,
  viewStateRecord,
} from "./records.ts";
import type { VoteCertificate } from "./vote.ts";

/** Appends records to the write-ahead log. They are durable before any later message is sent. */
export interface LogWriter {
  log(record: LogRecord): void;
  guard(index: number): void;
}

/** Logs what this host must not forget: every batch that it votes for, once, before any peer sees the vote. */
export class VoteLog {
  readonly #writer: LogWriter;
  /**
   * Index of a batch in flight → digests of its records in the log. Bound: records of batches in flight; acceptance
   * removes those up to it.
   */
  readonly #names = new Map<number, Set<string>>();
  #guard: number;
  #certifiedIndex = Number.NEGATIVE_INFINITY;

  constructor(
    writer: LogWriter,
    recovered: { readonly guard: number; readonly names: readonly RecordName[] },
  ) {
    this.#writer = writer;
    this.#guard = recovered.guard;
    for (const name of recovered.names) this.#markLogged(name);
  }

  /** Whether the proposal of a batch in flight is logged. */
  has({ index, digest }: BatchPoint): boolean {
    return this.#names.get(index)?.has(digest) === true;
  }

  /** Marks a record as logged. Returns whether it was before. */
  #markLogged({ place: index, digest }: RecordName): boolean {
    const names = this.#names.get(index) ?? new Set<string>();
    const isKnown = names.has(digest);
    this.#names.set(index, names.add(digest));
    return isKnown;
  }

  #logOnce(record: LogRecord & { readonly name: RecordName }): void {
    if (!this.#markLogged(record.name)) this.#writer.log(record);
  }

  /** Logs a proposal and its requests, before the host votes for it. */
  proposed(batch: Batch, requests: readonly Request[]): void {
    assert(requests.length === batch.requests.length, "a proposal is logged with its requests");
    for (const request of requests) this.#logOnce(requestRecord(request, batch.index));
    this.#logOnce(proposedRecord(batch));
    if (batch.index <= this.#guard) return;
    this.#guard = batch.index;
    this.#writer.guard(batch.index);
  }

  accepted(batch: Batch, requests: readonly Request[]): void {
    assert(requests.length === batch.requests.length, "a batch is logged with its requests");
    for (const request of requests) this.#logOnce(requestRecord(request, batch.index));
    this.#writer.log(acceptedRecord(batch));
    for (const index of this.#names.keys()) if (index <= batch.index) this.#names.delete(index);
  }

  /** Logs a commit certificate once per window, so that a restarted host can bring a lagging one close enough to vote. */
  certified(certificate: VoteCertificate, accepted: number): void {
    if (certificate.index < this.#certifiedIndex + window) return;
    this.#certifiedIndex = certificate.index;
    this.#writer.log(certifiedRecord(certificate, accepted));
  }

  /** Logs the host's state. `accepted` is the index of the last accepted batch. */
  viewState(state: ViewState, accepted: number): void {
    assert(
      state.votes.every(({ index }) => index > accepted),
      "only votes in flight are logged",
    );
    this.#writer.log(viewStateRecord(state, accepted));
  }
}
