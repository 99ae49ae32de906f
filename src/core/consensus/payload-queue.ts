import { assert, limits } from "../base/index.ts";
import type { Submission } from "./batch.ts";
import {
  fitsPayload,
  payloadFrameBytes,
  protocolMessageCount,
  segmentBytes,
  segmentFrameBytes,
} from "./segment.ts";

/** Memory of a submission beside its segment: the ticket, and the request that waits for it. */
const submissionBytes = 512;

/** FIFO queue of the payload for the next own blocks. */
export class PayloadQueue {
  /** Bound: `pendingPayloadBytesMax`, counting 512 bytes more per submission; further ones get 503. */
  #items: Submission[] = [];
  #bytes = 0;

  /** Approximate memory of the queue, bytes. It counts an overhead for each submission, so small ones are not free. */
  get bytes(): number {
    return this.#bytes + this.#items.length * submissionBytes;
  }

  get isEmpty(): boolean {
    return this.#items.length === 0;
  }

  /** Appends a submission, which must fit a payload. */
  push(item: Submission): void {
    assert(fitsPayload(item.segment), "a submission fits a payload");
    if (item.isNewest === true) this.#drop(item.segment.kind);
    this.#items.push(item);
    this.#bytes += segmentBytes(item.segment);
    this.#assertInvariants();
  }

  /** Drops what a newer submission of the kind replaces. */
  #drop(kind: number): void {
    const isOld = ({ isNewest, segment }: Submission): boolean =>
      isNewest === true && segment.kind === kind;
    for (const item of this.#items.filter(isOld)) this.#bytes -= segmentBytes(item.segment);
    this.#items = this.#items.filter((item) => !isOld(item));
  }

  /**
   * Puts the payload of own blocks that can no longer be ordered back to the front, in its old order. What was replaced
   * in the meantime stays out, and so does what only another process with this host's key can have signed: a segment that
   * is too long for {@link take}.
   */
  unshift(items: readonly Submission[]): void {
    const kinds = new Set(
      this.#items.filter(({ isNewest }) => isNewest).map(({ segment }) => segment.kind),
    );
    const back = items.filter(
      ({ isNewest, segment }) => fitsPayload(segment) && (!isNewest || !kinds.has(segment.kind)),
    );
    this.#items = [...back, ...this.#items];
    for (const item of back) this.#bytes += segmentBytes(item.segment);
    this.#assertInvariants();
  }

  /** Takes as much as a valid payload can hold: it is bounded in bytes, segments and protocol messages. */
  take(): Submission[] {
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
