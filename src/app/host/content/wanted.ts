import { type Digest, limits, type Steps } from "../../../core/base/index.ts";
import type { ChangeList } from "../../../core/mirror/index.ts";
import { StorageError } from "../../../io/ports/index.ts";
import { leastBytesPerMs, type Pace, stallMs } from "../../shared/http/index.ts";
import type { Piece } from "./pieces.ts";

/** Digest of a blob → digest of a stored one that probably shares most of its bytes. */
export type Bases = ReadonlyMap<Digest, Digest>;

/** Returns the content of a path before an update, if there was a file. */
export type Before = (tree: string, path: string) => Digest | undefined;

/** Whether this host needs what an update put at a path: always, only if some source has it, or not any more. */
export type Need = (tree: string, path: string, digest: Digest) => "yes" | "if-there" | "no";

/** Hints for fetching the content of an update: a source that surely has it, earlier versions, and what is needed. */
export interface Origin {
  readonly hint?: string | undefined;
  readonly before?: Before | undefined;
  readonly need?: Need | undefined;
  /** Returns false once the content is not needed any more. Fetching stops then. */
  readonly isWanted?: (() => boolean) | undefined;
}

/** Which blobs to fetch, and how. */
export interface Wanted {
  readonly isWanted?: (() => boolean) | undefined;
  readonly hint?: string | undefined;
  /** The change list that names all these blobs, and its pieces, to fetch them together with other hosts. */
  readonly update?: { readonly changes: Digest; readonly pieces: readonly Piece[] } | undefined;
  readonly bases?: Bases;
  readonly needOf?: ((digest: Digest) => ReturnType<Need>) | undefined;
}

/**
 * After this many rounds without progress, `if-there` blobs are given up, and the others are requested as a whole
 * instead of only their changed parts.
 */
export const fruitlessMax = 3;

/** Bound: constant: empty. */
export const noBases: Bases = new Map();

/** An update states a wrong size for a blob, so no host can ever hold that update. */
export class WrongSizeError extends Error {
  override readonly name = "WrongSizeError";
}

export function checkSize(digest: Digest, present: number, said: number): void {
  if (present === said) return;
  throw new WrongSizeError(`blob ${digest} has ${present} bytes, but an update states ${said}`);
}

/** Removes the blobs that are not worth fetching, in steps: to tell that may take a look into a tree. */
export function* givingUp(
  missing: Map<Digest, number>,
  isIdle: (digest: Digest) => boolean,
): Steps<void> {
  for (const digest of missing.keys()) {
    yield 1;
    if (isIdle(digest)) missing.delete(digest);
  }
}

export function isWorthIt(need: ReturnType<Need>, fruitless: number): boolean {
  return need === "yes" || (need === "if-there" && fruitless < fruitlessMax);
}

/** Returns the need of each blob. If it is at several paths, the strongest need of these counts. */
export function* needsOf(
  changes: ChangeList,
  need: Need,
): Steps<(digest: Digest) => ReturnType<Need>> {
  const paths = new Map<Digest, string[]>();
  for (const { path, leaf } of changes.changes) {
    yield 1;
    if (leaf?.kind !== "file") continue;
    const known = paths.get(leaf.digest);
    if (known === undefined) paths.set(leaf.digest, [path]);
    else known.push(path);
  }
  return (digest) => {
    const needs = (paths.get(digest) ?? []).map((path) => need(changes.tree, path, digest));
    return needs.includes("yes") ? "yes" : needs.includes("if-there") ? "if-there" : "no";
  };
}

/** Returns the earlier version of each large file of an update: most of its bytes may be the same. */
export function basesOf(changes: ChangeList, before: Before): Bases {
  const bases = new Map<Digest, Digest>();
  for (const { path, leaf } of changes.changes) {
    if (leaf?.kind !== "file" || leaf.size <= limits.packedBlobBytesMax) continue;
    const old = before(changes.tree, path);
    if (old !== undefined && old !== leaf.digest) bases.set(leaf.digest, old);
  }
  return bases;
}

/** How long to wait for a source. */
export interface Patience {
  /** For so many milliseconds it may be silent. */
  readonly timeoutMs: number;
  /** Whether it may also lag behind the usual pace for that long only, because another source may be faster. */
  readonly isStrict?: boolean;
  /** Ends the transfer. */
  readonly signal?: AbortSignal;
}

/** Least pace of a short answer, which has a deadline too, bytes per millisecond. */
const shortBytesPerMs = 1;

/** The pace that a source must keep. */
export function paceOf({ timeoutMs, isStrict = false }: Patience, kind: "large" | "short"): Pace {
  if (isStrict) return { bytesPerMs: leastBytesPerMs, lagMs: timeoutMs };
  return {
    bytesPerMs: kind === "large" ? leastBytesPerMs : shortBytesPerMs,
    lagMs: stallMs,
  };
}

/** Whether an error of a transfer is not the fault of its source, so that another one would not help. */
export function isOwnFault(error: unknown): boolean {
  return error instanceof StorageError || error instanceof WrongSizeError;
}
