import assert from "node:assert/strict";
import { toHex } from "../../src/core/base/index.ts";
import { type AcceptedBatch, messagesOf } from "../../src/core/consensus/index.ts";

/** Returns the content of a batch without its tickets, which only the submitter has. */
export function batchContent({ index, digest, tsMs, payloads }: AcceptedBatch): unknown[] {
  const content = payloads.flatMap(({ author, segments }) =>
    segments.map(({ kind, lengths, data }) => `${author} ${kind} ${toHex(lengths)} ${toHex(data)}`),
  );
  return [index, digest, tsMs, content];
}

/** The application messages of batches. */
export function textsOf(batches: readonly AcceptedBatch[]): string[] {
  return batches.flatMap(({ payloads }) =>
    payloads.flatMap(({ segments }) =>
      segments
        .filter(({ kind }) => kind === 0)
        .flatMap((segment) => [...messagesOf(segment)].map((m) => Buffer.from(m).toString())),
    ),
  );
}

/** Asserts that batches with the same index have the same content. */
export function assertBatchesAgree(a: readonly AcceptedBatch[], b: readonly AcceptedBatch[]): void {
  const byIndex = new Map(a.map((batch) => [batch.index, batchContent(batch)]));
  for (const batch of b) {
    const other = byIndex.get(batch.index);
    if (other !== undefined) assert.deepEqual(batchContent(batch), other);
  }
}
