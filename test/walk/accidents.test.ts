// Tier: ci
import { execFile } from "node:child_process";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

const main = fileURLToPath(new URL("../machine/accidents.js", import.meta.url));

for (const [story, title] of Object.entries({
  emptyMountPoint: "a sole writer refuses to start without its log, and works once that is back",
  replayedHistory: "a rebuild executes the history again if its snapshot is damaged",
  lostHistory: "a collection deletes nothing while directories of a retained height are lost",
  resupply: "publish --checksum restores content that no host has",
  lostBeforeRebuild: "a sole writer serves the rest after a rebuild, and fsck names the lost file",
  absentContent: "neither a sole writer nor its fsck accepts an empty mount point",
  lostChangeList: "a host says that it cannot execute without a change list",
  unnoticedLoss: "a writer acknowledges no file that only its index has",
  unnoticedDamage: "a sole writer acknowledges no file whose stored copy is damaged",
  stalledUploads: "check names a writer that holds up uploads",
  detachedData: "an epoch does not begin in a bare mount point, and fsck does not pass there",
  liftedTakedown: "fsck reports content that is missing after a lift",
  namedTooLate: "a height whose content is gone gets no name",
  fullDisk: "a host serves and restarts on a full disk, and publishes once there is space",
}))
  test(title, async () => {
    await promisify(execFile)(process.execPath, [main, story]);
  });
