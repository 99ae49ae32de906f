// Tier: ci
import assert from "node:assert/strict";
import { createHash, randomBytes } from "node:crypto";
import { readdirSync, statSync } from "node:fs";
import { mkdir, mkdtemp, readdir, readFile, rm, stat, writeFile } from "node:fs/promises";
import { createServer, type RequestListener } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join, relative } from "node:path";
import { after, before, describe, test } from "node:test";
import { deflateSync } from "node:zlib";
import { scanDirectory } from "../../../src/app/client/local/index.ts";
import { PackHistory, packsToMerge } from "../../../src/app/shared/import/git/git-packs.ts";
import { type Claim, openSource } from "../../../src/app/shared/import/index.ts";
import { SourceError } from "../../../src/app/shared/import/source-error.ts";
import { must, put } from "../../support/clients/ecosystem.ts";
import { serveFor } from "../../support/http/local-server.ts";
import { Upstream } from "../../support/http/upstream.ts";
import { needTools } from "../../support/tools.ts";

describe("git import", () => {
  let work: string;
  let upstream: Upstream;
  let count = 0;
  const fresh = (name: string): string => join(work, `${name}-${count++}`);

  before(async () => {
    needTools("git");
    work = await mkdtemp(join(tmpdir(), "smalti-git-"));
    upstream = await Upstream.open(work);
  });
  after(async () => {
    await upstream?.close();
    await rm(work, { recursive: true, force: true });
  });

  const as = ["-c", "user.name=t", "-c", "user.email=t@example.invalid"];
  const git = (cwd: string, ...args: readonly string[]): Promise<string> =>
    must("git", [...as, ...args], { cwd }).then((text) => text.trim());

  /** Creates a repository with one commit. */
  async function repository(
    files: Readonly<Record<string, string>> = { file: "1" },
  ): Promise<string> {
    const made = fresh("source");
    await must("git", ["init", "-q", "-b", "trunk", made]);
    await commit(made, files);
    return made;
  }
  async function commit(at: string, files: Readonly<Record<string, string>>): Promise<void> {
    for (const [path, text] of Object.entries(files)) await put(join(at, path), text);
    await git(at, "add", ".");
    await git(at, "commit", "-q", "-m", "more");
  }

  test("it refuses a source that has lost most of its references, unless that is allowed", async () => {
    const [url, staging] = [await repository(), fresh("staging")];
    const tags = Array.from({ length: 11 }, (_, i) => `v${i}`);
    for (const tag of tags) await git(url, "tag", tag);
    const source = await openSource({ kind: "git", url });
    const references = join(await source.fetch(staging, { maxDelete: 0.5 }), "info/refs");
    await git(url, "tag", "-d", ...tags);
    await assert.rejects(source.fetch(staging, { maxDelete: 0.5 }), /lacks 11 of its 12/);
    await source.fetch(staging, { maxDelete: 1 });
    assert.doesNotMatch(await readFile(references, "utf8"), /tags/);
  });

  /** Writes an object that `git` itself would refuse to create. */
  async function store(at: string, type: string, body: string | Buffer): Promise<string> {
    const bytes = Buffer.concat([
      Buffer.from(`${type} ${Buffer.byteLength(body)}\0`),
      Buffer.from(body),
    ]);
    const id = createHash("sha1").update(bytes).digest("hex");
    await put(join(at, ".git/objects", id.slice(0, 2), id.slice(2)), deflateSync(bytes));
    return id;
  }
  const entry = (mode: string, name: string, id: string): Buffer =>
    Buffer.concat([Buffer.from(`${mode} ${name}\0`), Buffer.from(id, "hex")]);

  interface Imported {
    readonly directory: string;
    readonly notes: readonly string[];
    /** Paths that a writer refuses, with its own clone. */
    witness(from?: string): Promise<readonly string[]>;
  }

  async function imported(url: string, staging = fresh("staging")): Promise<Imported> {
    const notes: string[] = [];
    const source = await openSource({ kind: "git", url });
    const directory = await source.fetch(staging, { onNote: (text) => void notes.push(text) });
    await source.onPublished?.(staging);
    return { directory, notes, witness: (from = url) => refused(directory, from) };
  }
  async function refused(
    directory: string,
    url: string,
    at = fresh("writer"),
  ): Promise<readonly string[]> {
    await mkdir(at, { recursive: true });
    const claims = [...(await scanDirectory(directory))].map(
      ([path, { leaf }]): Claim => ({ path, leaf }),
    );
    const source = await openSource({ kind: "git", url });
    const doubts = await source.witness(claims, {
      work: at,
      bytes: (path) => readFile(join(directory, path)),
      file: async (path) => join(directory, path),
    });
    return doubts.map(({ path }) => path);
  }
  /** Clones what an import published, over HTTP. */
  async function cloned(directory: string): Promise<string> {
    const into = fresh("client");
    await must("git", ["clone", "-q", `${upstream.url}${directory.slice(work.length)}`, into]);
    return into;
  }
  const packs = async (directory: string): Promise<readonly string[]> =>
    (await readdir(join(directory, "objects/pack"))).filter((name) => name.endsWith(".pack"));

  test("it uses the password that git has saved for a user, and never erases it", async (t) => {
    const [source, store, config] = [await repository(), fresh("store"), fresh("config")];
    await git(source, "update-server-info");
    const url = await serveFor(t, async ({ url: path = "", headers }, response) => {
      const bytes = await readFile(join(source, ".git", path.replace(/^\/r|\?.*/g, ""))).catch(
        () => "",
      );
      if (headers.authorization === `Basic ${btoa("u:right")}`)
        response.writeHead(bytes ? 200 : 404).end(bytes);
      else response.writeHead(401, { "www-authenticate": "Basic" }).end();
    });
    const saved = `${url.replace("//", "//u:right@")}\n`;
    await writeFile(store, saved);
    const header = `[http "${url}/r"]\nextraHeader = X-Team: a\n`;
    await writeFile(config, `[credential]\nhelper = store --file ${store}\n${header}`);
    process.env["GIT_CONFIG_GLOBAL"] = config;
    t.after(() => delete process.env["GIT_CONFIG_GLOBAL"]);
    const importWith = async (password: string) =>
      (await openSource({ kind: "git", url: `${url}/r`, login: { user: "u", password } })).fetch(
        fresh("staging"),
        {},
      );
    await importWith("");
    await assert.rejects(importWith("wrong"), /requires a password/);
    assert.equal(await readFile(store, "utf8"), saved);
  });

  test("the user's settings of git do not change what is published", async (t) => {
    const [source, config] = [await repository(), fresh("config")];
    await git(source, "update-ref", "refs/pull/1/head", "HEAD");
    const refspec = "+refs/pull/*/head:refs/remotes/origin/pr/*";
    await writeFile(config, `[remote "origin"]\nfetch = ${refspec}\n[pack]\nindexVersion = 1\n`);
    process.env["GIT_CONFIG_GLOBAL"] = config;
    t.after(() => delete process.env["GIT_CONFIG_GLOBAL"]);
    const now = await imported(source);
    assert.doesNotMatch(await readFile(join(now.directory, "info/refs"), "utf8"), /origin/);
    assert.deepEqual(await now.witness(), []);
  });

  test("a writer replaces its damaged clone", async () => {
    const [url, at] = [await repository(), fresh("writer")];
    const { directory } = await imported(url);
    for (const [path, text] of [
      ["refs/heads/trunk", ""],
      ["packed-refs", "cut"],
      ["packed-refs.lock", ""],
    ]) {
      assert.deepEqual(await refused(directory, url, at), []);
      await put(join(at, readdirSync(at)[0] ?? "", path ?? ""), text ?? "");
    }
    assert.deepEqual(await refused(directory, url, at), []);
  });

  test("the published packs share their bytes with the clone", async () => {
    const packs = join((await imported(await repository())).directory, "objects/pack");
    const links = readdirSync(packs).map((name) => statSync(join(packs, name)).nlink);
    assert.deepEqual(links, [2, 2]);
  });

  test("accepts old faults that git clone accepts, and refuses what harms clients", async () => {
    const author = "a <a@example.invalid> 1 +0000";
    const people: Readonly<Record<string, string>> = {
      badTimezone: "a <a@example.invalid> 1 +051800",
      missingSpaceBeforeDate: "a <a@example.invalid>1 +0000",
      missingSpaceBeforeEmail: "a<a@example.invalid> 1 +0000",
      missingEmail: "a 1 +0000",
      missingNameBeforeEmail: "<a@example.invalid> 1 +0000",
      zeroPaddedDate: "a <a@example.invalid> 01 +0000",
      badDate: "a <a@example.invalid> then +0000",
    };
    /** A repository with these faults in its history, as in the projects that have them. */
    const made = async (faults: readonly string[]): Promise<string> => {
      const at = await repository();
      const blob = await store(at, "blob", "text");
      const file = entry("100644", "f", blob);
      const inner = await store(at, "tree", file);
      const modules = async (text: string): Promise<Buffer> => {
        const id = await store(at, "blob", `[submodule "x"]\n\tpath = x\n${text}\n`);
        return entry("100644", ".gitmodules", id);
      };
      const trees: Readonly<Record<string, Buffer>> = {
        zeroPaddedFilemode: entry("040000", "d", inner),
        treeNotSorted: Buffer.concat([entry("100644", "g", blob), file]),
        duplicateEntries: Buffer.concat([file, file]),
        nullSha1: entry("160000", "module", "00".repeat(20)),
        hasDotgit: entry("40000", ".git", inner),
        hasDotdot: entry("40000", "..", inner),
        fullPathname: entry("100644", "a/b", blob),
        gitmodulesUrl: await modules("\turl = -u./evil"),
        gitmodulesUpdate: await modules("\turl = x\n\tupdate = !evil"),
      };
      let last = "";
      for (const fault of [...faults, "none"]) {
        const tree = await store(at, "tree", trees[fault] ?? file);
        const by = people[fault] ?? author;
        const text = `tree ${tree}\n${last}author ${by}\ncommitter ${by}\n\n${fault}\n`;
        last = `parent ${await store(at, "commit", text)}\n`;
      }
      await writeFile(join(at, ".git/refs/heads/trunk"), last.replace("parent ", ""));
      return at;
    };
    const old = [
      ...Object.keys(people),
      "zeroPaddedFilemode",
      "treeNotSorted",
      "duplicateEntries",
      "nullSha1",
    ];
    const now = await imported(await made(old));
    assert.deepEqual(await now.witness(), []);
    const client = await cloned(now.directory);
    assert.equal(await git(client, "rev-list", "--count", "HEAD"), String(old.length + 1));
    const evil = ["hasDotgit", "hasDotdot", "fullPathname", "gitmodulesUrl", "gitmodulesUpdate"];
    for (const fault of evil)
      await assert.rejects(
        imported(await made([fault])),
        new RegExp(`^SourceError: git: .*${fault}`, "s"),
      );
  });

  test("a clone that borrows objects is published with them, and without dropped ones", async () => {
    const lender = await repository({ file: "borrowed" });
    const borrower = fresh("source");
    await must("git", ["clone", "-q", "--shared", lender, borrower]);
    const dropped = await store(borrower, "blob", "a secret that no commit has");
    // It is in a pack, as after `git gc`, which keeps dropped objects for two weeks.
    await git(borrower, "repack", "-adlkq");
    const now = await imported(borrower);
    assert.equal(await readFile(join(await cloned(now.directory), "file"), "utf8"), "borrowed");
    assert.deepEqual(await now.witness(), []);
    await assert.rejects(git(await cloned(now.directory), "cat-file", "-e", dropped));
    // The staging directory of an earlier release has the copied file `alternates`.
    const staging = fresh("staging");
    await must("git", ["clone", "-q", "--mirror", borrower, join(staging, "clone")]);
    await stat(join(staging, "clone/objects/info/alternates"));
    const then = await imported(borrower, staging);
    assert.equal(await readFile(join(await cloned(then.directory), "file"), "utf8"), "borrowed");
  });

  test("the number of packs is bounded, clients find merged ones, and nothing else is rewritten", async () => {
    const source = await repository({
      large: createHash("sha512").update("x").digest("hex").repeat(50),
    });
    await put(
      join(source, "random"),
      Buffer.from(Array.from({ length: 60_000 }, (_, i) => (i * i * 7919) >> 5)),
    );
    await commit(source, { file: "0" });
    const staging = fresh("staging");
    const { directory } = await imported(source, staging);
    const [first = ""] = await packs(directory);
    for (let run = 1; run <= 16; run++) {
      const told =
        (await readFile(join(directory, "objects/info/packs"), "utf8")).match(/pack-\w+\.pack/g) ??
        [];
      await commit(source, { file: String(run) });
      await imported(source, staging);
      const left = await packs(directory);
      assert.ok(left.length <= 10, `${left.length} packs after ${run} changes`);
      assert.ok(left.includes(first), "the large pack stays as it is");
      for (const pack of told) assert.ok(left.includes(pack), `a client was told of ${pack}`);
    }
    const before = await scanDirectory(directory);
    const now = await imported(source, staging);
    assert.deepEqual(
      await scanDirectory(directory),
      before,
      "an unchanged source gives the same bytes",
    );
    assert.deepEqual(await now.witness(), []);
    assert.equal(await readFile(join(await cloned(directory), "file"), "utf8"), "16");
  });

  test("small packs are merged before large ones, and merged ones disappear after a day", async () => {
    const named = (sizes: readonly number[]): number[] =>
      packsToMerge(sizes.map((bytes, i) => ({ name: `pack-${i}`, bytes }))).map(
        ({ bytes }) => bytes,
      );
    assert.deepEqual(named([900, 1, 1, 1, 1]), [], "few packs");
    assert.deepEqual(named([900, 1, 1, 1, 1, 1]), [1, 1, 1, 1, 1]);
    assert.deepEqual(named([900, 8, 1, 1, 1, 1]), [1, 1, 1, 1], "8 is twice as much as the rest");
    assert.deepEqual(named([900, 7, 1, 1, 1, 1]), [1, 1, 1, 1, 7]);
    const record = fresh("record");
    const day = 24 * 3600 * 1000;
    const packsToPublish = async (current: string[], file: string, nowMs: number) => {
      const names = await (await PackHistory.open(file)).plan(current, nowMs);
      await PackHistory.commit(file);
      return names;
    };
    assert.deepEqual(await packsToPublish(["pack-a", "pack-b"], record, 0), ["pack-a", "pack-b"]);
    assert.deepEqual(await packsToPublish(["pack-c"], record, day - 1), [
      "pack-c",
      "pack-a",
      "pack-b",
    ]);
    assert.deepEqual(await packsToPublish(["pack-c"], record, day), ["pack-c"]);
  });

  test("no run deletes most of the tree that an earlier release has published", async () => {
    const source = await repository();
    const staging = fresh("staging");
    const { directory } = await imported(source, staging);
    for (let i = 10; i < 70; i++) await put(join(directory, `objects/${i}/${"0".repeat(38)}`), "");
    const counts: number[] = [(await scanDirectory(directory)).size];
    while ((counts.at(-1) ?? 0) > 6 && counts.length < 20) {
      await imported(source, staging);
      counts.push((await scanDirectory(directory)).size);
    }
    assert.deepEqual(counts, [66, 50, 38, 28, 18, 8, 6]);
  });

  test("a writer accepts packs with objects that a forced push dropped since", async () => {
    const source = await repository();
    const staging = fresh("staging");
    await commit(source, { file: "withdrawn" });
    await imported(source, staging);
    await git(source, "reset", "-q", "--hard", "HEAD~");
    await commit(source, { file: "instead" });
    const now = await imported(source, staging);
    assert.equal((await packs(now.directory)).length, 2);
    assert.deepEqual(await now.witness(), []);
    await git(source, "reflog", "expire", "--expire=now", "--all");
    await git(source, "gc", "-q", "--prune=now");
    assert.equal((await now.witness()).length, 1, "the source does not have the objects any more");
  });

  test("writers accept tags of tags, a HEAD without a branch, no commits, and loose objects", async () => {
    const source = await repository();
    await git(source, "tag", "-a", "-m", "1", "one");
    await git(source, "tag", "-a", "-m", "2", "two", "one");
    await git(source, "checkout", "-q", "--detach");
    await git(source, "update-ref", "refs/bisect/bad", "HEAD");
    await commit(source, { file: "on no branch" });
    const staging = fresh("staging");
    const now = await imported(source, staging);
    assert.deepEqual(await now.witness(), []);
    assert.equal(await readFile(join(await cloned(now.directory), "file"), "utf8"), "on no branch");
    await commit(source, { file: "moved on" });
    for (const name of ["refs/bisect/bad", "refs/stash/a"])
      await git(source, "update-ref", name, "HEAD");
    const then = await imported(source, staging);
    assert.equal(await readFile(join(await cloned(then.directory), "file"), "utf8"), "moved on");
    assert.deepEqual(await then.witness(), []);

    const empty = fresh("source");
    await must("git", ["init", "-q", "--bare", "-b", "trunk", empty]);
    const none = await imported(empty);
    assert.deepEqual(await none.witness(), []);
    await cloned(none.directory);

    // Earlier releases published the loose objects of the clone.
    const bare = fresh("source");
    await must("git", ["clone", "-q", "--mirror", await repository(), bare]);
    await git(bare, "pack-refs", "--all");
    await git(bare, "update-server-info");
    const old = fresh("published");
    for (const [path, { file }] of await scanDirectory(bare))
      if (/^(HEAD|packed-refs|info\/refs|objects\/)/.test(path))
        await put(join(old, path), await readFile(file));
    assert.ok([...(await scanDirectory(old)).keys()].some((path) => /^objects\/..\//.test(path)));
    assert.deepEqual(await refused(old, bare), []);
    const large = Buffer.concat([Buffer.from("blob 100000\0"), randomBytes(100_000)]);
    const id = createHash("sha1").update(large).digest("hex");
    await put(join(bare, "objects", id.slice(0, 2), id.slice(2)), deflateSync(large));
    await git(bare, "tag", "large", id);
    const [padded, path] = [fresh("published"), `objects/${id.slice(0, 2)}/${id.slice(2)}`];
    for (const trailer of ["", "more"]) {
      await put(join(padded, path), Buffer.concat([deflateSync(large), Buffer.from(trailer)]));
      assert.deepEqual(await refused(padded, bare), trailer ? [path] : []);
    }
  });

  test("a source that speaks the dumb protocol is checked too, and keeps its branch", async () => {
    const source = await repository();
    await git(source, "branch", "also");
    const serve = async (bare: string): Promise<string> => {
      await git(bare, "update-server-info");
      return `${upstream.url}${bare.slice(work.length)}`;
    };
    const staging = fresh("staging");
    const dumb = await imported(await serve(join(source, ".git")), staging);
    assert.equal(await readFile(join(dumb.directory, "HEAD"), "utf8"), "ref: refs/heads/trunk\n");
    assert.equal(await readFile(join(await cloned(dumb.directory), "file"), "utf8"), "1");
    assert.deepEqual(await dumb.witness(source), []);
    await commit(source, { ".gitmodules": '[submodule "x"]\n\tpath = x\n\turl = -u./evil\n' });
    const again = imported(await serve(join(source, ".git")), staging);
    await assert.rejects(again, /^SourceError: git: .*gitmodulesUrl/s);
    await git(source, "reset", "-q", "--hard", "HEAD~");
    await imported(await serve(join(source, ".git")), staging);
  });

  test("an interrupted import leaves nothing that a later one trusts", async () => {
    const source = await repository();
    const staging = fresh("staging");
    await must("git", ["init", "-q", "--bare", join(staging, "clone")]);
    await put(join(staging, "git-1a2b3c/clone/HEAD"), "ref: refs/heads/trunk\n");
    for (const lock of ["packed-refs.lock", "packed-refs.new", "refs/heads/trunk.lock"])
      await put(join(staging, "clone", lock), "");
    const { directory } = await imported(source, staging);
    assert.deepEqual((await readdir(staging)).sort(), ["clone", "packs", "repository"]);
    const [pack = ""] = await packs(directory);
    // Where hard links do not work, the pack is a copy.
    await rm(join(directory, "objects/pack", pack));
    await put(join(directory, "objects/pack", pack), "PACK");
    await imported(source, staging);
    assert.equal(await readFile(join(await cloned(directory), "file"), "utf8"), "1");
  });

  test("refuses an incomplete source, also when it was whole before", async () => {
    const source = await repository();
    const partial = fresh("source");
    await git(source, "config", "uploadpack.allowFilter", "true");
    const filtered = ["clone", "-q", "--bare", "--filter=blob:none"];
    await must("git", [...filtered, `file://${source}`, partial]);
    await assert.rejects(imported(partial), /it is a partial clone.*import the repository/);
    await commit(source, { file: "2" });
    const shallow = fresh("source");
    await must("git", ["clone", "-q", "--depth=1", `file://${source}`, shallow]);
    const staging = fresh("staging");
    await assert.rejects(imported(shallow, staging), /shallow clone.*git fetch --unshallow/);
    await git(shallow, "fetch", "-q", "--unshallow");
    await imported(shallow, staging);
    await commit(source, { file: "3" });
    await git(shallow, "fetch", "-q", "--depth=1", "origin", "+refs/heads/*:refs/heads/new-*");
    await assert.rejects(imported(shallow, staging), /shallow clone/);
  });

  test("tells what clients need beside the repository", async () => {
    const source = await repository({
      "media/.gitattributes": "*.png filter=lfs diff=lfs merge=lfs -text\n",
      ".gitmodules":
        '[submodule "a"]\n\tpath = a\n\turl = ../a.git\n[submodule "b"]\n\tpath = b\n\turl = https://b.example/b\n',
    });
    const { notes } = await imported(
      relative(process.cwd(), source),
      relative(process.cwd(), fresh("staging")),
    );
    assert.equal(notes.length, 2, notes.join("\n"));
    assert.match(notes[0] ?? "", /Git LFS/);
    assert.match(notes[1] ?? "", /: \.\.\/a\.git$/);
    assert.deepEqual((await imported(await repository())).notes, []);
  });

  test("says what to do about a moved repository, and one that asks for a password", async () => {
    const answering = async (answer: RequestListener, form: RegExp): Promise<void> => {
      const server = createServer(answer);
      await new Promise<void>((done) => server.listen(0, "127.0.0.1", done));
      try {
        const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/x.git`;
        await assert.rejects(
          imported(url),
          (error) => error instanceof SourceError && form.test(error.message),
        );
      } finally {
        server.closeAllConnections();
        server.close();
      }
    };
    await answering(
      (_, response) => response.writeHead(301, { location: "/y.git" }).end(),
      /has another address.*append \.git/,
    );
    await answering(
      (_, response) => response.writeHead(401, { "www-authenticate": 'Basic realm="x"' }).end(),
      /requires a password, or does not exist/,
    );
  });
});
