import type { Author, Digest } from "../base/index.ts";

/**
 * Messages of one kind, packed together. `lengths` holds one little-endian u32 per message, `data` the messages back to
 * back. A message is read as a view into `data`, never as a copy.
 */
export interface Segment {
  readonly kind: number;
  readonly lengths: Uint8Array;
  readonly data: Uint8Array;
}

/** Payload of one writer at one position of the total order. */
export interface AcceptedPayload {
  readonly author: Author;
  /** It may be decoded at each use, and then takes up to twenty times its bytes: do not keep it. */
  readonly segments: readonly Segment[];
  /** Tickets of this host's own submissions, in segment order; empty for payloads of other writers. */
  readonly tickets: readonly number[];
}

/** The unit of the total order: everything that one decision added. */
export interface AcceptedBatch {
  /** 1, 2, 3, … without gaps, equal on all correct hosts. */
  readonly index: number;
  readonly digest: Digest;
  /** Order time, milliseconds. It never goes back, and f Byzantine writers cannot move it out of the honest range. */
  readonly tsMs: number;
  readonly payloads: readonly AcceptedPayload[];
}

/** A position in the total order, with the digest of the batch there. */
export type BatchPoint = Pick<AcceptedBatch, "index" | "digest">;

/** A segment to order, with the ticket by which its submitter recognises it in the order. */
export interface Submission {
  readonly ticket: number;
  readonly segment: Segment;
  /** If set, it replaces a queued submission of the same kind that also has this flag, which is then obsolete. */
  readonly isNewest?: boolean;
}

/** Consecutive batches from a host's response, with what certifies them. Opaque, and not verified yet. */
export type BatchRange = object;
