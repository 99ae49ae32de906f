// Tier: ci
// Any one response of a git source goes wrong. An import must publish the source's references and default branch, or fail.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import {
  cpSync,
  existsSync,
  globSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import type { IncomingMessage, ServerResponse } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import * as fc from "fast-check";
import { openSource } from "../../../src/app/shared/import/index.ts";
import { serveFor } from "../../support/http/local-server.ts";
import { draws } from "../../support/scope.ts";
import { seedOf } from "../../support/seed.ts";
import { needTools } from "../../support/tools.ts";

type Fault = (response: ServerResponse, body: Buffer) => void;

const faults: Readonly<Record<string, Fault>> = {
  busy: (response) => response.writeHead(503).end(),
  reset: (response) => response.destroy(),
  empty: (response) => response.writeHead(200, { "content-type": "text/plain" }).end(),
  page: (response) => response.writeHead(200, { "content-type": "text/html" }).end("<p>Wait\n"),
  "cut in a line": (response, body) => response.end(body.subarray(0, -3)),
  "cut after a line": (response, body) => response.end(body.subarray(0, body.indexOf("\n") + 1)),
};

/** A repository on a web server, and an importer with its cache. */
class Site {
  readonly work: string;
  url = "";
  requests = 0;
  notes: string[] = [];
  /** Returns a fault for the response to a request. */
  faultOf: (request: IncomingMessage) => Fault | undefined = () => undefined;

  constructor(work: string) {
    this.work = work;
  }

  static async open(t: TestContext, protocol: string, format = "sha1"): Promise<Site> {
    needTools("git");
    const site = new Site(mkdtempSync(join(tmpdir(), "smalti-git-responses-")));
    t.after(() => rmSync(site.work, { recursive: true }));
    site.git(`init -q -b trunk --object-format=${format}`);
    site.url = await serveFor(t, async (request, response) => {
      const body = await (protocol === "smart"
        ? site.#smart(request, response)
        : site.#dumb(request));
      const fault = site.faultOf(request);
      site.requests++;
      if (fault) fault(response, body ?? Buffer.alloc(0));
      else response.writeHead(body ? 200 : 404).end(body);
    });
    return site;
  }

  #dumb({ url = "" }: IncomingMessage): Buffer | undefined {
    const file = join(this.work, ".git", url.replace(/\?.*/, ""));
    return existsSync(file) ? readFileSync(file) : undefined;
  }

  async #smart(request: IncomingMessage, response: ServerResponse): Promise<Buffer> {
    const isList = request.method === "GET";
    const type = `application/x-git-upload-pack-${isList ? "advertisement" : "result"}`;
    response.setHeader("content-type", type);
    const args = ["upload-pack", "--stateless-rpc", ...(isList ? ["--advertise-refs"] : []), "."];
    const env = { ...process.env, GIT_PROTOCOL: "version=2" };
    return execFileSync("git", args, { cwd: this.work, env, input: await buffer(request) });
  }

  git(...commands: string[]): string {
    const all = ["-c", "user.name=t", "-c", "user.email=t@example.invalid"];
    const run = (command: string) =>
      execFileSync("git", [...all, ...command.split(" ")], { cwd: this.work, encoding: "utf8" });
    const output = commands.map(run).join("");
    run("update-server-info");
    return output;
  }

  /** Returns the published `HEAD` and list of references. */
  async import(cache = "cache"): Promise<string> {
    const source = await openSource({ kind: "git", url: this.url });
    const onNote = (text: string) => void this.notes.push(text);
    const tree = await source.fetch(join(this.work, cache), { onNote });
    await source.onPublished?.(join(this.work, cache));
    return stateOf(tree);
  }

  get state(): string {
    return stateOf(join(this.work, ".git"));
  }
}

const stateOf = (repository: string): string =>
  ["HEAD", "info/refs"].map((file) => readFileSync(join(repository, file), "latin1")).join("");
const commit = "commit -q --allow-empty -m text";

for (const protocol of ["smart", "dumb"])
  test(`no single wrong response of the ${protocol} protocol changes what is published`, async (t) => {
    const site = await Site.open(t, protocol);
    site.git(commit, "branch a", "tag -a -m text v1");
    await site.import("earlier");
    site.git(commit, "branch -m main", "branch -D a", "branch a/b", "tag v2");
    const cases: { from: string; index: number; name: string }[] = [];
    const importFrom = (from: string) => {
      rmSync(join(site.work, "cache"), { recursive: true, force: true });
      if (from === "earlier")
        cpSync(join(site.work, from), join(site.work, "cache"), { recursive: true });
      site.requests = 0;
      return site.import();
    };
    for (const from of ["nothing", "earlier"]) {
      assert.equal(await importFrom(from), site.state);
      for (let index = 0; index < site.requests; index++)
        cases.push(...Object.keys(faults).map((name) => ({ from, index, name })));
    }
    const length = Math.min(cases.length, draws(2, 6, 1000));
    const [drawn = []] = await fc.sample(
      fc.shuffledSubarray(cases, { minLength: length, maxLength: length }),
      { numRuns: 1, seed: seedOf("git responses") },
    );
    for (const one of drawn) {
      site.faultOf = () => (site.requests === one.index ? faults[one.name] : undefined);
      const state = await importFrom(one.from).catch((error) => {
        assert.equal(error.code, "SOURCE");
        site.faultOf = () => undefined;
        return site.import();
      });
      assert.equal(state, site.state, JSON.stringify(one));
    }
  });

test("a lasting fault of the list or of HEAD fails the import", async (t) => {
  const site = await Site.open(t, "dumb");
  site.git(commit, "tag v1");
  site.faultOf = ({ url }) => (url === "/HEAD" ? faults["busy"] : undefined);
  await assert.rejects(site.import(), /cannot download HEAD: the source responds with 503/);
  site.faultOf = ({ url }) => (url?.includes("info/refs") ? faults["cut in a line"] : undefined);
  await assert.rejects(site.import(), /info\/refs\) breaks off/);
});

test("a name in the list cannot add a command for git", async (t) => {
  const site = await Site.open(t, "dumb");
  const id = site.git(commit, "rev-parse HEAD").trim();
  const line = `${id}\trefs/heads/a\0${id}\0\0update refs/heads/unlisted\n`;
  site.faultOf = ({ url }) =>
    url?.includes("info/refs") ? (response, body) => response.end(`${body}${line}`) : undefined;
  await assert.rejects(site.import(), /is no such list/);
});

test("an import sees past a cache with an old list", async (t) => {
  const site = await Site.open(t, "dumb");
  site.git(commit, "branch topic");
  const old = readFileSync(join(site.work, ".git/info/refs"));
  site.faultOf = ({ url, headers }) =>
    url?.includes("info/refs") && headers.pragma !== "no-cache"
      ? (response) => response.end(old)
      : undefined;
  await site.import();
  site.git(commit, "branch -D topic");
  assert.equal(await site.import(), site.state);
});

test("a dumb source may lack HEAD, or name a branch without commits", async (t) => {
  const site = await Site.open(t, "dumb");
  site.git(commit);
  const first = await site.import();
  site.faultOf = ({ url }) =>
    url === "/HEAD" ? (response) => response.writeHead(404).end() : undefined;
  assert.equal(await site.import(), first);
  site.faultOf = () => undefined;
  site.git("symbolic-ref HEAD refs/heads/unborn");
  assert.equal(await site.import(), site.state);
  assert.equal(site.notes.filter((note) => note.includes("no HEAD")).length, 2);
});

test("the commit of a hidden default branch is published as HEAD", async (t) => {
  const site = await Site.open(t, "smart");
  site.git(commit, "tag v1", commit, "config uploadpack.hideRefs refs/heads/trunk");
  assert.ok((await site.import()).startsWith(site.git("rev-parse HEAD")));
});

for (const protocol of ["smart", "dumb"])
  test(`a ${protocol} source may get its first SHA-256 commit, on a branch in Latin-1`, async (t) => {
    const site = await Site.open(t, protocol, "sha256");
    await site.import();
    writeFileSync(join(site.work, ".git/HEAD"), "ref: refs/heads/caf\xe9\n", "latin1");
    site.git(commit);
    assert.equal(await site.import(), site.state);
  });

test("an import of a dumb source goes on while it gains objects", async (t) => {
  const site = await Site.open(t, "dumb");
  site.git(...Array.from({ length: 5 }, () => commit));
  let objects = 0;
  site.faultOf = ({ url = "" }) => {
    if (url.includes("info/refs")) objects = 0;
    return /objects\/..\//.test(url) && objects++ > 0 ? faults["busy"] : undefined;
  };
  assert.equal(await site.import(), site.state);
});

test("a pack that the cache loses during an import is fetched again", async (t) => {
  const site = await Site.open(t, "dumb");
  site.git(commit);
  await site.import();
  const first = globSync(join(site.work, "cache/*/objects/pack/*"));
  site.git(commit);
  await site.import();
  site.faultOf = () => void first.splice(0).map((file) => rmSync(file));
  await site.import();
  const env = { ...process.env, GIT_OBJECT_DIRECTORY: join(site.work, "cache/repository/objects") };
  const commits = execFileSync("git", ["rev-list", "--count", "HEAD"], { cwd: site.work, env });
  assert.equal(Number(commits), 2);
});

test("an error has no password from the user's settings", async (t) => {
  const site = await Site.open(t, "dumb");
  const config = join(site.work, "config");
  writeFileSync(
    config,
    `[url "${site.url.replace("//", "//u:secret@")}"]\ninsteadOf = ${site.url}\n`,
  );
  site.git(commit);
  process.env["GIT_CONFIG_GLOBAL"] = config;
  t.after(() => delete process.env["GIT_CONFIG_GLOBAL"]);
  site.faultOf = ({ url }) =>
    url?.includes("objects") ? (response) => response.writeHead(404).end() : undefined;
  await assert.rejects(site.import(), /Unable to find \w+ under http:\/\/…@127/);
});

test("an invalid address is refused without its password", async () => {
  await assert.rejects(
    openSource({ kind: "git", url: "https://u:se/cret@127.0.0.1:1/r" }),
    /^SourceError: https:\/\/127.0.0.1:1\/r is not an HTTP address; in a password/,
  );
});
