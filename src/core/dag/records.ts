import { type Digest, defined, ok, type Result } from "../base/index.ts";
import { read } from "../codec/index.ts";
import type { AcceptedBatch, LogRecord, RecordName } from "../consensus/index.ts";
import { blockFromWire, type Ref, type VerifiedBlock } from "./block.ts";
import { type Commit, commitDigest, commitShape } from "./commit.ts";

/** Record types in the write-ahead log. A number never changes its meaning. */
const types = { block: 1, commit: 2 } as const;

export interface BlockRecord extends LogRecord {
  readonly block: VerifiedBlock;
}

export interface CommitRecord extends LogRecord {
  readonly commit: Commit;
}

export type DagRecord = BlockRecord | CommitRecord;

/** Returns the name by which the log finds a block. */
export function nameOf({ round, author, digest }: Ref): RecordName {
  return { place: round, author, digest };
}

/** Returns the log record of a block. */
export function blockRecord(block: VerifiedBlock): BlockRecord {
  return { type: types.block, bytes: block.wire, name: nameOf(block.ref), block };
}

export function commitRecord(commit: Commit, bytes: Uint8Array): CommitRecord {
  const batch = { index: commit.index, parts: commit.blocks.map(nameOf) };
  return { type: types.commit, bytes, batch, commit };
}

/** Reads a record from this program's log. Error codes: MALFORMED_*, NOT_CANONICAL, those of {@link blockFromWire}. */
export function readDagRecord(type: number, bytes: Uint8Array): Result<DagRecord> {
  if (type === types.block) {
    const block = blockFromWire(bytes);
    return block.ok ? ok(blockRecord(block.value)) : block;
  }
  const commit = read(bytes, commitShape, "commit");
  return commit.ok ? ok(commitRecord(commit.value, bytes)) : commit;
}

/** Narrows the type: callers get every record from {@link readDagRecord} or from the state machine. */
function dagRecord(record: LogRecord): DagRecord {
  return record as DagRecord;
}

/** Returns the block of a record; `undefined` for a commit. */
export function blockOf(record: LogRecord): VerifiedBlock | undefined {
  const narrowed = dagRecord(record);
  return "block" in narrowed ? narrowed.block : undefined;
}

export function commitOf(record: LogRecord): Commit | undefined {
  const narrowed = dagRecord(record);
  return "commit" in narrowed ? narrowed.commit : undefined;
}

/** Returns the batch of a logged commit; `parts` are its blocks in their order. */
export function loggedBatch(record: LogRecord, parts: readonly LogRecord[]): AcceptedBatch {
  const commit = defined(commitOf(record), "the commit that ends a batch");
  const blocks = parts.map((part) => defined(blockOf(part), "the block of every other record"));
  return batchOf({ commit, digest: commitDigest(record.bytes) }, blocks);
}

/** Returns the batch that a commit orders. It has no tickets, because no submitter waits for it. */
export function batchOf(
  { commit, digest }: { readonly commit: Commit; readonly digest: Digest },
  blocks: readonly VerifiedBlock[],
): AcceptedBatch {
  const payloads = blocks
    .filter((block) => block.segments.length > 0)
    .map((block) => ({ author: block.ref.author, segments: block.segments, tickets: [] }));
  return { index: commit.index, digest, tsMs: commit.tsMs, payloads };
}
