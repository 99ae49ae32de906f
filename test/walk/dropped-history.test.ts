// Tier: ci
import { execFile } from "node:child_process";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

const main = fileURLToPath(new URL("../machine/dropped-history.js", import.meta.url));

for (const [story, title] of Object.entries({
  "replacedSources pushes": "only gossip leads it to the new writers",
  "replacedSources hints": "it ignores what its neighbours claim",
  staleHop: "it knows only the first of two later epochs",
  changeList: "it has the commits of its epoch, but lacks a change list",
  split: "it follows a group that split off in a later epoch",
  lateHistory: "it fetches old change lists from a source that returns, despite a restart",
  pardonedSource: "its only source was convicted and pardoned",
  soleSource: "one source is left",
}))
  test(`a host starts from a snapshot if the history is gone, and ${title}`, async () => {
    await promisify(execFile)(process.execPath, [main, ...story.split(" ")]);
  });
