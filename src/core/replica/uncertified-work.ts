import {
  type AcceptedBatch,
  messageCount,
  type Segment,
  segmentBytes,
} from "../consensus/index.ts";
import { messageKinds } from "../mirror/index.ts";

/** The work above which writers slow down, in signature checks: one or two seconds. */
const workMax = 16_384;
/** A message may ask for one signature check with this many bytes. */
const bytesPerCheck = 128;
/** Decoding this many segments at each use takes as long as a check. */
const segmentsPerCheck = 64;

/**
 * Estimates the work of the batches that this host or a quorum has yet to execute. Ordering a message is much cheaper than
 * executing it, so without back-pressure one faulty writer could make that backlog grow without limit.
 */
export class UncertifiedWork {
  /** Bound: `workMax` + 1; only the newest batches that together exceed `workMax`. */
  readonly #batches: { readonly index: number; readonly work: number }[] = [];
  #total = 0;
  /** The last commit that is executed, that has a checkpoint, and that has a certified one. */
  #executed = 0;
  #due = 0;
  #certified = 0;

  get isExcessive(): boolean {
    return this.#total > workMax;
  }

  onAccepted(batch: AcceptedBatch): void {
    const work = checksOf(batch.payloads.flatMap(({ segments }) => segments));
    if (work === 0) return;
    this.#batches.push({ index: batch.index, work });
    this.#total += work;
    this.#dropWhile((oldest) => this.#total - oldest.work > workMax);
  }

  /** This host has executed a batch. `isDue`: a checkpoint covers it. */
  onExecuted(commit: number, { isDue }: { readonly isDue: boolean }): void {
    this.#executed = commit;
    if (isDue) this.#due = commit;
    this.#release();
  }

  /** A quorum has executed the batches up to `commit`. */
  onCertified(commit: number): void {
    this.#certified = commit;
    this.#release();
  }

  /** While no checkpoint waits for a quorum, only this host's own execution counts. */
  #release(): void {
    const done = this.#certified >= this.#due ? this.#executed : this.#certified;
    this.#dropWhile(({ index }) => index <= done);
  }

  #dropWhile(holds: (oldest: { readonly index: number; readonly work: number }) => boolean): void {
    for (let [oldest] = this.#batches; oldest && holds(oldest); [oldest] = this.#batches) {
      this.#total -= oldest.work;
      this.#batches.shift();
    }
  }
}

/** Estimates the signature checks that executing some segments may cost. */
export function checksOf(segments: readonly Segment[]): number {
  let work = Math.floor(segments.length / segmentsPerCheck);
  for (const segment of segments) {
    if (segment.kind === messageKinds.application) continue;
    work += messageCount(segment);
    // A client's record has one signature, whatever its length.
    if (segment.kind !== messageKinds.append)
      work += Math.floor(segmentBytes(segment) / bytesPerCheck);
  }
  return work;
}
