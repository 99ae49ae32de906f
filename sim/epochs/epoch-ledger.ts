import type { Digest } from "../../src/core/base/index.ts";
import { configurationDigest, type EpochConfiguration } from "../../src/core/committee/index.ts";
import { type AcceptedBatch, messagesOf, type Segment } from "../../src/core/consensus/index.ts";
import { messageKinds } from "../../src/core/mirror/index.ts";
import { contentDigest } from "../consensus/messages.ts";
import type { EpochCheck, Fail } from "../kernel/checks.ts";

/** What all hosts of one network must agree on: batches, roots of the transparency log, and successors of epochs. */
export class EpochLedger {
  readonly #fail: Fail<EpochCheck>;
  /** Index → the batch's digest, that of its content, and its texts. */
  readonly #batches = new Map<
    number,
    { readonly digest: string; readonly content: string; readonly texts: readonly string[] }
  >();
  readonly #batchIndices = new Map<string, number>();
  readonly #roots = new Map<number, string>();
  readonly #successors = new Map<number, Digest>();

  constructor(fail: Fail<EpochCheck>) {
    this.#fail = fail;
  }

  /** Number of epochs whose end some host executed. */
  get epochs(): number {
    return this.#successors.size;
  }

  /** Number of messages that some host executed. */
  get texts(): number {
    return this.#batchIndices.size;
  }

  /** Returns whether no host has executed the batch before. */
  executed(name: string, batch: AcceptedBatch): boolean {
    const { index, digest } = batch;
    const content = contentDigest(batch);
    const texts = textsOf(batch.payloads.flatMap(({ segments }) => segments));
    const known = this.#batches.get(index);
    if (known !== undefined) {
      if (known.digest !== digest)
        this.#fail("I1", `${name} executed a different batch ${index} than the others`);
      else if (known.content !== content)
        this.#fail("I2", `${name} executed other content in batch ${index}`);
      return false;
    }
    this.#batches.set(index, { digest, content, texts });
    for (const text of texts) {
      const before = this.#batchIndices.get(text);
      if (before !== undefined)
        this.#fail("I10", `${text} was ordered twice: ${before} and ${index}`);
      this.#batchIndices.set(text, index);
    }
    return true;
  }

  /** One root for each size, in all epochs. */
  certified(name: string, size: number, root: Uint8Array): void {
    const hex = Buffer.from(root).toString("hex");
    const known = this.#roots.get(size) ?? hex;
    if (known !== hex) this.#fail("I9", `${name} has a different root of size ${size}`);
    this.#roots.set(size, hex);
  }

  /** No epoch has two successors. */
  ended(name: string, next: EpochConfiguration): void {
    const digest = configurationDigest(next);
    const known = this.#successors.get(next.epoch) ?? digest;
    if (known !== digest)
      this.#fail("E-successor", `${name} enters a different epoch ${next.epoch} than the others`);
    this.#successors.set(next.epoch, digest);
  }

  /** Discards everything after this commit and log size. Returns the discarded messages. */
  truncate({
    commit,
    size,
  }: {
    readonly commit: number;
    readonly size: number;
  }): readonly string[] {
    const lost: string[] = [];
    for (const [index, { texts }] of this.#batches) {
      if (index <= commit) continue;
      this.#batches.delete(index);
      for (const text of texts) this.#batchIndices.delete(text);
      lost.push(...texts);
    }
    for (const logSize of this.#roots.keys()) if (logSize > size) this.#roots.delete(logSize);
    return lost;
  }

  /** Returns the ledger of a second network that shares the history up to this commit and log size. */
  branch(position: { readonly commit: number; readonly size: number }): EpochLedger {
    const other = new EpochLedger(this.#fail);
    for (const [index, batch] of this.#batches) other.#batches.set(index, batch);
    for (const [text, index] of this.#batchIndices) other.#batchIndices.set(text, index);
    for (const [size, root] of this.#roots) other.#roots.set(size, root);
    other.truncate(position);
    return other;
  }
}

/** Returns the application messages of segments, in order and without their padding. */
export function textsOf(segments: readonly Segment[]): string[] {
  return segments
    .filter(({ kind }) => kind === messageKinds.application)
    .flatMap((segment) => [...messagesOf(segment)])
    .map((bytes) => Buffer.from(bytes.subarray(0, 16)).toString().trimEnd());
}
