/** Identifies a log record by its position in the algorithm's sequence and by its digest. */
export interface RecordName {
  /** The position: a round or a sequence number. */
  readonly place: number;
  /** Hexadecimal, 64 digits. */
  readonly digest: string;
  /** Its author, if requests name one. The log does not index it, and serves no record under another author. */
  readonly author?: number;
}

/**
 * A record of a writer's write-ahead log. Only the algorithm reads its bytes; the log indexes it by the other fields.
 */
export interface LogRecord {
  /** The algorithm's number for records of this kind, 1…255. */
  readonly type: number;
  readonly bytes: Uint8Array;
  /** Peers may request the record by this name, however old it is. */
  readonly name?: RecordName;
  /** Set if the record completes a batch, which consists of `parts` in this order. All of them were logged before. */
  readonly batch?: { readonly index: number; readonly parts: readonly RecordName[] };
}

/** A batch as the log stores it: the record that completes it and its parts, or that record alone. */
export interface LoggedBatch {
  readonly record: Uint8Array;
  readonly parts: readonly Uint8Array[] | undefined;
}

/** Proves to anyone that the batches up to an index were accepted. Only the algorithm reads its bytes. */
export interface Certificate {
  readonly index: number;
  readonly bytes: Uint8Array;
}

/** The name as one string, for use as a map key. */
export function recordKey({ place, digest }: RecordName): string {
  return `${place}:${digest}`;
}
