// Tier: ci
import { execFile } from "node:child_process";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

const story = fileURLToPath(new URL("../machine/skips.js", import.meta.url));

test("a network skips what throws, and a release without the bug replays that history", async () => {
  await promisify(execFile)(process.execPath, [story]);
});
