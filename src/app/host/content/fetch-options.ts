import { type Digest, limits, type Steps } from "../../../core/base/index.ts";
import type { ChangeList } from "../../../core/mirror/index.ts";
import { StorageError } from "../../../io/ports/index.ts";
import { findingRenamedBases } from "../../shared/delta/index.ts";
import {
  type Attempt,
  defaultTimeoutMs,
  lowestRate,
  type MinimumRate,
  minBytesPerMs,
  ServerError,
} from "../../shared/http/index.ts";
import type { Piece } from "./pieces.ts";

/** Digest of a blob → digest of a stored one that probably shares most of its bytes. */
export type Bases = ReadonlyMap<Digest, Digest>;

/** Returns the digest of the file at a path before an update, if there was one. */
export type PreviousDigest = (tree: string, path: string) => Digest | undefined;

/** `required` content is fetched until it arrives, `best-effort` content only if some source has it. */
export type NeedLevel = "best-effort" | "required";

/** A file that an update put into a tree. */
export interface PublishedFile {
  readonly tree: string;
  readonly path: string;
  readonly digest: Digest;
}

/** Whether this host needs a file at least at this level. `required` may cost a lookup in a tree. */
export type Need = (file: PublishedFile, level: NeedLevel) => boolean;

/** A {@link Need} for the blobs of one update. */
export type BlobNeed = (digest: Digest, level: NeedLevel) => boolean;

export const bestEffort: BlobNeed = (_, level) => level === "best-effort";

/**
 * Hints for fetching the content of an update: a source that certainly has it, earlier versions, and what is needed.
 */
export interface FetchHints {
  readonly hint?: string | undefined;
  readonly before?: PreviousDigest | undefined;
  readonly need?: Need | undefined;
  /** If true, the caller waits only briefly for another fetch of the same update. */
  readonly isUrgent?: boolean;
  /** Returns false once the content is not needed any more. Fetching stops then. */
  readonly isWanted?: (() => boolean) | undefined;
}

/** Which blobs to fetch, and how. */
export interface BlobFetchOptions {
  readonly isWanted?: (() => boolean) | undefined;
  readonly hint?: string | undefined;
  /** The change list of the update for which they are fetched, which may be the blob itself. */
  readonly changes?: Digest;
  /** The change list that names all these blobs, and its pieces. If set, they are fetched from the swarm first. */
  readonly update?: { readonly changes: Digest; readonly pieces: readonly Piece[] } | undefined;
  /** If true, the swarm is used only while the link has room beside other fetches. */
  readonly isOptional?: boolean;
  /** If true, what the swarm does not supply stays missing. */
  readonly isSwarmOnly?: boolean;
  /** If true, `best-effort` blobs are given up even during an outage. The caller must try again, or report them. */
  readonly failsFast?: boolean;
  readonly bases?: Bases;
  readonly isNeeded?: BlobNeed | undefined;
}

/**
 * After this many rounds without progress, `best-effort` blobs are given up, and the others are requested as a whole
 * instead of as deltas.
 */
export const failedRoundsMax = 3;

/** Bound: always empty. */
export const noBases: Bases = new Map();

/** An update states a wrong size for a blob, so no host can ever hold that update. */
export class WrongSizeError extends Error {
  override readonly name = "WrongSizeError";
}

/** Rethrows every error but a {@link WrongSizeError}, whose blob is stored. */
export function ignoreWrongSize(error: unknown): undefined {
  if (!(error instanceof WrongSizeError)) throw error;
}

export function checkSize(digest: Digest, actual: number, claimed: number): void {
  if (actual === claimed) return;
  throw new WrongSizeError(`blob ${digest} has ${actual} bytes, but an update states ${claimed}`);
}

/**
 * Removes the blobs that are not worth fetching. It works in steps, because each decision may need a lookup in a tree.
 */
export function* dropUnneeded(
  missing: Map<Digest, number>,
  isNeeded: BlobNeed,
  level: NeedLevel,
): Steps<void> {
  for (const digest of missing.keys()) {
    yield 1;
    if (!isNeeded(digest, level)) missing.delete(digest);
  }
}

export function* isAnyRequired(
  missing: ReadonlyMap<Digest, number>,
  isNeeded: BlobNeed,
): Steps<boolean> {
  for (const digest of missing.keys()) {
    yield 1;
    if (isNeeded(digest, "required")) return true;
  }
  return false;
}

/** Returns a function that gives the need for each blob. If a blob is at several paths, the strongest need counts. */
export function* needsByDigest(changes: ChangeList, need: Need): Steps<BlobNeed> {
  const paths = new Map<Digest, string[]>();
  for (const { path, leaf } of changes.changes) {
    yield 1;
    if (leaf?.kind !== "file") continue;
    const existing = paths.get(leaf.digest);
    if (existing === undefined) paths.set(leaf.digest, [path]);
    else existing.push(path);
  }
  const { tree } = changes;
  return (digest, level) =>
    (paths.get(digest) ?? []).some((path) => need({ tree, path, digest }, level));
}

/** Returns the earlier version of each large file of an update: most of its bytes may be the same. */
export function* findingBases(
  changes: ChangeList,
  before: PreviousDigest | undefined,
): Steps<Bases> {
  if (before === undefined) return noBases;
  const bases = yield* findingRenamedBases(changes.changes, (path) => before(changes.tree, path));
  for (const { path, leaf } of changes.changes) {
    if (leaf?.kind !== "file" || leaf.size <= limits.packedBlobBytesMax) continue;
    yield 1;
    const previous = before(changes.tree, path);
    if (previous !== undefined && previous !== leaf.digest) bases.set(leaf.digest, previous);
  }
  return bases;
}

/** How long to wait for a source, and the attempt that the request belongs to. */
export interface SourceTimeouts extends Partial<Attempt> {
  /** Idle timeout, milliseconds. */
  readonly timeoutMs: number;
  /** The rate below which the transfer fails, although no other source is faster. */
  readonly minimumRate: MinimumRate;
}

/** For content that this host must have. */
export const patientTimeouts: SourceTimeouts = {
  timeoutMs: defaultTimeoutMs,
  minimumRate: lowestRate,
};

/** For content that it can do without, or can get in another way. Up to four requests share the minimum rate. */
export const briefTimeouts = (timeoutMs: number): SourceTimeouts => ({
  timeoutMs,
  minimumRate: { bytesPerMs: minBytesPerMs / 4, lagMs: defaultTimeoutMs },
});

/** Whether a transfer failed through no fault of its source, so that another source would not help. */
export function isLocalFault(error: unknown): boolean {
  return error instanceof StorageError || error instanceof WrongSizeError;
}

/** Whether a source responded that it lacks a blob, or withholds it. */
export function isAbsentAtSource(error: unknown): boolean {
  return error instanceof ServerError && (error.status === 404 || error.status === 451);
}
