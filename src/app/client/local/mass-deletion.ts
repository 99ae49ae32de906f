import { CodedError } from "../../../core/base/index.ts";

/** The share of the files that one run may delete, unless the user says otherwise. */
export const defaultMaxDelete = 0.5;
/** Number of deletions that is always allowed, whatever fraction of the tree it is. */
const deletionsAlwaysAllowed = 10;

/** Returns the number of files from which on so many deletions are allowed. */
export function filesNeededToDelete(deleted: number, share: number): number {
  return deleted <= deletionsAlwaysAllowed ? 0 : Math.ceil(deleted / share) + 1;
}

/**
 * Throws TOO_MANY_DELETIONS if more than a few files, and more than the fraction `share` of all, would be
 * deleted.
 */
export function refuseMassDeletion(
  deleted: number,
  {
    total,
    where,
    share,
  }: { readonly total: number; readonly where: string; readonly share: number },
): void {
  if (!(share >= 0 && share <= 1))
    throw new CodedError("USAGE", `maxDelete is a share from 0 to 1, not ${share}`);
  if (deleted <= deletionsAlwaysAllowed || deleted / total <= share) return;
  throw new CodedError(
    "TOO_MANY_DELETIONS",
    `${deleted} of ${total} files of ${where} would be deleted, more than ${Math.round(share * 100)} %; nothing was changed. If this is intended: --max-delete ${Math.ceil((100 * deleted) / total)}%`,
  );
}
