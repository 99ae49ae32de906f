// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { currentEngine } from "../../support/frozen/engine.ts";
import { histories } from "../../support/frozen/histories.ts";
import {
  isLong,
  readIndex,
  readRecording,
  storedRecordings,
  versionOf,
} from "../../support/frozen/recordings.ts";
import { recorderOf, releases } from "../../support/frozen/releases.ts";
import { firstDifference } from "../../support/frozen/replay.ts";
import { newestReleasedProtocol } from "../../support/protocol-rules.ts";

const index = readIndex();
const released = newestReleasedProtocol();
const advice = 'see "Formats and releases" in CONTRIBUTING.md';

test("every released protocol version has its recordings, by the first release that executes each", () => {
  assert.equal(releases.at(-1)?.protocol, released, `a release is not listed: ${advice}`);
  for (const history of histories.filter(({ name }) => versionOf(name) <= released)) {
    const recorder = recorderOf(history)?.name;
    const command = `node scripts/record-execution.mjs ${recorder}`;
    assert.equal(index.get(history.name)?.[0], recorder, `${history.name}: run ${command}`);
  }
});

test("the files and the index have exactly the histories that the generators define", () => {
  const expected = histories
    .map(({ name }) => name)
    .filter((name) => versionOf(name) <= released)
    .sort();
  assert.deepEqual([...index.keys()].sort(), expected);
  assert.deepEqual(storedRecordings().toSorted(), expected);
});

test("every later release has confirmed each recording", () => {
  const names = releases.map(({ name }) => name);
  for (const [name, [recorder = "", ...others]] of index)
    assert.deepEqual(
      others.toSorted(),
      names.slice(names.indexOf(recorder) + 1).sort(),
      `${name}: ${advice}`,
    );
});

// `rule-sensitivity.test.ts` replays the long recordings too.
for (let version = 1; version <= released; version++)
  test(`protocol version ${version} executes every batch as its releases did`, async () => {
    const names = [...index.keys()].filter((name) => versionOf(name) === version && !isLong(name));
    assert.notDeepEqual(names, [], advice);
    const differences: string[] = [];
    for (const name of names) {
      const difference = await firstDifference(currentEngine, readRecording(name)).catch(String);
      if (difference !== undefined) differences.push(`${name}: ${difference}`);
    }
    assert.deepEqual(differences, []);
  });
