// Tier: ci
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

const story = fileURLToPath(new URL("../machine/long-links.js", import.meta.url));

test("on long links, commands take few round trips, and every host sends one copy at most", async () => {
  const { stdout } = await promisify(execFile)(process.execPath, [story]);
  const counts = JSON.parse(stdout);
  const most = {
    publishOne: 9,
    // The hosts' random choices move this between 9.5 and 10.2.
    lastHost: 10.5,
    cat: 4,
    ls: 4,
    appendOne: 3.5,
    // One at a time, these 100 calls would take 300.
    appendMany: 20,
    // With one request for each change list, 12 heights would take 20.
    catchUp: 15,
    copiesMax: 1.1,
    copiesTotal: counts.hosts + 0.2,
  };
  for (const [name, limit] of Object.entries(most))
    assert.ok(
      counts[name] >= 1 && counts[name] <= limit,
      `${name}: ${counts[name]}, limit ${limit}`,
    );
});

const slow = fileURLToPath(new URL("../machine/slow-links.js", import.meta.url));

for (const name of ["epoch", "commits", "snapshot", "registers"])
  test(`a host catches up on a slow link: ${name}`, async () => {
    const { stdout } = await promisify(execFile)(process.execPath, [slow, name]);
    assert.equal(stdout, "caught up\n");
  });
