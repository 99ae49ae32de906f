// How files leave a web root: after a grace period, or at once by a takedown.

import { posix } from "node:path";
import { isInForce, type Notice, noticeCovers } from "../../../core/mirror/index.ts";
import type { VerifiedHead } from "../../../core/proof/index.ts";
import { markerDirectory, possibleRepositories } from "../../shared/repository-layout/index.ts";
import type { PathRecord } from "./ledger.ts";
import { type ExportedTree, removeStored } from "./stored-files.ts";

/** Writers renew their lease every minute. */
const unconfirmedMsMax = 60_000;

/** Bounds on the current time, POSIX milliseconds. A grace period starts at the latest, and ends by the earliest. */
export interface Moment {
  readonly earliestMs: number;
  readonly latestMs: number;
}

/** Bounds a clock by what the writers have signed, so that it shortens no grace period by more than a minute. */
export function momentOf({ tsMs, leaseS }: VerifiedHead, clockMs: number): Moment {
  const confirmedMs = Math.max(tsMs, leaseS * 1000);
  const latestMs = Math.max(confirmedMs, clockMs);
  return { earliestMs: Math.min(latestMs, confirmedMs + unconfirmedMsMax), latestMs };
}

/** Removes what the notices cover, including files that are in their grace period. One that fails does not save the others. */
export function removeTakenDown(
  tree: ExportedTree,
  notices: readonly Notice[],
  onRemoved: () => void,
): void {
  const errors: unknown[] = [];
  const remove = (record: PathRecord): void => {
    try {
      if (removeStored(tree, record)) onRemoved();
    } catch (error) {
      errors[0] ??= error;
    }
  };
  for (const notice of notices.filter(isInForce))
    for (const batch of tree.ledger.storing(notice.content))
      tree.ledger.transact(
        batch.filter(({ path }) => noticeCovers(notice, { tree: tree.name, path })),
        remove,
      );
  if (errors.length > 0) throw errors[0];
}

/** Removes the files whose grace period of `keepMs` has ended. Returns their number. */
export function removeExpired(tree: ExportedTree, keepMs: number, now: Moment): number {
  let removed = 0;
  for (const batch of tree.ledger.withStatus(
    "deleted",
    keepMs === 0 ? undefined : now.earliestMs - keepMs,
  ))
    tree.ledger.transact(batch, (record) => {
      removed += Number(removeStored(tree, record));
    });
  return removed;
}

/** A client that finds one of these begins anew, and would then request what is gone. */
const entryPoint =
  /^(dists\/[^/]+\/((In)?Release(\.gpg)?|.*\/(Packages|Sources)\.gz)|repodata\/repomd\.xml(\.asc)?|simple\/[^/]+\/index\.html|.*\/index\.json)$/;

/** apt prefers an `InRelease` to the `Release` that has replaced it, whichever tool wrote the repository. */
const isRepositoryIndex = ({ directory }: ExportedTree, treePath: string): boolean =>
  posix.basename(treePath) === "InRelease" ||
  [...possibleRepositories(treePath)].some(
    (place) =>
      entryPoint.test(place.path) &&
      directory.stat(posix.join(place.directory, markerDirectory)) !== undefined,
  );

/**
 * Starts the grace period of the paths that have left the tree. Call it once no index in the web root names them. The
 * indices of a package repository go at once; returns their number.
 */
export function startGracePeriods(tree: ExportedTree, now: Moment): number {
  let removed = 0;
  for (const batch of tree.ledger.withStatus("leaving"))
    tree.ledger.transact(batch, (record) => {
      if (isRepositoryIndex(tree, record.path)) removed += Number(removeStored(tree, record));
      else tree.ledger.put({ ...record, status: "deleted", order: now.latestMs });
    });
  return removed;
}
