// Tier: ci
import { execFile } from "node:child_process";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { tier } from "../support/scope.ts";

const main = fileURLToPath(new URL("../machine/secret-stories.js", import.meta.url));

/** Each story takes about 20 seconds, and no planted bug names these. */
const longStories = [
  "slowSuccessors",
  "stalledSigning",
  "lateApproval",
  "revokedWhileSigning",
  "replayedRevocation",
  "inventedReports",
  "evidenceFlood",
  "refounding",
  "growth",
  "complaint",
];

for (const [story, title] of Object.entries({
  unsignableRelease: "a release that its rule cannot sign is reported, and orders nothing",
  revokedRights: "check reports a release whose publisher or approver has lost the right",
  slowSuccessors: "an epoch is closed only once new writers have its content, from any former one",
  stalledSigning: "check reports an update whose signing makes no progress",
  lateApproval: "an approval fails if its update is then refused",
  droppedApproval:
    "neither a dropped approval nor a second attempt undoes the withdrawal of an embargo",
  takenDownRelease: "a takedown stops only its own renewal, check says so, and a lift resumes it",
  withheldRelease:
    "check reports a release that a notice holds back, and an outage is no empty list",
  timedOutSignature:
    "check reports a file that was published after its timeout and cannot be signed",
  revokedWhileSigning: "revoking the last key while it signs leaves the writers running",
  revokedImport: "key import says so if its key is revoked meanwhile",
  foreignReceipt: "a change is not decided by the receipt of another one",
  replayedRules: "key sign removes no rule that a stale writer hides",
  replayedKey: "key create does not print a revoked key of the same name",
  replayedChange: "a grant is not confirmed by the receipt of an equal one",
  replayedRevocation: "nor is a revocation, even in protocol version 4",
  inventedReports: "one server can neither skip an upgrade nor slip in a change under a short id",
  evidenceFlood: "a writer that cannot keep a proof says so",
  collectedRelease: "a collection keeps what an open embargo has yet to release",
  refounding: "commands name the key and the embargo that a refounding lost, and the cure works",
  growth: "a sole writer's key outlasts growth by one writer at a time, and crashes",
  complaint: "commands name what an ignored complaint may have exposed, and the cure works",
  framed: "a network whose honest writers were convicted recovers by the printed steps",
}))
  test(title, tier(longStories.includes(story) ? "long" : "ci"), async () => {
    await promisify(execFile)(process.execPath, [main, story]);
  });
