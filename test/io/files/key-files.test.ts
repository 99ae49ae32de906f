// Tier: quick
import assert from "node:assert/strict";
import { chmod, mkdir, mkdtemp, rm, stat, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import {
  checkRoleKeys,
  freshKeys,
  hasEnteredLaterEpoch,
  hasEnteredRival,
  keyFilePrefix,
  markEntered,
} from "../../../src/app/host/committee/epoch-keys.ts";
import { listKeys } from "../../../src/cli/hosts/keys-commands.ts";
import { Author, type Digest } from "../../../src/core/base/index.ts";
import type { Network } from "../../../src/core/committee/index.ts";
import { createKeyFile, eraseKeyFile, loadKeyFile } from "../../../src/io/files/index.ts";

describe("key files", () => {
  let directory: string;
  before(async () => {
    directory = await mkdtemp(join(tmpdir(), "smalti-keys-"));
  });
  after(() => rm(directory, { recursive: true, force: true }));

  const modeOf = async (path: string): Promise<number> => (await stat(path)).mode & 0o7777;

  test("creating a key sets the mode of a new directory, never of an existing one", async () => {
    const shared = join(directory, "shared");
    await mkdir(shared);
    await chmod(shared, 0o1777);
    await createKeyFile(join(shared, "key.json"), "publisher");
    assert.equal(await modeOf(shared), 0o1777);
    assert.equal(await modeOf(join(shared, "key.json")), 0o600);
    await createKeyFile(join(shared, "made", "key.json"), "publisher");
    assert.equal(await modeOf(join(shared, "made")), 0o700);
  });

  test("the key checks pass after a writer has changed its keys", async () => {
    const keys = join(directory, "home", "config", "keys");
    await createKeyFile(join(keys, "node.json"), "node");
    await assert.rejects(checkRoleKeys(keys), { code: "KEY_MISSING" });
    // The keys of `smalti init` are deleted by then.
    const { block, cosign } = await freshKeys(keys, { group: "ab".repeat(32) as Digest, epoch: 1 });
    await writeFile(join(keys, "s3.json"), "{}", { mode: 0o600 });
    await checkRoleKeys(keys);
    const rows = await listKeys({ home: join(directory, "home") });
    assert.deepEqual(
      rows.slice(0, 2).map(({ role, publicKey }) => [role, publicKey]),
      [block, cosign].map(({ role, publicKey }) => [role, publicKey]),
    );
    assert.equal(rows.length, 3);
  });

  test("prepared keys do not say that a host was in a later epoch; erased ones or a mark do", async () => {
    const group = "cd".repeat(32) as Digest;
    const keys = join(directory, "moving");
    const of = { group, epoch: 1 };
    const { block, cosign } = await freshKeys(keys, of);
    const member = { name: "w0", blockKey: block.publicKey, cosignKey: cosign.publicKey };
    const network = { ...of, configuration: { members: [member] } } as unknown as Network;
    const hasMoved = (self?: number) =>
      hasEnteredLaterEpoch(keys, { network, self: self === undefined ? undefined : Author(self) });
    assert.equal(await hasMoved(0), false);
    await freshKeys(keys, { group, epoch: 2 });
    assert.equal(await hasMoved(0), false, "the present keys are there");
    for (const role of ["block", "cosign"])
      await rm(join(keys, `${keyFilePrefix(of)}${role}.json`));
    assert.equal(await hasMoved(0), true, "they were erased");
    assert.equal(await hasMoved(), false, "whoever is no writer signs nothing");
    await freshKeys(keys, of);
    await markEntered(keys, of);
    await markEntered(keys, { group, epoch: 2 });
    assert.equal(await hasMoved(0), true, "it may have signed in the later epoch");
  });

  test("a mark tells an epoch from an abandoned one with its number", async () => {
    const keys = join(directory, "rivals");
    const [first, second] = [1, 2].map(
      (root) =>
        ({
          group: "cd".repeat(32),
          epoch: 1,
          parent: { at: { root: Uint8Array.of(root) } },
        }) as Network,
    ) as [Network, Network];
    await freshKeys(keys, first);
    assert.equal(await hasEnteredRival(keys, second), false);
    await markEntered(keys, first, ["http://a.example"]);
    assert.equal(await hasEnteredRival(keys, first), false);
    assert.equal(await hasEnteredRival(keys, second), true);
    const [one, other] = ["a", "b"].map(
      (document) =>
        ({ ...first, epoch: 2, parent: { at: { refounded: { document } } } }) as unknown as Network,
    ) as [Network, Network];
    await markEntered(keys, one);
    assert.deepEqual(
      [await hasEnteredRival(keys, one), await hasEnteredRival(keys, other)],
      [false, true],
    );
  });

  test("two callers erase a key at once", async () => {
    const path = join(directory, "old.json");
    await createKeyFile(path, "publisher");
    await Promise.all([eraseKeyFile(path), eraseKeyFile(path)]);
    await assert.rejects(stat(path), { code: "ENOENT" });
  });

  test("a key with the wrong role is refused", async () => {
    const path = join(directory, "own.json");
    await createKeyFile(path, "publisher");
    assert.equal((await loadKeyFile(path)).role, "publisher");
    await assert.rejects(loadKeyFile(path, "administrator"), { code: "KEY_MALFORMED" });
  });
});
