// Tier: ci
import assert from "node:assert/strict";
import { hash } from "node:crypto";
import { existsSync, readFileSync, renameSync, rmSync, symlinkSync } from "node:fs";
import { describe, test } from "node:test";
import { exportWebRoot } from "../../../src/index.ts";
import { readTexts, useSoleWriter } from "../../support/hosts/sole-writer.ts";
import { passOn, serveFor } from "../../support/http/local-server.ts";
import { until } from "../../support/until.ts";

describe("a takedown reaches the web root and the hook", () => {
  const { at, net, open, publish } = useSoleWriter();

  /** Exports the trees `NAME-a` and `NAME-b`. The hook copies the second one. */
  async function exported(name: string, server?: string) {
    await publish(`${name}-a`, { file: "a" });
    await publish(`${name}-b`, { leak: name, file: "b" });
    const copy = at(`${name}-copy`);
    const options = {
      ...open(server),
      trees: [`${name}-a`, `${name}-b`],
      directory: at(name),
      stateDirectory: at("state"),
      hook: `cp -r ${at(name, `${name}-b`)} ${copy}.new && rm -rf ${copy} && mv ${copy}.new ${copy}`,
    };
    await exportWebRoot(options);
    assert.ok(existsSync(`${copy}/leak`));
    const takeDown = () => net().must("takedown", `${name}-b/leak`, "--reason", "test");
    return { options, copy, takeDown };
  }

  test("although the hook has failed once, and no server responds any more", async (t) => {
    let isUp = true;
    const server = await serveFor(t, (request, response) =>
      isUp ? passOn(request, response, net().host("w0").http) : response.destroy(),
    );
    const { options, copy, takeDown } = await exported("offline", server);
    await takeDown();
    await assert.rejects(exportWebRoot({ ...options, hook: "false" }), { code: "HOOK_FAILED" });
    isUp = false;
    await assert.rejects(exportWebRoot(options), { code: "NO_SERVER" });
    assert.deepEqual(readTexts(copy), { file: "b" });
  });

  for (const entrance of ["library", "command"])
    test(`although the hook has failed once, and the ${entrance} cannot open its link`, async (t) => {
      let isUp = true;
      const server = await serveFor(t, (request, response) =>
        isUp ? passOn(request, response, net().host("w0").http) : response.destroy(),
      );
      const { options, copy, takeDown } = await exported(entrance, server);
      await takeDown();
      await assert.rejects(exportWebRoot({ ...options, hook: "false" }), { code: "HOOK_FAILED" });
      isUp = false;
      const link = `${server}/#smalti=${(await net().host("w0").status()).group}`;
      const { directory, stateDirectory, hook } = options;
      if (entrance === "library")
        await assert.rejects(exportWebRoot({ link, directory, stateDirectory, hook }));
      else {
        const flags = ["--state", stateDirectory, "--hook", hook];
        assert.notEqual((await net().run("export", directory, link, ...flags)).code, 0);
      }
      assert.deepEqual(readTexts(copy), { file: "b" });
    });

  test("before any server has responded", async (t) => {
    const { options, copy, takeDown } = await exported("silent");
    await takeDown();
    await assert.rejects(exportWebRoot({ ...options, hook: "false" }), { code: "HOOK_FAILED" });
    const [stop, requested] = [new AbortController(), Promise.withResolvers<boolean>()];
    const server = await serveFor(t, (_, response) => {
      requested.resolve(existsSync(`${copy}/leak`));
      response.destroy();
    });
    const running = exportWebRoot({ ...options, ...open(server), signal: stop.signal });
    t.after(() => Promise.all([running.catch(String), stop.abort()]));
    running.catch(String);
    assert.equal(await requested.promise, false);
  });

  test("although the operator has removed the file by hand, with a waiting period", async () => {
    await publish("by-hand", { leak: "by hand", file: "b" });
    const copy = at("by-hand-copy");
    const hook = `rm -rf ${copy} && cp -r ${at("by-hand", "by-hand")} ${copy}`;
    const run = () =>
      net().run(
        "export",
        at("by-hand"),
        "@-1s/by-hand",
        "--hook",
        hook,
        "--state",
        at("by-hand-state"),
      );
    await until(
      () => run().then(() => existsSync(`${copy}/leak`)),
      30_000,
      "its waiting period ends",
    );
    rmSync(at("by-hand", "by-hand", "leak"));
    await net().must("takedown", "by-hand/leak", "--reason", "test");
    await run();
    assert.deepEqual(readTexts(copy), { file: "b" });
  });

  test("but the hook does not copy a tree that has lost files since the last run", async (t) => {
    const { options, copy, takeDown } = await exported("emptied");
    await takeDown();
    await assert.rejects(exportWebRoot({ ...options, hook: "false" }), { code: "HOOK_FAILED" });
    rmSync(at("emptied", "emptied-b", "file"));
    const dead = await serveFor(t, (_, response) => void response.destroy());
    await assert.rejects(exportWebRoot({ ...options, ...open(dead) }), { code: "NO_SERVER" });
    assert.equal(readTexts(copy)["file"], "b");
    await exportWebRoot(options);
    assert.deepEqual(readTexts(copy), { file: "b" });
  });

  for (const lost of ["", "file"])
    test(`and a running export restores ${lost ? "a file" : "a directory"} before its hook`, async (t) => {
      const [name, stop] = [`lost${lost}`, new AbortController()];
      const { options, copy } = await exported(name);
      const started = Promise.withResolvers<unknown>();
      const running = exportWebRoot({
        ...options,
        follow: true,
        signal: stop.signal,
        onUpdate: started.resolve,
      }).catch(String);
      t.after(() => Promise.all([running, stop.abort()]));
      await started.promise;
      rmSync(at(name, `${name}-b`, lost), { recursive: true });
      await publish(`${name}-b`, { leak: name, file: "b", new: "c" });
      await until(() => existsSync(`${copy}/new`), 30_000, "the hook has run");
      stop.abort();
      await running;
      assert.equal(readTexts(copy)["file"], "b");
    });

  test("although the hook is in a long pause after failures", async (t) => {
    const { options, copy, takeDown } = await exported("paused");
    const stop = new AbortController();
    const warnings: string[] = [];
    const running = exportWebRoot({
      ...options,
      hook: `test ! -e ${at("paused", "paused-b", "leak")} && ${options.hook}`,
      follow: true,
      signal: stop.signal,
      onWarning: (warning) => warnings.push(warning),
    }).catch(String);
    t.after(() => Promise.all([running, stop.abort()]));
    await publish("paused-a", { file: "new" });
    await until(() => /again in 16 s/.test(warnings.join()), 60_000, "the pause is long");
    await takeDown();
    await until(() => existsSync(`${copy}/file`) && !existsSync(`${copy}/leak`), 10_000, "it runs");
  });

  test("although an update that hangs has replaced the file already", async (t) => {
    const stop = new AbortController();
    let isHolding = false;
    const server = await serveFor(t, (request, response) => {
      if (!(isHolding && /blobs\/[0-9a-f]{64}/.test(request.url ?? "")))
        passOn(request, response, net().host("w0").http);
    });
    const { options, copy } = await exported("replaced", server);
    await publish("replaced-b", { leak: "clean", file: "b", "dists/s/Packages": "x".repeat(5e5) });
    isHolding = true;
    const running = exportWebRoot({ ...options, signal: stop.signal }).catch(String);
    t.after(() => Promise.all([running, stop.abort()]));
    const isClean = (directory: string) => () =>
      existsSync(`${directory}/leak`) && readFileSync(`${directory}/leak`, "utf8") === "clean";
    await until(isClean(at("replaced", "replaced-b")), 30_000, "the file is replaced");
    await net().must("takedown", hash("sha256", "replaced"), "--reason", "test");
    await until(isClean(copy), 12_000, "the hook has run");
  });

  test("although the server of a link with a waiting period lacks the past states", async (t) => {
    let hasPast = true;
    const server = await serveFor(t, (request, response) =>
      hasPast || !/height/.test(request.url ?? "")
        ? passOn(request, response, net().host("w0").http)
        : response.writeHead(410).end(),
    );
    await publish("delayed", { leak: "delayed", file: "b" });
    const link = `${server}/@-4s/delayed/#smalti=${(await net().host("w0").status()).group}`;
    const run = () => net().run("export", at("delayed"), link, "--state", at("delayed-state"));
    const isExported = () => existsSync(at("delayed", "delayed", "leak"));
    await until(() => run().then(isExported), 30_000, "its waiting period ends");
    await net().must("takedown", "delayed/leak", "--reason", "test");
    hasPast = false;
    await run();
    assert.equal(isExported(), false);
  });

  for (const follow of [false, true]) {
    test(`while the download of another tree hangs, with follow ${follow}`, async (t) => {
      const [name, stop] = [`slow${follow}`, new AbortController()];
      let held: (() => void)[] | undefined;
      const server = await serveFor(t, (request, response) => {
        const pass = () => passOn(request, response, net().host("w0").http);
        if (held && request.url?.includes("/blobs")) held.push(pass);
        else pass();
      });
      const { options, copy, takeDown } = await exported(name, server);
      await publish(`${name}-a`, { file: "new".repeat(200_000) });
      held = [];
      const running = exportWebRoot({ ...options, follow, signal: stop.signal }).catch(String);
      await until(() => held?.length !== 0, 30_000, "the download begins");
      await takeDown();
      const isCopied = () => existsSync(`${copy}/file`) && !existsSync(`${copy}/leak`);
      await until(isCopied, 12_000, "the hook has run");
      assert.deepEqual(readTexts(at(name, `${name}-a`)), { file: "a" });
      for (const pass of held.splice(0)) pass();
      held = undefined;
      if (follow) stop.abort();
      assert.equal(typeof (await running), follow ? "string" : "object");
    });

    test(`although another tree's directory is a link, with follow ${follow}`, async () => {
      const name = `link${follow}`;
      const { options, copy, takeDown } = await exported(name);
      renameSync(at(name, `${name}-a`), at(`${name}-elsewhere`));
      symlinkSync(at(`${name}-elsewhere`), at(name, `${name}-a`));
      await takeDown();
      // The second run finds nothing left to remove.
      for (const hook of ["false", options.hook])
        await assert.rejects(exportWebRoot({ ...options, follow, hook }), {
          code: "UNSAFE_TARGET",
        });
      assert.deepEqual(readTexts(copy), { file: "b" });
    });
  }
});
