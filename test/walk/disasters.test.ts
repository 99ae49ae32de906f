// Tier: ci
import { execFile } from "node:child_process";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

const main = fileURLToPath(new URL("../machine/disasters.js", import.meta.url));

for (const [story, title] of Object.entries({
  rejoin: "split rejoin keeps the order of updates if it fails, and is repeated",
  lateUpdate:
    "members that have signed a split enter its group, although an update is certified meanwhile",
  lateEpoch: "members that have signed a split enter its group, although the epoch ends meanwhile",
  ceremony: "a ceremony does not refound a network that has recovered meanwhile",
}))
  test(title, async () => {
    await promisify(execFile)(process.execPath, [main, story]);
  });
