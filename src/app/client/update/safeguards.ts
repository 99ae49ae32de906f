// What an update must pass before it is sent.

import { CodedError, hasCode, messageOf } from "../../../core/base/index.ts";
import {
  isSealedTreeName,
  isTreeName,
  releasedTreeName,
  sealedTreeName,
} from "../../../core/mirror/index.ts";
import type { VerifiedHead } from "../../../core/proof/index.ts";
import { ConfigError } from "../../shared/genesis/index.ts";
import type { LocalChanges, LocalFlags, Remote, StreamedPlan } from "../changes/index.ts";
import { defaultMaxDelete, filesNeededToDelete, refuseMassDeletion } from "../local/index.ts";
import { listEmbargoes, refuseForeignKey } from "../publish/index.ts";

/** How much an update may delete. */
export interface DeletionLimits {
  /** The largest share of a tree's files, from 0 to 1. Default: 0.5. */
  readonly maxDelete?: number;
  /** Whether `maxDelete` protects even the smallest tree from an empty directory. */
  readonly refusesEmptyDirectory?: boolean;
}

/** Throws TOO_MANY_DELETIONS. */
export async function checkDeletions(
  { tree, counts: { deleted } }: StreamedPlan,
  changes: LocalChanges,
  options: DeletionLimits,
): Promise<void> {
  const { maxDelete: share = defaultMaxDelete } = options;
  refuseEmptyDirectory(tree, changes, options);
  const total = await changes.countFiles(filesNeededToDelete(deleted, share));
  refuseMassDeletion(deleted, { total, where: JSON.stringify(tree), share });
}

/** For a dry run: tells what {@link checkDeletions} would refuse. */
export async function warnOfDeletions(
  plan: StreamedPlan,
  changes: LocalChanges,
  options: DeletionLimits & Pick<Remote, "warn">,
): Promise<void> {
  if (plan.total === 0) return;
  await checkDeletions(plan, changes, options).catch((error: unknown) => {
    if (!hasCode(error, "TOO_MANY_DELETIONS")) throw error;
    options.warn(`warning: without --dry-run, this fails: ${messageOf(error)}`);
  });
}

function refuseEmptyDirectory(
  tree: string,
  { isDirectoryEmpty }: LocalChanges,
  { refusesEmptyDirectory, maxDelete }: DeletionLimits,
): void {
  if (refusesEmptyDirectory !== true || !isDirectoryEmpty || maxDelete === 1) return;
  throw new CodedError(
    "TOO_MANY_DELETIONS",
    `the directory has no files to publish, and may not be mounted; nothing was changed. To delete the files of ${JSON.stringify(tree)}: --max-delete 100%`,
  );
}

/** Maximum number of warnings about private keys in one update. */
const keyWarningsMax = 20;

/** Keys in another archive only get a warning: a test fixture upstream must not stop a mirror's updates. */
export function foreignKeyHandler(
  { warn }: Remote,
  { isThirdParty }: LocalFlags,
): (path: string, kind: string) => void {
  if (isThirdParty !== true) return refuseForeignKey;
  let count = 0;
  return (path, kind) => {
    if (++count > keyWarningsMax) return;
    const more = count === keyWarningsMax ? "; further keys are not listed" : "";
    warn(
      `warning: ${JSON.stringify(path)} of the source contains ${kind}, which is mirrored unless --exclude leaves it out${more}`,
    );
  };
}

/**
 * Checks that a tree can get an embargo. Two releases of one tree nearly always change the same files, so the later one
 * would be refused when its embargo ends.
 */
export async function checkEmbargoAllowed({ tree, trust, writers }: Remote): Promise<void> {
  if (!isTreeName(sealedTreeName(tree, "00000000")))
    throw new ConfigError("USAGE", "with --embargo, a tree name can have at most 55 characters");
  const embargoes = await listEmbargoes(trust, writers());
  const first = embargoes.find(
    (embargo) => releasedTreeName(embargo.tree) === tree && embargo.phase !== "void",
  );
  if (first === undefined) return;
  throw new CodedError(
    "CONFLICT",
    `${tree} already has an embargoed release; lift or withdraw it first: smalti embargo withdraw ${first.id.slice(0, 16)}`,
  );
}

/** Warns if a tree has a release that waits. Its paths are encrypted, so nobody can tell whether an update conflicts. */
export async function warnOfWaitingRelease(
  { tree, trust, client, warn }: Remote,
  head: VerifiedHead | undefined,
): Promise<void> {
  if (head?.trees === undefined) return;
  // The list of trees is usually fetched already, so most updates need no request for this.
  const trees = await client.list(head.trees);
  if (!trees.some(({ name }) => isSealedTreeName(name) && releasedTreeName(name) === tree)) return;
  // The publisher may have named servers that are down, which must not stop the update.
  const embargoes = await listEmbargoes(trust, client.servers).catch(() => []);
  for (const { id, tree: sealedTree, phase } of embargoes)
    if (releasedTreeName(sealedTree) === tree && phase !== "void" && phase !== "over")
      warn(
        `warning: ${tree} has an embargoed release. If it changes any file that this update changes, the whole release will be refused. In that case, publish it again after: smalti embargo withdraw ${id.slice(0, 16)}`,
      );
}
