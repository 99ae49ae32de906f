// Tier: ci
import assert from "node:assert/strict";
import { dirname } from "node:path";
import { describe, test } from "node:test";
import { fileURLToPath } from "node:url";
import { aptBelow } from "../support/clients/apt.ts";
import { must, put } from "../support/clients/ecosystem.ts";
import { debOf, npmOf, wheelOf } from "../support/clients/package-files.ts";
import { newUser, outputOf } from "../support/hosts/shell.ts";
import { useSoleWriter } from "../support/hosts/sole-writer.ts";
import { needCondaTool } from "../support/tools.ts";

const installed = (path: string): string =>
  fileURLToPath(new URL(`../../../node_modules/${path}`, import.meta.url));

describe("imports of some packages", () => {
  const { at, net } = useSoleWriter();
  const url = (): string => net().host("w0").http;
  async function offer(
    tree: string,
    files: Readonly<Record<string, Buffer>>,
    ...flags: string[]
  ): Promise<void> {
    for (const [name, bytes] of Object.entries(files)) await put(at(tree, name), bytes);
    await net().must("add", tree, ...Object.keys(files).map((name) => at(tree, name)), ...flags);
  }
  const versionsIn = async (tree: string): Promise<string> =>
    JSON.parse(await net().must("repo", "ls", tree, "-o", "json"))
      .packages.map(({ name, version }: Record<string, string>) => `${name} ${version}`)
      .join(", ");

  test("apt installs a package whose dependencies are in two suites", async () => {
    const deb = (name: string, fields = "") => ({ [`${name}.deb`]: debOf(name, "1", { fields }) });
    await offer("debs", {
      ...deb("old"),
      ...deb("second", "Multi-Arch: allowed\nPre-Depends: mailer (>= 2)\n"),
      ...deb("post", "Provides: mailer (= 2)\n"),
      ...deb("other"),
    });
    await offer(
      "debs",
      deb("app", "Depends: old (>> 1) | second:any | other\nRecommends: absent\n"),
      "--suite",
      "new",
    );
    const { code, stderr } = await net().run(
      "import",
      "apt",
      `${url()}/debs`,
      "part",
      "--suite",
      "new",
      "stable",
      "--package",
      "app",
    );
    assert.deepEqual([code, /lack the dependencies absent/.test(stderr)], [0, true], stderr);
    assert.deepEqual((await net().must("ls", "part/pool")).match(/\w+(?=\/)/g), [
      "app",
      "post",
      "second",
    ]);
    const flags = await aptBelow(
      at("apt"),
      ["new", "stable"].map((suite) => `deb [trusted=yes] ${url()}/part ${suite} main`).join("\n"),
    );
    for (const args of [["update"], ["install", "--yes", "--download-only", "app"]])
      await must("apt-get", [...flags, ...args]);
  });

  test("the lock files of pnpm and Yarn select what they install", async () => {
    const app = npmOf("@s/app", "1.0.0", { dependencies: { alias: "npm:leaf@^1" } });
    await offer("npm", {
      "a.tgz": app,
      "1.tgz": npmOf("leaf", "1.0.0"),
      "2.tgz": npmOf("leaf", "2.0.0"),
    });
    const registry = `${url()}/npm/`;
    const { stderr } = await net().run("import", "npm", registry, "bare", "--package", "@s/app");
    assert.match(stderr, /leaves out the dependencies leaf;/);
    for (const [tree, command, lock] of [
      ["pnpm", `${installed(".bin/pnpm")} install`, "pnpm-lock.yaml"],
      [
        "classic",
        `node ${installed("yarn/bin/yarn.js")} install --registry ${registry}`,
        "yarn.lock",
      ],
      [
        "berry",
        `YARN_NPM_MINIMAL_AGE_GATE=0 YARN_NPM_REGISTRY_SERVER=${registry} node ${installed("@yarnpkg/cli-dist/bin/yarn.js")} install`,
        "yarn.lock",
      ],
    ] as const) {
      const shell = await newUser(net(), {
        SMALTI_HOME: net().directory,
        npm_config_registry: registry,
        pnpm_config_registry: registry,
        npm_config_update_notifier: "false",
        YARN_ENABLE_TELEMETRY: "0",
        YARN_DISABLE_SELF_UPDATE_CHECK: tree === "classic" ? "true" : undefined,
        YARN_UNSAFE_HTTP_WHITELIST: "127.0.0.1",
      });
      const project = `mkdir -p p/own; cd p; echo '{"name":"own","version":"1.0.0"}' > own/package.json; echo '{"dependencies":{"@s/app":"^1","own":"file:./own"}}' > package.json`;
      const output = await outputOf(
        shell(
          `${project}\n${command} >&2\nsmalti import npm ${registry} ${tree} --add --lock ${lock} 2>&1`,
        ),
      );
      assert.match(output, /do not come from the registry: own \(file\)/);
      assert.doesNotMatch(output, /leaves out the dependencies/);
      assert.equal(await versionsIn(tree), "@s/app 1.0.0, leaf 1.0.0");
    }
  });

  test("so does uv.lock", async () => {
    const wheel = (name: string, version: string, fields = "") => ({
      [`${name}-${version}-py3-none-any.whl`]: wheelOf(name, version, fields),
    });
    await offer("py", {
      ...wheel("app", "1", "Requires-Dist: Leaf<2\n"),
      ...wheel("leaf", "1"),
      ...wheel("leaf", "2"),
    });
    const index = `${url()}/py/simple`;
    assert.match(
      (await net().run("import", "pypi", index, "pybare", "--package", "app")).stderr,
      /leaves out the dependencies leaf;/,
    );
    const shell = await newUser(net(), {
      SMALTI_HOME: net().directory,
      PATH: `${process.env["PATH"]}:${dirname(needCondaTool("uv"))}`,
      UV_DEFAULT_INDEX: index,
      UV_PYTHON_DOWNLOADS: "never",
    });
    const project = `printf '[project]\\nname="p"\\nversion="1"\\ndependencies=["app"]\\n' > pyproject.toml`;
    await outputOf(
      shell(`${project}\nuv lock\nsmalti import pypi ${index} uv --add --lock uv.lock`),
    );
    assert.equal(await versionsIn("uv"), "app 1, leaf 1");
  });
});
