import { assert, limits } from "../base/index.ts";
import type { Submission } from "./batch.ts";
import {
  fitsPayload,
  payloadFrameBytes,
  protocolMessageCount,
  segmentBytes,
  segmentFrameBytes,
} from "./segment.ts";

/** Memory overhead of a submission, in bytes: the ticket, and the request that waits for it. */
const submissionBytes = 512;

/** FIFO queue of the payload for this host's next blocks. */
export class PayloadQueue {
  /** Bound: `pendingPayloadBytesMax`, counting 512 bytes more per submission; further ones get 503. */
  #items: Submission[] = [];
  #bytes = 0;

  /** Approximate memory of the queue, bytes. It counts an overhead for each submission, so small ones are not free. */
  get bytes(): number {
    return this.#bytes + this.#items.length * submissionBytes;
  }

  /** Size of the queued segments in a payload, bytes. */
  get payloadBytes(): number {
    return this.#bytes;
  }

  get isEmpty(): boolean {
    return this.#items.length === 0;
  }

  /** Appends a submission, which must fit a payload. */
  push(item: Submission): void {
    assert(fitsPayload(item.segment), "a submission fits a payload");
    if (item.isNewest === true) this.#dropObsolete(item.segment.kind);
    this.#items.push(item);
    this.#bytes += segmentBytes(item.segment);
    this.#assertInvariants();
  }

  /** Drops the submissions that a newer one of this kind replaces. */
  #dropObsolete(kind: number): void {
    const isObsolete = ({ isNewest, segment }: Submission): boolean =>
      isNewest === true && segment.kind === kind;
    for (const item of this.#items.filter(isObsolete)) this.#bytes -= segmentBytes(item.segment);
    this.#items = this.#items.filter((item) => !isObsolete(item));
  }

  /**
   * Puts the payload of this host's blocks that can no longer be ordered back at the front, in its old order. It omits
   * submissions that were replaced in the meantime, and segments that are too long for {@link take}, which only another
   * process with this host's key can have signed.
   */
  unshift(items: readonly Submission[]): void {
    const kinds = new Set(
      this.#items.filter(({ isNewest }) => isNewest).map(({ segment }) => segment.kind),
    );
    const requeued = items.filter(
      ({ isNewest, segment }) => fitsPayload(segment) && (!isNewest || !kinds.has(segment.kind)),
    );
    this.#items = [...requeued, ...this.#items];
    for (const item of requeued) this.#bytes += segmentBytes(item.segment);
    this.#assertInvariants();
  }

  /**
   * Takes as much as a valid payload can hold: it is bounded in bytes, segments and protocol messages. Stops after the
   * submission that reaches `targetBytes`.
   */
  take(targetBytes: number = limits.payloadBytesMax): Submission[] {
    let bytes = payloadFrameBytes;
    let messages = 0;
    let count = 0;
    for (const { segment } of this.#items) {
      bytes += segmentBytes(segment);
      messages += protocolMessageCount(segment);
      const isFull =
        bytes > limits.payloadBytesMax ||
        messages > limits.protocolMessagesMax ||
        count >= limits.segmentsMax;
      if (isFull) break;
      count++;
      if (bytes >= targetBytes) break;
    }
    assert(count > 0 || this.isEmpty, "a queue with payload makes progress");
    const taken = this.#items.splice(0, count);
    for (const item of taken) this.#bytes -= segmentBytes(item.segment);
    this.#assertInvariants();
    return taken;
  }

  #assertInvariants(): void {
    assert(this.#bytes >= 0, "no more bytes leave than came in");
    assert((this.#bytes === 0) === this.isEmpty, "the bytes are those of the queued segments");
    assert(this.#bytes >= this.#items.length * segmentFrameBytes, "every segment is counted");
  }
}
