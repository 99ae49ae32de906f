// Tier: ci
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { rmSync, truncateSync, writeFileSync } from "node:fs";
import {
  chmod,
  mkdir,
  mkdtemp,
  readFile,
  rm,
  stat,
  symlink,
  utimes,
  writeFile,
} from "node:fs/promises";
import { type AddressInfo, connect, createServer, type Server, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join, relative } from "node:path";
import { after, before, describe, test } from "node:test";
import { excludedBy, scanDirectory } from "../../../src/app/client/local/index.ts";
import { type Claim, openSource } from "../../../src/app/shared/import/index.ts";
import { isTemporary } from "../../../src/app/shared/import/rsync/rsync-temporary.ts";
import { endsWithUs } from "../../support/children.ts";
import { put } from "../../support/clients/ecosystem.ts";
import { needTools } from "../../support/tools.ts";

describe("rsync import", () => {
  let work: string;
  let module: string;
  let port: number;
  let daemon: Server;
  let count = 0;

  const listening = async (server: Server): Promise<number> => {
    await new Promise<void>((done) => server.listen(0, "127.0.0.1", done));
    return (server.address() as AddressInfo).port;
  };

  before(async () => {
    needTools("rsync");
    work = await mkdtemp(join(tmpdir(), "smalti-rsync-"));
    const config = join(work, "rsyncd.conf");
    // Root could read everything.
    const user = process.getuid?.() === 0 ? "uid = 65534\ngid = 65534\n" : "";
    const at = join(work, "module");
    const closed = `[closed]\npath = ${at}\nauth users = reader\nsecrets file = /dev/null\n`;
    await writeFile(
      config,
      `${user}use chroot = no\nlog file = /dev/null\n[m]\npath = ${at}\n${closed}`,
    );
    await chmod(work, 0o755);
    daemon = createServer({ pauseOnConnect: true }, (socket) => {
      // rsync takes over a connection that it gets as its input, as from inetd.
      const how = ["--daemon", `--config=${config}`];
      endsWithUs(spawn("rsync", how, { stdio: [socket, socket, "ignore"] }));
      socket.destroy();
    });
    port = await listening(daemon);
  });
  after(async () => {
    daemon?.close();
    await rm(work, { recursive: true, force: true });
  });

  /** Starts with an empty module. */
  async function emptied(): Promise<void> {
    module = join(work, "module");
    await rm(module, { recursive: true, force: true });
    await mkdir(module);
  }

  interface Imported {
    readonly paths: readonly string[];
    readonly notes: readonly string[];
    readonly fetched: readonly string[];
    readonly bytes: number;
    readonly directory: string;
  }
  async function imported(
    staging = join(work, `staging-${count++}`),
    at = port,
  ): Promise<Imported> {
    const notes: string[] = [];
    const fetched: string[] = [];
    let bytes = 0;
    const source = await openSource({ kind: "rsync", url: `rsync://127.0.0.1:${at}/m/` });
    const directory = await source.fetch(staging, {
      onNote: (text) => void notes.push(text),
      onFile: (path) => void fetched.push(path),
      onBytes: (more) => {
        bytes += more;
      },
    });
    const paths = [...(await scanDirectory(directory)).keys()];
    return { directory, notes, fetched: fetched.sort(), bytes, paths };
  }

  test("does not transfer excluded paths, and drops them from the cache", async () => {
    await emptied();
    for (const path of ["a.iso", "keep.iso", "lost+found/1"]) await put(join(module, path), path);
    const { directory } = await imported();
    await chmod(join(module, "lost+found"), 0);
    const rules = [
      { action: "include", pattern: "keep.*" },
      { action: "exclude", pattern: "*.iso" },
      { action: "exclude", pattern: "/lost+found/" },
    ] as const;
    const source = await openSource({ kind: "rsync", url: `rsync://127.0.0.1:${port}/m/` });
    await source.fetch(directory, { filter: { rules, excludes: excludedBy(rules) } });
    await chmod(join(module, "lost+found"), 0o755);
    assert.deepEqual([...(await scanDirectory(directory)).keys()], ["keep.iso"]);
  });

  test("leaves out what the source is still receiving, and says so", async () => {
    await emptied();
    for (const path of [
      ...[
        "pool/a.deb",
        "pool/.b.deb.Xy12Zq",
        "pool/.~tmp~/c.deb",
        "d/.rsync-partial/e",
        "d/.ö.aB3dE9",
      ],
      ...[".env.sample", ".profile.Backup", ".sums.sha256", ".at.202612", "..hidden.qT7e0R"],
      ...["odd\\x [1]*/.f [ü].sample", ".not.Xy12Zq.txt", "f.Xy12Zq"],
    ])
      await put(join(module, path), path);
    // As rsync creates them.
    await chmod(join(module, "pool/.b.deb.Xy12Zq"), 0);
    await chmod(join(module, "pool/.~tmp~"), 0);
    const staging = join(work, "half");
    await put(join(staging, ".left.aB3dE9"), "by an import that was killed");
    const now = await imported(staging);
    const whole = [
      ".at.202612",
      ".env.sample",
      ".not.Xy12Zq.txt",
      ".profile.Backup",
      ".sums.sha256",
    ];
    const { paths } = now;
    assert.deepEqual(paths, [...whole, "f.Xy12Zq", "odd\\x [1]*/.f [ü].sample", "pool/a.deb"]);
    assert.equal(now.notes.length, 1, now.notes.join("\n"));
    for (const path of ["pool/.b.deb.Xy12Zq", "pool/.~tmp~", "d/.rsync-partial", "d/.ö.aB3dE9"])
      assert.ok(now.notes[0]?.includes(JSON.stringify(path)), `${path} in ${now.notes[0]}`);
    await chmod(join(module, "pool/.~tmp~"), 0o755);
  });

  test("tells temporary files from others with such names", () => {
    const [all, owner] = [false, true];
    for (const ending of ["backup", "Sample", "README", "sha256", "SHA512", "202612", "Debia9"])
      for (const isPrivate of [all, owner])
        assert.equal(isTemporary(`.name.${ending}`, isPrivate), false, ending);
    for (const ending of ["macOSX", "iPhone", "3f2a9c", "A1B2C3"]) {
      assert.equal(isTemporary(`.name.${ending}`, all), false, ending);
      assert.equal(isTemporary(`.name.${ending}`, owner), true, ending);
    }
    for (const ending of ["Xy12Zq", "dI031r", "aBcDeF", "0aZ9xK"])
      assert.equal(isTemporary(`.name.${ending}`, all), true, ending);
  });

  /** Calls `onSent` with the bytes that the daemon has sent in a connection, before the client gets them. */
  async function through(
    onSent: (bytes: number, client: Socket) => void,
    run: (port: number) => Promise<void>,
  ): Promise<void> {
    const proxy = createServer((client) => {
      const server = connect(port, "127.0.0.1");
      let sent = 0;
      server.on("data", (piece) => {
        sent += piece.length;
        onSent(sent, client);
      });
      client.on("error", () => server.destroy()).on("close", () => server.destroy());
      server.on("error", () => client.destroy());
      client.pipe(server).pipe(client);
    });
    try {
      await run(await listening(proxy));
    } finally {
      proxy.close();
    }
  }

  test("files may disappear while they are read", async () => {
    await emptied();
    // The daemon sends files by name, and is still at the first when the others go.
    const large = (name: string): void => {
      writeFileSync(join(module, name), "");
      truncateSync(join(module, name), 40_000_000);
    };
    large("a");
    for (const name of ["b", "z1"]) await put(join(module, name), name);
    const passes = new Set<Socket>();
    const remove = (sent: number, client: Socket): void => {
      if (sent < 1_000_000 || passes.has(client)) return;
      passes.add(client);
      rmSync(join(module, `z${passes.size}`));
      // The second pass finds these.
      if (passes.size === 1) for (const name of ["aa", "z2"]) large(name);
    };
    await through(remove, async (at) => {
      const { paths, notes } = await imported(join(work, "vanishing"), at);
      assert.deepEqual(paths, ["a", "aa", "b"]);
      assert.deepEqual(notes, ['files disappeared from the source during the import: "z2"']);
    });
  });

  test("counts the files that it fetched, with their lengths", async () => {
    await emptied();
    await put(join(module, "ä b"), "x".repeat(5000));
    await put(join(module, "d/empty"), "");
    await symlink("../ä b", join(module, "d/link"));
    const staging = join(work, "counted");
    const { fetched, bytes } = await imported(staging);
    assert.deepEqual(fetched, ["d/empty", "d/link", "ä b"]);
    assert.equal(bytes, 5000 + Buffer.byteLength("../ä b"));
    assert.deepEqual((await imported(staging)).fetched, [], "nothing has changed");
    // The same length, within the same second.
    const { mtimeMs } = await stat(join(module, "ä b"));
    await put(join(module, "ä b"), "y".repeat(5000));
    const later = Math.floor(mtimeMs / 1000) + ((mtimeMs % 1000) / 1000 > 0.5 ? 0.25 : 0.75);
    await utimes(join(module, "ä b"), later, later);
    assert.deepEqual((await imported(staging)).fetched, ["ä b"]);
  });

  /** Breaks the connection within a large file, and every later one at once. */
  function outage(): (sent: number, client: Socket) => void {
    let isDown = false;
    return (sent, client) => {
      isDown ||= sent > 3_000_000;
      if (isDown) client.destroy();
    };
  }

  test("goes on although every connection breaks, as long as files arrive", async () => {
    await emptied();
    const names = Array.from({ length: 40 }, (_, i) => `${100 + i}`);
    for (const name of names) await put(join(module, name), randomBytes(100_000));
    const broken = new Set<Socket>();
    const cut = (sent: number, client: Socket): void => {
      if (sent > 700_000) broken.add(client.destroy());
    };
    await through(cut, async (at) => {
      const { directory, paths } = await imported(undefined, at);
      assert.deepEqual(paths.toSorted(), names);
      for (const name of names)
        assert.ok(
          (await readFile(join(module, name))).equals(await readFile(join(directory, name))),
        );
    });
    assert.ok(broken.size > 4, `${broken.size} connections broke`);
  });

  test("compares cached files although every connection breaks before the last of them", async () => {
    await emptied();
    const names = Array.from({ length: 800 }, (_, i) => `${1000 + i}`);
    for (const name of names) await put(join(module, name), name);
    const { directory } = await imported();
    await writeFile(join(directory, "1799"), "lost");
    const cut = (sent: number, client: Socket): void => {
      if (sent > 10_000) client.destroy();
    };
    await through(cut, async (at) => {
      const source = await openSource({ kind: "rsync", url: `rsync://127.0.0.1:${at}/m/` });
      assert.equal(await source.recheck?.(directory, names), true);
    });
    assert.equal(await readFile(join(directory, "1799"), "utf8"), "1799");
  });

  test("continues a large file in the next run", async () => {
    await emptied();
    const content = randomBytes(4_000_000);
    await put(join(module, "large"), content);
    const staging = relative(process.cwd(), join(work, "continued"));
    await through(outage(), async (at) => {
      await assert.rejects(imported(staging, at), /^SourceError: rsync: /);
    });
    let [most, isAnew] = [0, false];
    const measure = (sent: number): void => {
      most = Math.max(most, sent);
    };
    await through(measure, async (at) => {
      const { directory, paths, notes } = await imported(staging, at);
      isAnew = notes.some((note) => note.includes("could not resume"));
      assert.deepEqual(paths, ["large"]);
      assert.ok(content.equals(await readFile(join(directory, "large"))));
    });
    // Some releases of rsync cannot continue it. The import must say so then.
    assert.ok(most > 0 && most < 2_000_000 !== isAnew, `${most} bytes were sent again`);
  });

  test("the beginning of a file that is gone after a broken connection is not imported", async () => {
    await emptied();
    await put(join(module, "d", "large"), randomBytes(4_000_000));
    await put(join(module, "d", "stays"), "stays");
    const staging = join(work, "abandoned");
    await through(outage(), (at) => assert.rejects(imported(staging, at), /^SourceError: rsync: /));
    await rm(join(module, "d", "large"));
    assert.deepEqual((await imported(staging)).paths, ["d/stays"]);
  });

  test("a link with the name of rsync's partial directory removes nothing outside the target", async () => {
    await emptied();
    const [outside, staging] = [join(work, "outside"), join(work, "linked")];
    await put(join(outside, "x"), "precious");
    await put(join(module, "a", "first"), "first");
    await symlink(outside, join(module, "a", ".rsync-partial"));
    await imported(staging);
    await put(join(module, "a", "x"), "new");
    await imported(staging);
    assert.equal(await readFile(join(outside, "x"), "utf8"), "precious");
  });

  test("an address names one directory, not a pattern", async () => {
    await emptied();
    for (const name of ["a1", "a[1]", "b*\\c"]) await put(join(module, name, name), name);
    for (const [address, name] of [
      ["a[1]", "a[1]"],
      ["a\\[1\\]/", "a[1]"],
      ["b*\\c//", "b*\\c"],
    ] as const) {
      const url = `rsync://127.0.0.1:${port}/m/${address}`;
      const source = await openSource({ kind: "rsync", url });
      const directory = await source.fetch(join(work, "literal"), {});
      const claims = [...(await scanDirectory(directory))].map(([path, { leaf }]) => ({
        path,
        leaf,
      }));
      assert.deepEqual(
        claims.map(({ path }) => path),
        [name],
      );
      const content = {
        work: join(work, "literal-witness"),
        bytes: assert.fail,
        file: assert.fail,
      };
      assert.deepEqual(await source.witness(claims, content as never), [], address);
    }
  });

  test("refuses an address without a module, a missing module, and a wrong password", async () => {
    for (const url of ["rsync://127.0.0.1/", "rsync://127.0.0.1", "host::m", "rsync:///m"])
      await assert.rejects(
        async () => openSource({ kind: "rsync", url }),
        /expected rsync:\/\/HOST\/MODULE\//,
      );
    const source = await openSource({ kind: "rsync", url: `rsync://127.0.0.1:${port}/none` });
    await assert.rejects(source.fetch(join(work, "none"), {}), /Unknown module 'none'/);
    // Otherwise rsync would ask at the terminal.
    process.env["RSYNC_PASSWORD"] = "wrong";
    const closed = await openSource({ kind: "rsync", url: `rsync://127.0.0.1:${port}/closed` });
    await assert.rejects(closed.fetch(join(work, "none"), {}), /set RSYNC_PASSWORD/);
    delete process.env["RSYNC_PASSWORD"];
  });

  test("a missing program is named, and leaves no timer behind", async () => {
    // Other test files of this process may have left timers.
    const timers = (): number =>
      process.getActiveResourcesInfo().filter((kind) => kind === "Timeout").length;
    const timersBefore = timers();
    const { PATH } = process.env;
    process.env["PATH"] = work;
    try {
      await assert.rejects(imported(), /^SourceError: rsync: it is not installed$/);
    } finally {
      process.env["PATH"] = PATH;
    }
    assert.ok(timers() <= timersBefore);
  });

  test("dir: tells that rsync is still writing there", async () => {
    await emptied();
    for (const path of ["d/.a.Xy12Zq", "d/.~tmp~/b", ".env.sample", "f.Xy12Zq"])
      await put(join(module, path), path);
    const notes: string[] = [];
    const source = await openSource({ kind: "dir", url: module });
    await source.fetch("", { onNote: (text) => void notes.push(text) });
    const found = ["d/.a.Xy12Zq", "d/.~tmp~"].map((path) => JSON.stringify(join(module, path)));
    assert.equal(notes.length, 1);
    for (const path of found) assert.ok(notes[0]?.includes(path), notes[0]);
    assert.ok(!notes[0]?.includes("sample"));
  });

  test("dir: a link to a directory is a directory", async () => {
    await emptied();
    await put(join(module, "file"), "1");
    await symlink(module, join(work, "alias"));
    const source = await openSource({ kind: "dir", url: join(work, "alias") });
    const local = await scanDirectory(await source.fetch("", {}));
    const claims = [...local].map(([path, { leaf }]): Claim => ({ path, leaf }));
    assert.deepEqual([...local.keys()], ["file"]);
    const seen = { work, bytes: async () => Buffer.alloc(0), file: async () => "" };
    assert.deepEqual(await source.witness(claims, seen), []);
  });
});
