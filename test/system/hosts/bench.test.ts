// Tier: long
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { isLong, tier } from "../../support/scope.ts";

const main = fileURLToPath(new URL("../../../bench/main.js", import.meta.url));
const run = promisify(execFile);

type Row = Readonly<Record<string, unknown>>;

/** Benchmarks of `npm run bench`, too small for meaningful figures: the test shows only that they work. */
const quick = ["serve", "start", "archive"];
const slow = [
  "followers",
  "growth",
  "soak",
  "broadcast",
  "mirror",
  "flood",
  "floor",
  "command",
  "uplink",
  "boundaries",
  "light",
  "export",
  "packages",
  "bytes",
  "bucket",
  "download-link",
  "cache",
  "trees",
  "large",
  "failing",
  "tail",
  "arrivals",
  "signing",
  "protocols",
  "write-check",
  "memory",
];
const names = isLong ? [...quick, ...slow] : quick;
/** The scenarios of `archive`. */
const only = isLong ? [] : ["--only", "list,cold"];

/** Benchmark → check that the measured work was done. */
const checks: Readonly<Record<string, (rows: readonly Row[]) => void>> = {
  serve: (rows) =>
    assert.deepEqual(
      new Set(rows.map((row) => row["workHash"])).size,
      1,
      "all servers sent the same bytes",
    ),
  archive: (rows) => {
    for (const task of ["first publish", "publish 10 changes from a list", "cold files, Range"])
      assert.ok(
        rows.some((row) => row["task"] === task && Number(row["cpuS"]) > 0),
        task,
      );
  },
  start: (rows) =>
    assert.ok(
      rows.every((row) => Number(row["records"]) >= 5000),
      "all records were read again",
    ),
  followers: (rows) =>
    assert.ok(
      rows.every((row) => Number(row["answers"]) > 0),
      "the followers got answers",
    ),
  flood: (rows) => assert.ok(rows.every((row) => Number(row["servedPerS"]) > 0)),
  soak: (rows) => assert.equal(rows.at(-1)?.["heights"], 6),
  growth: (rows) => assert.equal(rows.at(-1)?.["heights"], 10),
  broadcast: (rows) => assert.ok(rows.every((row) => Number(row["messagesPerS"]) > 0)),
  boundaries: (rows) => {
    for (const { task, messages, lost, repeated } of rows)
      assert.deepEqual([Number(messages) > 0, lost, repeated], [true, 0, 0], String(task));
  },
  mirror: (rows) => {
    const movedMB = rows.map((row) => Number(row["movedMB"]));
    assert.equal(movedMB[1], 0, "without a change, hosts fetch nothing");
    assert.ok((movedMB[0] ?? 0) >= 1.6, "every host fetched all content");
    assert.ok((movedMB.at(-1) ?? 9) < 1, "hosts fetch only the changed parts of a large file");
  },
};

test("benchmarks run, and do the work that they measure", async () => {
  const { stdout } = await run(process.execPath, [main, "--small", "--json", ...only, ...names], {
    maxBuffer: 1 << 24,
  });
  const results = JSON.parse(stdout) as Readonly<Record<string, readonly Row[]>>;
  assert.deepEqual(Object.keys(results), names);
  for (const [name, rows] of Object.entries(results)) {
    assert.ok(rows.length > 0, name);
    for (const [i, row] of rows.entries()) {
      // These benchmarks subtract two times, which are mere noise in a small run.
      const least = ["write-check", "protocols"].includes(name) ? -Infinity : 0;
      for (const [column, value] of Object.entries(row))
        if (typeof value === "number")
          assert.ok(
            Number.isFinite(value) && value >= least,
            `${name}[${i}].${column} is ${value}`,
          );
      if ("workHash" in row) assert.match(String(row["workHash"]), /^[0-9a-f]{16}$/, name);
    }
  }
  for (const name of names) checks[name]?.(results[name] ?? []);
});

test(
  "an export follows small updates until its ledger has used up the pages that a large one freed",
  tier("long"),
  async () => {
    const { stdout } = await run(process.execPath, [main, "export"]);
    assert.match(stdout, /median update/);
  },
);

test("--runs and --control repeat a benchmark in each build", async () => {
  const control = fileURLToPath(new URL("../../../..", import.meta.url));
  const options = ["--small", "--json", "--runs", "2", "--control", control];
  const rows: Row[] = JSON.parse(
    (await run(process.execPath, [main, "start", ...options])).stdout,
  ).start;
  assert.deepEqual([...new Set(rows.map(({ build }) => build))], ["this", "control"]);
  assert.ok(rows.every(({ spread }) => Number(spread) > 1));
});
