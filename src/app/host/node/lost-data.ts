import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { type Author, unsupportedProtocol } from "../../../core/base/index.ts";
import type { HostRecovery } from "../../../core/replica/index.ts";
import { openGuard } from "../../../io/files/index.ts";
import { StorageError } from "../../../io/ports/index.ts";
import type { HostContext } from "./host-context.ts";

interface Start {
  readonly recovery: HostRecovery;
  /** This host's index among the writers, if it takes part. */
  readonly self: Author | undefined;
  /** The hosts from which it could fetch data. */
  readonly sources: readonly string[];
}

/**
 * Throws STORAGE_DATA_LOST for a sole writer without data, which would wait for other hosts forever. It must not begin
 * again at height 0: clients would see two histories with its signature.
 */
export function refuseLostData(
  { config, home }: HostContext,
  { recovery, self, sources }: Start,
): void {
  const isAlone = config.role === "writer" && sources.length === 0;
  const isEmpty = recovery.state.commit.index === 0 && recovery.records.length === 0;
  const canSign = self !== undefined && recovery.maySign;
  const awaitsUpgrade = unsupportedProtocol(recovery.state) !== undefined;
  if (!isAlone || !isEmpty || canSign || awaitsUpgrade) return;
  throw new StorageError(
    "STORAGE_DATA_LOST",
    `${home.dataDirectory} has no data, and this host is the only writer, so no other writer can restore them. Mount or restore that directory. If it is lost, continue from a reader (smalti epoch refound), or create a new network in another home: smalti serve DIR --home NEW_HOME`,
  );
}

/**
 * Whether a data directory was created after its host's keys, and that host has not signed with it since. The keys may
 * then come from a backup that lacks the markers of later epochs.
 */
export async function isReplacedDisk(directory: string): Promise<boolean> {
  const names = (await readdir(directory)).filter((name) => /^guard(-[-0-9a-f]+)?$/.test(name));
  for (const name of names.sort()) {
    const { guard, row, isWhole } = await openGuard(join(directory, name));
    await guard.close();
    // Only `smalti init` creates the first guard whole. A follower creates the others as it passes their epochs.
    if (isWhole && (name === "guard" || row.round > 0)) return false;
  }
  return true;
}
