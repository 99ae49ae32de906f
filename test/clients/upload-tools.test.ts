// Tier: ci
import assert from "node:assert/strict";
import { dirname } from "node:path";
import { before, describe, test } from "node:test";
import { fileURLToPath } from "node:url";
import { addUploads, listPackages } from "../../src/index.ts";
import { loadKeyFile } from "../../src/io/files/index.ts";
import { put } from "../support/clients/ecosystem.ts";
import { npmOf, wheelOf } from "../support/clients/package-files.ts";
import { failureOf, newUser, outputOf } from "../support/hosts/shell.ts";
import { useSoleWriter } from "../support/hosts/sole-writer.ts";
import { serveFor } from "../support/http/local-server.ts";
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
    await failureOf(add(stranger), 1, /only the token of its run.*uploaded nothing/s);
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
      const { code, stderr } = await shell(`smalti add elsewhere --run 'cd m; ${publish}'`);
      assert.deepEqual([code, requests], [1, 0], `${tool}: ${stderr}`);
    }
    const direct = `printf '%s\\n' 'npmScopes: {s: {npmPublishRegistry: "${old}", npmAuthToken: x}}' 'networkSettings: {"127.0.0.1": {httpProxy: ""}}' > .yarnrc.yml`;
    const yarn = `cd "$(mktemp -d)"; echo '{"name":"@s/y","version":"1.0.0"}' > package.json; ${direct}; node ${berry}`;
    await failureOf(
      shell(`${yarn}\nsmalti add elsewhere --run 'node ${berry} npm publish'`),
      1,
      /blocked a request/,
    );
    await put(at("w-1-py3-none-any.whl"), wheelOf("w", "1"));
    // As in a virtual environment, this passes the wrapper of twine.
    const twine = `/usr/bin/twine upload --repository-url ${old} ${at("w-1-py3-none-any.whl")}`;
    await failureOf(shell(`smalti add elsewhere --run '${twine}'`), 1, /blocked a request/);
    const both = `${project("1.0.0")}\nsmalti add elsewhere --run '(cd ../m; npm publish); npm publish'`;
    await failureOf(shell(both), 1, /blocked a request.*nothing was added/);
  });

  test("uploads that a command leaves in the background are added too", async () => {
    const shell = await user();
    const job = "mkfifo go; (read x < go; npm publish) & (echo > go) &";
    await outputOf(shell(`${project("1.0.0")}\nsmalti add late --run '${job}'`));
    assert.equal(await shown("late"), "1.0.0");
    await failureOf(shell("smalti add late --run 'pnpm publish --no-proxy=a'"), 2, /remove that/);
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
