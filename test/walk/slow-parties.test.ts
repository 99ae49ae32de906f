// Tier: ci
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { describe, test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { tier } from "../support/scope.ts";

const story = fileURLToPath(new URL("../machine/slow-parties.js", import.meta.url));

/** A party can spoil a delta, so that the whole file must be sent. This is the time of that transfer. */
const wholeFileMs = 11_000;
/** `check` judges a host that reports its status by that host's own downloads, so it waits for one twice. */
const probeMs = 30_000;
const ofContent = "uploads|blob|/part|offers|relay";
const commands =
  "cat ls log diff cp export proof snapshot grant ref-set append tail absent find why status check durability evidence members keys epoch-end";

/** The operations of `test/machine/slow-parties.ts`, and the requests that are held up. The times are simulated. */
const rows = [
  [`publish-tiny ${commands}`, "^all ", "ci"],
  ["get-small get-medium get-large get-divided", "blob.* (sendsSlowly|lies)", "ci"],
  ["publish-large", "uploads .stream|^all sendsSlowly", "ci"],
  ["publish-small reader-large", "^all (sendsSlowly|lies)", "ci"],
  [`publish-tiny ${commands}`, "", "long"],
  ["get-small get-medium get-large get-divided", "", "long"],
  ["publish-small publish-large publish-delta", "", "long"],
  ["reader-small reader-large", `${ofContent}|commits|^all`, "long"],
] as const;

describe("one faulty party at most doubles the time of an operation, plus 15 s", () => {
  for (const [names, only, when] of rows)
    test(`${names.slice(0, 50)}: ${only || "every request"}`, tier(when), async () => {
      const args = [story, "--only", only, ...names.split(" ")];
      const { stdout } = await promisify(execFile)(process.execPath, args);
      const runs = stdout
        .trim()
        .split("\n")
        .map((line) => JSON.parse(line));
      const isLate = ({ name, route, ms, usualMs }: (typeof runs)[number]) =>
        ms - (name === "check" && route !== "all" ? probeMs : 0) >
        2 * (name === "publish-delta" ? wholeFileMs : usualMs) + 15_000;
      assert.deepEqual(
        runs.filter((run) => isLate(run) || "failure" in run),
        [],
      );
      assert.deepEqual([...new Set(runs.map(({ name }) => name))], names.split(" "));
    });
});
