// Tier: ci
import assert from "node:assert/strict";
import { mkdtemp, readFile, rm, stat, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { smalti } from "../../support/hosts/net.ts";

let directory: string;
before(async () => {
  directory = await mkdtemp(join(tmpdir(), "smalti-shares-"));
});
after(() => rm(directory, { recursive: true, force: true }));

test("an administrator's key is split among people, and restored from any three right shares", async () => {
  const key = join(directory, "administrator.json");
  await smalti(["keys", "gen", "administrator", "--out", key]);
  const split = ["keys", "split", key, "--needs", "3", "--of", "5"];
  const { files } = JSON.parse((await smalti([...split, "-o", "json"])).stdout);
  const shares = [1, 2, 3, 4, 5].map((number) => `${key}.share-${number}`);
  assert.deepEqual(files, shares);
  const [one, two, , four, five] = shares as [string, string, string, string, string];
  assert.equal((await stat(one)).mode & 0o777, 0o600);
  assert.match((await smalti(split)).stderr, /share-1 exists, and keys are never overwritten/);

  const restored = join(directory, "restored.json");
  const restore = (...given: readonly string[]) =>
    smalti(["keys", "join", ...given, "--out", restored]);
  const few = await restore(one, one, two);
  assert.match(few.stderr, /3 different shares are needed, but only 2/);

  const damaged = JSON.parse(await readFile(five, "utf8"));
  await writeFile(five, JSON.stringify({ ...damaged, bytes: `AAAA${damaged.bytes.slice(4)}` }));
  const { code, stderr } = await restore(five, four, two, one);
  assert.equal(code, 0);
  assert.match(stderr, /share-5 is invalid/);
  assert.deepEqual(await readFile(restored), await readFile(key));
  assert.equal((await stat(restored)).mode & 0o777, 0o600);
});

test("what is no share, and impossible numbers, are refused with the reason", async () => {
  const key = join(directory, "other.json");
  await smalti(["keys", "gen", "publisher", "--out", key]);
  const joined = await smalti(["keys", "join", key, "--out", join(directory, "x")]);
  assert.match(joined.stderr, /other\.json is not a key share/);
  for (const [needs, of] of [
    [1, 3],
    [4, 3],
    [2, 17],
  ]) {
    const split = await smalti(["keys", "split", key, "--needs", `${needs}`, "--of", `${of}`]);
    assert.deepEqual(
      [split.code, /--needs must be between 2 and --of/.test(split.stderr)],
      [2, true],
    );
  }
});
