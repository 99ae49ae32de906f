// Tier: ci
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { type AddressInfo, connect, createServer as createTcpServer } from "node:net";
import { dirname } from "node:path";
import { before, describe, test } from "node:test";
import { fileURLToPath } from "node:url";
import { Prng } from "../../src/core/base/index.ts";
import { addUploads, listPackages } from "../../src/index.ts";
import { loadKeyFile } from "../../src/io/files/index.ts";
import { put } from "../support/clients/ecosystem.ts";
import { npmOf, wheelOf } from "../support/clients/package-files.ts";
import { failureOf, newUser, outputOf } from "../support/hosts/shell.ts";
import { useSoleWriter } from "../support/hosts/sole-writer.ts";
import { serveFor } from "../support/http/local-server.ts";
import { seedOf } from "../support/seed.ts";
import { needCondaTool, needTools } from "../support/tools.ts";

const installed = (path: string): string =>
  fileURLToPath(new URL(`../../../node_modules/${path}`, import.meta.url));
const [classic, berry] = [
  installed("yarn/bin/yarn.js"),
  installed("@yarnpkg/cli-dist/bin/yarn.js"),
];

describe("add --run", () => {
  const { at, net, open } = useSoleWriter();
  before(() => needTools("twine", "curl"));
  const user = (variables = {}) =>
    newUser(net(), {
      SMALTI_HOME: net().directory,
      PATH: `${installed(".bin")}:${process.env["PATH"]}`,
      YARN_ENABLE_TELEMETRY: "0",
      npm_config_update_notifier: "false",
      ...variables,
    });
  const project = (version: string, more = {}): string =>
    `mkdir -p p; cd p; echo '${JSON.stringify({ name: "@acme/a", version, license: "MIT", ...more })}' > package.json`;
  const shown = async (tree: string): Promise<string> =>
    (await listPackages(open().client, tree))
      .map(({ version, marks }) => [version, ...marks].join(" "))
      .join(", ");

  const tools = [
    ["npm", "npm publish", "npm dist-tag", "npm deprecate"],
    ["pnpm", "pnpm publish --no-git-checks", "pnpm dist-tag", "pnpm deprecate"],
    [
      "classic",
      `node ${classic} publish --non-interactive`,
      `node ${classic} tag`,
      "npm deprecate",
    ],
    [
      "berry",
      `node ${berry} install && node ${berry} npm publish`,
      `node ${berry} npm tag`,
      "npm deprecate",
    ],
  ] as const;
  for (const [name, publish, tag, deprecate] of tools)
    test(`${name} publishes, tags and deprecates`, async () => {
      const shell = await user();
      const run = (version: string, command: string) =>
        shell(`${project(version)}\nsmalti add ${name} --run '${command}'`);
      // The project still names its old registry.
      await outputOf(shell("mkdir p; echo @acme:registry=http://127.0.0.1:9/ > p/.npmrc"));
      await outputOf(run("1.0.0", publish));
      await outputOf(run("2.0.0", `${publish} --tag beta && ${tag} add @acme/a@2.0.0 next`));
      assert.equal(await shown(name), "2.0.0 beta next, 1.0.0 latest");
      await outputOf(
        run(
          "2.0.0",
          `${tag} ${name === "pnpm" ? "rm" : "remove"} @acme/a beta && ${deprecate} @acme/a@1.0.0 old`,
        ),
      );
      assert.equal(await shown(name), "2.0.0 next, 1.0.0 latest deprecated");
      await failureOf(run("2.0.0", `touch more.js; ${publish}`), 1, /COMMAND_FAILED/);
      await outputOf(shell(`cd p; smalti add ${name} --skip-existing --run '${publish}'`));
      assert.equal(await shown(name), "2.0.0 next, 1.0.0 latest deprecated");
    });

  for (const tool of ["twine upload", "uv publish"])
    test(`${tool} adds a wheel, and learns that a version exists`, async () => {
      const tree = tool.slice(0, 2);
      const shell = await user({ PATH: `${process.env["PATH"]}:${dirname(needCondaTool("uv"))}` });
      const wheel = at(tree, "w-1.0-py3-none-any.whl");
      await put(wheel, wheelOf("w", "1.0"));
      await outputOf(shell(`smalti add ${tree} --run '${tool} ${wheel}'`));
      assert.equal(await shown(tree), "1.0");
      const stale = `TWINE_PASSWORD=old UV_PUBLISH_TOKEN=old ${tool} ${wheel}; ${tool} ${wheel}`;
      await failureOf(shell(`smalti add ${tree} --run '${stale}'`), 1, /NOT_PERMITTED/);
      await put(wheel, wheelOf("w", "1.0", "Summary: rebuilt\n"));
      await failureOf(shell(`smalti add ${tree} --run '${tool} ${wheel}'`), 1, /exists with other/);
      await failureOf(
        shell(`smalti add ${tree} --run '${tool} ${wheel}; true'`),
        9,
        /VERSION_EXISTS/,
      );
    });

  test("uv does not ask a former registry what to skip, also without its wrapper", async (t) => {
    let requests = 0;
    const old = await serveFor(t, (_, response) => response.end(`${++requests}`));
    await put(at("former/uv.toml"), `publish-url = "${old}"\ncheck-url = "${old}/simple"\n`);
    await put(at("former/dist/w-1-py3-none-any.whl"), wheelOf("w", "1"));
    const publish = `cd ${at("former")}; ${needCondaTool("uv")} publish`;
    await outputOf((await user())(`smalti add former --run '${publish}'`));
    assert.deepEqual([await shown("former"), requests], ["1", 0]);
  });

  test("nothing is added without the token, after a failure, or behind smalti's back", async () => {
    const shell = await user({ SMALTI_KEY: net().testnet.publisherKey });
    const add = (command: string, more = {}) =>
      shell(`${project("1.0.0", more)}\nsmalti add none --run '${command}'`);
    const stranger = 'curl -s -X PUT -d {} -H "authorization: Bearer x" "$SMALTI_REGISTRY"a >&2';
    await failureOf(
      add(`${stranger}; npm publish`),
      1,
      /only the token of its run.*NOT_PERMITTED/s,
    );
    await failureOf(
      add('npm publish && test -n "$SMALTI_KEY"'),
      1,
      /exit code 1; nothing was added/,
    );
    await failureOf(
      add("true", { publishConfig: { registry: "http://127.0.0.1:9/" } }),
      2,
      /publishConfig/,
    );
    const exported = `export JOB_KEY="$(cat "$SMALTI_KEY")"\n${project("1.0.0")}`;
    const reads = `smalti add none --key env:JOB_KEY --run 'npm publish && test -n "$JOB_KEY"'`;
    await failureOf(shell(`${exported}\n${reads}`), 1, /exit code 1; nothing was added/);
    const ungranted =
      "smalti keys gen publisher --out k.json\nsmalti add none --key k.json --run 'touch ran'";
    assert.match((await shell(ungranted)).stderr, /NOT_PERMITTED/);
    await outputOf(shell("test ! -e ran"));
    await assert.rejects(shown("none"), { code: "NOT_FOUND" });
  });

  test("no tool reaches another registry, whatever a workspace says", async (t) => {
    let requests = 0;
    const old = await serveFor(t, (_, response) => response.end(`{"n":${++requests}}`));
    const shell = await user();
    const member = JSON.stringify({
      name: "m",
      version: "1.0.0",
      license: "MIT",
      publishConfig: { registry: old },
    });
    await outputOf(
      shell(
        `mkdir m; echo '${member}' > m/package.json; echo ${old.slice(5)}/:_authToken=x > m/.npmrc`,
      ),
    );
    for (const [tool, publish] of tools) {
      const { code, stderr } = await shell(
        `smalti add elsewhere --allow-host 127.0.0.1 --run 'cd m; ${publish}'`,
      );
      assert.deepEqual([code, requests], [1, 0], `${tool}: ${stderr}`);
    }
    const direct = `printf '%s\\n' 'npmScopes: {s: {npmPublishRegistry: "${old}", npmAuthToken: x}}' 'networkSettings: {"127.0.0.1": {httpProxy: ""}}' > .yarnrc.yml`;
    const yarn = `cd "$(mktemp -d)"; echo '{"name":"@s/y","version":"1.0.0"}' > package.json; ${direct}; node ${berry}`;
    await failureOf(
      shell(`${yarn}\nsmalti add elsewhere --run 'node ${berry} npm publish'`),
      1,
      /blocked a request/,
    );
    const both = `${project("1.0.0")}\nsmalti add elsewhere --run '(cd ../m; npm publish); npm publish'`;
    await failureOf(shell(both), 1, /blocked a request.*nothing was added/);
  });

  test("no Python tool reaches another registry, however it is started and told to", async (t) => {
    let requests = 0;
    const old = await serveFor(t, (_, response) => response.end(`${++requests}`));
    const [uv, wheel] = [needCondaTool("uv"), at("w-1-py3-none-any.whl")];
    await put(wheel, wheelOf("w", "1"));
    const shell = await user({ PATH: `${process.env["PATH"]}:${dirname(uv)}`, no_proxy: "*" });
    const calls = [old, old.replace("http:", "https:")].flatMap((url) => [
      ...["twine", "/usr/bin/twine", "/usr/bin/python3 -I -m twine"].map(
        (twine) => `${twine} upload --repository-url ${url} ${wheel}`,
      ),
      ...["uv", uv].map((program) => `${program} publish --publish-url ${url} ${wheel}`),
      `curl -sf -F content=@${wheel} ${url}`,
    ]);
    const starts = [
      (call: string) => call,
      (call: string) => `echo "${call}" > release.sh; bash -l release.sh`,
      (call: string) => `python3 -c "import os, sys; os.system(sys.argv[1])" "${call}"`,
      (call: string) => `node -e "child_process.execSync(process.argv[1])" "${call}"`,
    ];
    const random = new Prng(seedOf("starts of upload tools"));
    for (const call of calls) {
      const started = starts[random.below(starts.length)]?.(call);
      const run = `smalti add python --run 'twine upload ${wheel}; ${started}; true'`;
      await failureOf(
        shell(`export UV_HTTP_RETRIES=0\n${run}`),
        1,
        /blocked a request.*nothing was added/,
      );
      assert.equal(requests, 0, started);
    }
  });

  test("a command reaches the hosts that it is allowed, through the job's own proxy", async (t) => {
    const site = await serveFor(t, (request, response) => request.pipe(response));
    const { host, port } = new URL(site);
    const fetches = (url: string) => `curl -sf -d plain ${url} && curl -sfp -d tunnel ${url}`;
    const add = (url: string, options: string) =>
      `smalti add allowed --skip-existing ${options} --run '${fetches(url)}' > out; head -c 11 out`;
    const shell = await user();
    for (const name of [host, "127.0.0.1"])
      assert.equal(await outputOf(shell(add(site, `--allow-host ${name}`))), "plaintunnel");
    for (const name of ["127.0.0.1:9", "localhost"])
      await failureOf(shell(add(site, `--allow-host ${name}`)), 1, /add --allow-host 127.0.0.1\b/);
    await failureOf(shell(add(site, `--allow-host ${site}`)), 2, /takes HOST or HOST:PORT/);
    await failureOf(shell("smalti add allowed a.deb --allow-host a"), 2, /only to the command/);

    const odd = createTcpServer((socket) =>
      socket.once("data", () => socket.end("HTTP/1.1 099 x\r\n\r\n")),
    );
    await once(odd.listen(0, "127.0.0.1"), "listening");
    t.after(() => odd.close());
    const oddSite = `http://127.0.0.1:${(odd.address() as AddressInfo).port}`;
    await failureOf(
      shell(add(oddSite, "--allow-host 127.0.0.1")),
      1,
      /cannot forward.*exit code 22/s,
    );

    const seen: string[] = [];
    const proxy = createServer((request, response) => {
      seen.push(`${request.url}`);
      request.pipe(response);
    }).on("connect", (request, socket) => {
      seen.push(`${request.url} ${request.headers["proxy-authorization"]}`);
      socket.write("HTTP/1.1 200 OK\r\n\r\n");
      socket
        .pipe(connect(Number(port), "127.0.0.1"))
        .pipe(socket)
        .on("error", () => undefined);
    });
    await once(proxy.listen(0, "127.0.0.1"), "listening");
    t.after(() => proxy.close());
    const address = `http://a:b@127.0.0.1:${(proxy.address() as AddressInfo).port}`;
    const proxied = await user({ http_proxy: address, https_proxy: address });
    const output = await outputOf(
      proxied(add("http://site.invalid/", "--allow-host site.invalid")),
    );
    assert.deepEqual(
      [output, seen],
      ["plaintunnel", ["http://site.invalid/", "site.invalid:80 Basic YTpi"]],
    );
  });

  test("uploads that a command leaves in the background are added too", async () => {
    const shell = await user();
    const job = "exec 3>&1; mkfifo go; (read x < go; npm publish) & (echo > go) &";
    await outputOf(shell(`${project("1.0.0")}\nsmalti add late --run '${job}'`));
    assert.equal(await shown("late"), "1.0.0");
    await failureOf(shell("smalti add late --run 'pnpm publish --no-proxy=a'"), 2, /remove that/);
  });

  test("the user's own settings of npm still apply", async () => {
    const settings = "printf 'tag=next\\nregistry=http://127.0.0.1:9/\\n' > ~/.npmrc";
    const shell = await user();
    await outputOf(shell(`${settings}\n${project("1.0.0")}\nsmalti add own --run 'npm publish'`));
    assert.equal(await shown("own"), "1.0.0 next");
  });

  test("deprecations at the same time do not undo each other", async () => {
    const shell = await user();
    const versions = ["1.0.0", "2.0.0"];
    for (const one of versions) await put(at(`both/${one}.tgz`), npmOf("b", one));
    // Both commands read before either writes.
    await put(
      at("both.mjs"),
      `const headers = { authorization: "Bearer " + process.env.SMALTI_REGISTRY_TOKEN };
      const url = process.env.SMALTI_REGISTRY + "b";
      const text = await (await fetch(url, { headers })).text();
      for (const version of ${JSON.stringify(versions)}) {
        const copy = JSON.parse(text);
        copy.versions[version].deprecated = "bad";
        await fetch(url, { headers, method: "PUT", body: JSON.stringify(copy) });
      }`,
    );
    await outputOf(
      shell(`smalti add both ${at("both")}/*\nsmalti add both --run 'node ${at("both.mjs")}'`),
    );
    assert.equal((await shown("both")).match(/deprecated/g)?.length, 2);
  });

  test("a job needs only a link and its key, and so does the library", async () => {
    const { trust } = open();
    await put(at("1.tgz"), npmOf("b", "1.0.0"));
    const link = `${net().host("w0").http}/linked/#smalti=${trust.network.group}`;
    const shell = await newUser(net());
    await outputOf(
      shell(`smalti add '${link}' ${at("1.tgz")} --key ${net().testnet.publisherKey}`),
    );
    const { signer } = await loadKeyFile(net().testnet.publisherKey);
    await addUploads("npm dist-tag add b@1.0.0 lts > /dev/null", "linked", { trust, signer });
    assert.equal(await shown("linked"), "1.0.0 lts");
  });
});
