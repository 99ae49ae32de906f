// Tier: quick
import assert from "node:assert/strict";
import { mkdir, readdir, readFile, rename, rm, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, afterEach, before, beforeEach, describe, test } from "node:test";
import { type RunningNode, startNode } from "../../../src/app/host/node/index.ts";
import { dataFormat, migrateData } from "../../../src/app/host/store/index.ts";
import { protocolVersions } from "../../../src/core/base/index.ts";
import { type Ran, smalti, until } from "../../support/hosts/net.ts";
import { turnWith, unpackRelease } from "../../support/hosts/released.ts";
import { assertSignify } from "../../support/hosts/signify.ts";
import { tier } from "../../support/scope.ts";
import { contentNames } from "../../support/storage/large-files.ts";

for (const { release, format, tail, text, hasRegisters, hasEmbargo = false, hasKey = false } of [
  { release: "dfc8607", format: 0, tail: 3, text: "second\n", hasRegisters: false },
  { release: "72dbc73", format: 1, tail: 3, text: "third\n", hasRegisters: true },
  { release: "e2358df", format: 2, tail: 3, text: "third\n", hasRegisters: true, hasEmbargo: true },
  ...["b51a3d6b", "0.4.0", "c91f04a4"].map((release) => ({
    release,
    format: 3,
    tail: 3,
    text: "third\n",
    hasRegisters: true,
    hasEmbargo: true,
    hasKey: true,
  })),
])
  describe(`a network that release ${release} wrote`, () => {
    let work: string;
    let endTurn: () => Promise<void>;
    let writer: RunningNode;
    let reader: RunningNode;
    let expected: { readonly height: number; readonly stateDigest: string; readonly epoch: number };

    const run = (...args: readonly string[]): Promise<Ran> =>
      smalti(args, { home: join(work, "net"), cwd: work });
    const must = async (...args: readonly string[]): Promise<string> => {
      const { code, stdout, stderr } = await run(...args);
      assert.equal(code, 0, `${args.join(" ")}: ${stderr}`);
      return stdout;
    };
    const state = (): readonly string[] => ["--state", join(work, "state"), "--from", writer.http];

    /** Waits for the release whose embargo ended while the hosts were stopped. */
    async function releaseAppears(): Promise<void> {
      const isOut = async (): Promise<boolean> =>
        (await run("cat", "later/secret.txt", ...state())).stdout === "not yet\n";
      await until(isOut, 30_000, "the release appears");
      // One height releases it, and the next removes its encrypted copy.
      await until(
        () => writer.status().height >= expected.height + 2,
        30_000,
        "the copy is removed",
      );
      const kept = await fetch(`${writer.http}/@${expected.height}/later/secret.txt`);
      assert.equal(kept.status, 404);
      const { height, stateDigest } = writer.status();
      expected = { ...expected, height, stateDigest };
    }

    before(async () => {
      endTurn = await turnWith(release);
      work = await unpackRelease(release);
      expected = JSON.parse(await readFile(join(work, "expected.json"), "utf8"));
      writer = await startNode(join(work, "net", "w0"));
      if (hasEmbargo) await releaseAppears();
      const file = join(work, "net", "r0", "config", "config.toml");
      await writeFile(file, `${await readFile(file, "utf8")}\n[sync]\nfrom = ["${writer.http}"]\n`);
      reader = await startNode(join(work, "net", "r0"));
    });
    after(async () => {
      await reader?.stop();
      await writer?.stop();
      await endTurn();
      await rm(work, { recursive: true, force: true });
    });

    test("opens whole and unchanged, on writer and reader", async () => {
      for (const node of [writer, reader]) {
        await until(() => node.status().height >= expected.height, 20_000, "its state is back");
        const { height, stateDigest, epoch } = node.status();
        assert.deepEqual({ height, stateDigest, epoch }, expected);
      }
      assert.equal(await must("cat", "files/small.txt", ...state()), text);
      assert.equal((await must("cat", "files/below/large.txt", ...state())).length, 207_000);
      const large = await contentNames(join(work, "net", "w0", "data", "blobs", "large"));
      assert.deepEqual(
        [...new Set(large.map(({ length }) => length))],
        [2],
        "only shards are left",
      );
      assert.equal(await must("cat", "files/small.txt", "--height", "1", ...state()), "first\n");
      const told = await must("log", "tail", "--count", String(tail), ...state());
      assert.equal(told, "0\tone\n1\ttwo\n2\tthree\n");
    });

    test("its receipts and proofs verify", tier("ci"), async () => {
      await must("verify", "--receipt", "receipt.json");
      await writeFile(join(work, "small.txt"), text);
      await must("proof", "check", "small.tlog-proof", "small.txt");
      assert.match(await must("find", "small.txt", ...state()), /^newest: files\/small\.txt/);
    });

    test("takes new updates and messages", tier("ci"), async () => {
      await mkdir(join(work, "new"));
      await writeFile(join(work, "new", "new.txt"), "new\n");
      const key = ["--key", join(work, "net", "keys", "publisher.json")];
      await must("publish", "new", "more", ...key, ...state());
      await until(() => reader.status().height > expected.height, 20_000, "the reader follows");
      assert.equal(reader.status().stateDigest, writer.status().stateDigest);
      await must("log", "append", "four", "a\u202eb\u0007", ...state());
      assert.equal(
        await must("log", "tail", "--index", "3", "--count", "1", ...state()),
        "3\tfour\n",
      );
      const last = ["--index", "4", "--count", "1", "-o", "json"];
      const said = await must("log", "tail", ...last, ...state());
      assert.match(said, /"a\\u202eb\\u0007"/, "invisible characters are escaped");
    });

    test(
      "its writer moves to another address, with a new epoch, and keeps the registers",
      tier("ci"),
      async () => {
        const sign = ["--sign-with", join(work, "net", "keys", "administrator.json"), ...state()];
        await must("member", "describe", "w0", "--http", writer.http, ...sign);
        await must("epoch", "end", ...sign);
        await until(() => writer.status().epoch === expected.epoch + 1, 20_000, "the next epoch");
        // A host offers its state only if it is that of a quorum. Only the writer has searched for files.
        const offers = async (): Promise<boolean> =>
          (await fetch(`${reader.http}/.smalti/state`)).ok;
        await until(offers, 20_000, "the reader has the same state as the writer");
        if (!hasRegisters) return;
        assert.equal(await must("ref", "get", "greeting", ...state()), "hello\n");
        const key = ["--key", join(work, "net", "keys", "publisher.json")];
        await must("ref", "set", "greeting", "again", ...key, ...state());
        assert.equal(await must("ref", "get", "greeting", ...state()), "again\n");
      },
    );

    test(
      "its writer rebuilds a lost state in that epoch, and signs again",
      tier("ci"),
      async () => {
        const { height, stateDigest, epoch } = writer.status();
        await writer.stop();
        await rm(join(work, "net", "w0", "data", "state"), { recursive: true });
        writer = await startNode(join(work, "net", "w0"));
        await until(() => writer.status().height === height, 20_000, "its state is back");
        assert.deepEqual(
          [writer.status().stateDigest, writer.status().epoch],
          [stateDigest, epoch],
        );
        await must("log", "append", "five", ...state());
        const told = await must("log", "tail", "--count", String(tail), ...state());
        assert.equal(told, "0\tone\n1\ttwo\n2\tthree\n");
      },
    );

    test("upgrades to the newest protocol version, with all that it has", tier("ci"), async () => {
      const sign = ["--sign-with", join(work, "net", "keys", "administrator.json"), ...state()];
      const publisher = ["--key", join(work, "net", "keys", "publisher.json"), ...state()];
      const isUpgraded = (): boolean =>
        writer.status().protocol?.version === protocolVersions.newest;
      if (!isUpgraded()) await must("epoch", "upgrade", ...sign);
      await must("epoch", "end", ...sign);
      await until(isUpgraded, 20_000, "the writer runs the newest version");
      await must("publish", "new", "upgraded", ...publisher);
      assert.equal(await must("cat", "files/small.txt", ...state()), text);
    });

    if (hasKey) {
      test("its threshold key still signs", tier("ci"), async () => {
        const key = await readFile(join(work, "kept.pub"), "utf8");
        assertSignify(key, "signed\n", await must("cat", "signed/text.sig", ...state()));
        await writeFile(join(work, "text"), "signed again\n");
        await must("publish", "text", "signed/text", ...state());
        assertSignify(key, "signed again\n", await must("cat", "signed/text.sig", ...state()));
      });

      test("its takedown notice still applies, on writer and reader", async () => {
        for (const { http } of [writer, reader])
          assert.equal((await fetch(`${http}/signed/leak.txt`)).status, 451);
        assert.match((await run("cat", "signed/leak.txt", ...state())).stderr, /TAKEN_DOWN/);
      });
    }

    test("is migrated whatever a crash amid an earlier migration left", async () => {
      for (const lost of [[], ["lock.mdb"], ["data.mdb"], ["data.mdb", "lock.mdb"]]) {
        const again = await unpackRelease(release);
        const data = join(again, "net", "w0", "data");
        try {
          for (const name of lost) await rm(join(data, "state", name));
          const isBegun = lost.includes("data.mdb");
          const hasFormatFile = format >= 2;
          assert.equal(await migrateData(data), isBegun && !hasFormatFile ? dataFormat : format);
          assert.equal(await readFile(join(data, "format"), "utf8"), `${dataFormat}\n`);
          assert.equal(await migrateData(data), dataFormat);
          const isKept = !isBegun && format > 0;
          assert.equal((await readdir(join(data, "state"))).includes("data.mdb"), isKept);
        } finally {
          await rm(again, { recursive: true, force: true });
        }
      }
    });
  });

describe("data of the first release", () => {
  let work: string;
  let data: string;

  beforeEach(async () => {
    work = await unpackRelease("dfc8607");
    data = join(work, "net", "w0", "data");
  });
  afterEach(() => rm(work, { recursive: true, force: true }));

  test("are migrated again after a downgrade, which leaves the newer mark", async () => {
    await writeFile(join(data, "format"), `${dataFormat}\n`);
    assert.equal(await migrateData(data), 0);
  });

  test("are not taken for migrated while the disk with the state is missing", async () => {
    const disk = join(work, "disk");
    await rename(join(data, "state"), disk);
    await symlink(disk, join(data, "state"));
    await rename(disk, `${disk} away`);
    await assert.rejects(migrateData(data), { code: "STORAGE_OPEN_FAILED" });
    await rename(`${disk} away`, disk);
    assert.equal(await migrateData(data), 0);
    assert.deepEqual(await readdir(disk), [], "the state is made anew on its disk");
  });

  test("stay untouched if their group began with a split: only the state names it", async () => {
    await assert.rejects(migrateData(data, { isFromSplit: true }), { code: "STORAGE_OLD_FORMAT" });
    assert.ok((await readdir(join(data, "state"))).includes("data.mdb"));
    assert.ok(!(await readdir(data)).includes("format"));
  });
});

test("data of a newer release are refused, with the next step", tier("ci"), async (t) => {
  t.after(await turnWith("72dbc73"));
  const work = await unpackRelease("72dbc73");
  try {
    const home = join(work, "net", "w0");
    await writeFile(join(home, "data", "format"), `${dataFormat + 1}\n`);
    const { code, stderr } = await smalti(["start", "--home", home]);
    assert.equal(code, 8);
    assert.match(
      stderr,
      /newer release of smalti.*install that release again.*STORAGE_NEWER_FORMAT/,
    );
    await writeFile(join(home, "data", "format"), "");
    assert.match(
      (await smalti(["start", "--home", home])).stderr,
      /format is damaged.*remove the file/,
    );
  } finally {
    await rm(work, { recursive: true, force: true });
  }
});
