// Tier: quick
import assert from "node:assert/strict";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { loadGenesis } from "../../../src/app/host/config/index.ts";
import { startNode } from "../../../src/app/host/node/index.ts";
import { createTestnet, formatValidGenesis } from "../../../src/app/host/setup/index.ts";
import { parseGenesis } from "../../../src/app/shared/genesis/index.ts";
import { defined, limits } from "../../../src/core/base/index.ts";
import { smalti } from "../../support/hosts/net.ts";
import { tier } from "../../support/scope.ts";

interface GenesisJson {
  readonly writers: readonly object[];
  readonly publishers: readonly object[];
}
type Edit = (genesis: GenesisJson) => object;

const writer =
  (fields: object): Edit =>
  ({ writers: [first] }) => ({ writers: [{ ...first, ...fields }] });
const publisher =
  (fields: object): Edit =>
  ({ publishers: [first, ...others] }) => ({
    publishers: [{ ...first, ...fields }, ...others],
  });
const longUrl = writer({ http: `http://127.0.0.1:1/${"x".repeat(limits.hostAddressMax)}` });

const edits: Readonly<Record<string, Edit>> = {
  "a long URL": longUrl,
  "a byte order mark in an address": writer({ address: "\uFEFF127.0.0.1:1" }),
  "a byte order mark in a publisher's name": publisher({ name: "\uFEFFp" }),
  "a byte order mark in a pattern": publisher({ trees: ["a", "\uFEFFb"] }),
  "a huge quota": publisher({ perHour: 2 ** 53 }),
  "a time in microseconds": () => ({ timeMs: Date.now() * 1000 }),
  "a time just before the last one that a leaf can have": () => ({ timeMs: 2 ** 48 - 2 }),
};

/** Creates the home of a sole writer, and edits its genesis by hand. */
async function editedHome(
  t: TestContext,
  protocol: number,
  edit: Edit,
): Promise<Record<"home" | "file", string>> {
  const directory = await mkdtemp(join(tmpdir(), "smalti-genesis-"));
  t.after(() => rm(directory, { recursive: true, force: true }));
  const { hosts } = await createTestnet({
    directory,
    writers: 1,
    readers: 0,
    protocol,
    logLevel: "silent",
  });
  const { home } = defined(hosts[0], "the writer");
  const file = join(home, "config", "genesis.json");
  const genesis = JSON.parse(await readFile(file, "utf8"));
  await writeFile(file, JSON.stringify({ ...genesis, ...edit(genesis) }));
  return { home, file };
}

const refusal = { code: "GENESIS_UNREADABLE" };
const startAndStop = async (home: string): Promise<void> => (await startNode(home)).stop();

for (const [what, edit] of Object.entries(edits)) {
  test(`a genesis with ${what} founds no network of version 1, but still loads`, async (t) => {
    const { home, file } = await editedHome(t, 1, edit);
    const { genesis } = await loadGenesis(file);
    assert.throws(() => formatValidGenesis(genesis), refusal);
    await assert.rejects(startAndStop(home), refusal);
  });

  test(`a genesis of version 2 with ${what} is always refused`, async (t) => {
    const { home, file } = await editedHome(t, 2, edit);
    await rm(join(home, "data"), { recursive: true });
    await assert.rejects(loadGenesis(file), refusal);
    await assert.rejects(startAndStop(home), refusal);
  });
}

test(
  "a running network of version 1 keeps opening with such a genesis, also after a disk is lost",
  tier("ci"),
  async (t) => {
    const { home, file } = await editedHome(t, 1, () => ({}));
    await startAndStop(home);
    const genesis = JSON.parse(await readFile(file, "utf8"));
    const edited = JSON.stringify({ ...genesis, ...longUrl(genesis) });
    assert.equal(parseGenesis(edited, file).group, (await loadGenesis(file)).group);
    await writeFile(file, edited);
    await startAndStop(home);
    await rm(join(home, "data"), { recursive: true });
    // The genesis is accepted. Only then does a sole writer find that it cannot recover.
    await assert.rejects(startAndStop(home), { code: "STORAGE_DATA_LOST" });
    const init = await smalti(["init", "--home", join(home, "other"), "--genesis", file]);
    assert.match(init.stderr, /could not read back the writers.*GENESIS_UNREADABLE/);
  },
);
