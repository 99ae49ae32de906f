// Tier: ci
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { after, before, describe, test } from "node:test";
import { fileURLToPath } from "node:url";
import { main } from "../support/cli.ts";
import { aptBelow } from "../support/clients/apt.ts";
import { put } from "../support/clients/ecosystem.ts";
import { debOf, npmOf, rpmOf, wheelOf } from "../support/clients/package-files.ts";
import { assertShown, Page, typed } from "../support/clients/page.ts";
import { dnfBelow } from "../support/clients/system-packages.ts";
import { until } from "../support/hosts/net.ts";
import { anyPorts, Serving } from "../support/hosts/serving.ts";
import { failureOf, outputOf } from "../support/hosts/shell.ts";
import { needCondaTool, needTools, runTool } from "../support/tools.ts";

const programs = fileURLToPath(new URL("../../../node_modules/.bin", import.meta.url));
const page = new Page("docs/guides/repository.md");
const serve = page.next("serve");

/** A proxy's filter may tell these apart. pnpm and Yarn also name npm. */
const programOf = (agent: string): string | undefined => /APT|dnf|npm|pip|curl/.exec(agent)?.[0];

/** Leaves out of a path what differs between packages, and the address of the user's usual registry. */
const kindOfRequest = (path: string): string =>
  decodeURIComponent(path)
    .replace(/\.or\/.*\.get\/.*/, ".or")
    .replace(/.*\.(deb|rpm|tgz|whl|metadata)$/, "$1")
    .replace(/[0-9a-f]{64}/, "HASH")
    .replace(/binary-\w+/, "binary")
    .replace(/@demo\/thing|\b(demo|lib|leaf)\b/, "NAME");

describe(`the commands of ${page.path} work as they are written`, () => {
  let work: string;
  let serving: Serving;
  let url: string;
  before(async () => {
    needTools("rpmbuild", "dnf", "pip", "curl", "gpgv");
    work = await mkdtemp(join(tmpdir(), "smalti-repository-"));
    const files = {
      "1.deb": debOf("demo", "1.0"),
      "2.deb": debOf("demo", "2.0"),
      "1.tgz": npmOf("@demo/thing", "1.0.0", { dependencies: { lib: "^1", leaf: "1" } }),
      "2.tgz": npmOf("lib", "1.0.0"),
      "demo-1.0-py3-none-any.whl": wheelOf("demo", "1.0", "Requires-Dist: leaf\n"),
      "1.rpm": await rpmOf(join(work, "build"), "demo", "Requires: /opt/lib\n"),
      "2.rpm": await rpmOf(join(work, "build"), "lib"),
    };
    for (const [name, bytes] of Object.entries(files))
      await put(join(work, "packages", name), bytes);
    serving = new Serving(work, [...typed(serve.join()).split(" ").slice(2), ...anyPorts], {
      SMALTI_HTTP_ACCESS_LOG: "access.log",
    });
    url = new URL(await serving.link()).origin;
    assertShown(serve, serving.output);
    // The users' usual registry, at which a stranger has taken two of the names.
    for (const [name, version] of [
      ["leaf", "1.0.0"],
      ["lib", "1.9.0"],
      ["demo", "9.0.0"],
    ] as const) {
      await put(join(work, `public/${name}.tgz`), npmOf(name, version));
      await put(join(work, `public/${name}-${version}-py3-none-any.whl`), wheelOf(name, version));
    }
    await outputOf(run(work, ["smalti add public public/*"]));
  });
  after(async () => {
    await serving?.stop();
    await rm(work, { recursive: true, force: true });
  });

  /** The package managers keep their settings and state in `cwd`. */
  async function run(cwd: string, lines: readonly string[]) {
    const apt = await aptBelow(cwd, "", {
      "Dir::Etc::sourceparts": `${cwd}/etc`,
      "APT::Update::Error-Mode": "any",
    });
    const script = [
      `set -e; smalti() { "${process.execPath}" "${main}" "$@"; }`,
      `apt-get() { command apt-get ${apt.join(" ")} "$@"; }`,
      `dnf() { command dnf ${(await dnfBelow(cwd)).join(" ")} "$@"; }`,
      ...lines.map((line) =>
        line.replaceAll(/\/etc\/apt\/[^/]+/g, `${cwd}/etc`).replace("/etc/yum", `${cwd}/yum`),
      ),
    ];
    const env = {
      PATH: `${programs}:${process.env["PATH"]}`,
      HOME: cwd,
      CI: "true",
      npm_config_audit: "false",
      npm_config_registry: `${url}/public/`,
      pnpm_config_minimum_release_age: "0",
      PIP_CONFIG_FILE: "/dev/null",
      PIP_EXTRA_INDEX_URL: `${url}/public/simple`,
      PIP_INDEX_URL: `${url}/public/simple`,
    };
    return runTool("bash", ["--norc", "-c", script.join("\n")], { cwd, env });
  }
  const printed = (client: string): Promise<string> =>
    serving.printed(new RegExp(`^users of ${client}.* run:\\n((  .*\\n)+)`, "m"));

  for (const [client, complete, installed] of [
    ["apt", (lines: string) => `${lines}apt-get download demo`, "demo_2.0_all.deb"],
    ["dnf", (lines: string) => `${lines}dnf install -y demo`, "root/opt/lib"],
    ["npm", (lines: string) => lines.replace("PACKAGE", "@demo/thing"), "node_modules/leaf"],
    [
      "pnpm",
      (lines: string) => lines.replace("PACKAGE", "@demo/thing"),
      "node_modules/@demo/thing",
    ],
    [
      "pip",
      (lines: string) => lines.replace("PACKAGE", "demo --target out"),
      "out/demo-1.0.dist-info",
    ],
  ] as const)
    test(`users of ${client} install with the printed commands`, async () => {
      const cwd = await mkdtemp(join(work, "user-"));
      await put(join(cwd, ".npmrc"), `registry=${url}/public/`);
      await put(join(cwd, "package.json"), "{}");
      const { code, stderr } = await run(cwd, [complete(await printed(client))]);
      assert.equal(code, 0, stderr);
      assert.doesNotMatch(stderr, /^(W:|npm warn)/m);
      if (client === "npm")
        assert.match(await readFile(join(cwd, "node_modules/lib/package.json"), "utf8"), /1\.0\.0/);
      assert.ok(existsSync(join(cwd, installed)));
    });

  test("check makes every kind of request that those clients have made", async () => {
    await outputOf(run(work, ["smalti check"]));
    const kindsOf = async (isCheck: boolean): Promise<Set<string>> => {
      const log = await readFile(join(work, ".smalti/access.log"), "utf8");
      const lines = [
        ...log.matchAll(/"GET \/(?:packages|public)\/(\S+) \S+ [23]\d\d .* "(.*)"$/gm),
      ];
      const own = lines.filter(([, , agent = ""]) => agent.includes("smalti") === isCheck);
      return new Set(
        own.map(([, path = "", agent = ""]) => `${programOf(agent)} ${kindOfRequest(path)}`),
      );
    };
    const ofUsers = await kindsOf(false);
    // pnpm alone requests this, and a package need not have that tag.
    ofUsers.delete("npm NAME/latest");
    assert.ok(ofUsers.size >= 12, [...ofUsers].join(" "));
    const missed = async (): Promise<readonly string[]> => [
      ...ofUsers.difference(await kindsOf(true)),
    ];
    // The host writes its log a moment later.
    await until(async () => (await missed()).length === 0, 10_000, "it is logged").catch(
      () => undefined,
    );
    assert.deepEqual(await missed(), []);
  });

  test("no setting of a client makes it take a stranger's package", async () => {
    const cwd = await mkdtemp(join(work, "user-"));
    await put(join(work, "thing.tgz"), npmOf("@demo/thing", "9.0.0"));
    await outputOf(run(work, ["smalti add public thing.tgz"]));
    await put(join(cwd, ".npmrc"), `@demo:registry=${url}/public/`);
    await put(join(cwd, "package.json"), "{}");
    for (const client of ["npm", "pnpm"]) {
      const lines = (await printed(client)).replace("PACKAGE", "@demo/thing");
      const { code, stdout } = await run(cwd, [lines]);
      assert.deepEqual([code, existsSync(join(cwd, "node_modules"))], [1, false], client);
      assert.match(stdout, /@demo:registry/);
    }
    await outputOf(
      run(cwd, [
        `PATH=$PATH:${dirname(needCondaTool("uv"))}`,
        `export UV_INDEX_STRATEGY=unsafe-best-match UV_DEFAULT_INDEX=${url}/public/simple`,
        (await printed("uv")).replace("PACKAGE", "demo --target out"),
      ]),
    );
    assert.ok(existsSync(join(cwd, "out/demo-1.0.dist-info")));
  });

  test("a job adds packages, and clients follow their removal", async () => {
    const adding = [...page.next("once"), ...page.next("job")];
    assertShown(adding, await outputOf(run(work, adding)));
    await outputOf(run(work, [(await printed("apt")).replaceAll("/packages", "/repo")]));
    const listing = await fetch(`${url}/repo/`, { headers: { accept: "text/html" } });
    assert.match(await listing.text(), /npm install --registry/);
    await put(join(work, "package.json"), '{"name":"tool","version":"1.0.0","files":[]}');
    await put(join(work, "demo_1.5_all.deb"), debOf("demo", "1.5"));
    const editing = [...page.next("run"), ...page.next("daily")];
    const daily = await outputOf(run(work, editing));
    assertShown(editing, daily);
    assert.match(daily, /^ tool +1\.0\.0 +npm .* next/m);
    await rm(join(work, "demo_1.5_all.deb"));
    await outputOf(run(work, [...page.next("remove"), "apt-get update", "apt-get download demo"]));
    assert.ok(existsSync(join(work, "demo_1.5_all.deb")));
    await failureOf(run(work, [`npm view --registry ${url}/repo/ @demo/thing`]), 1, /E404/);
    page.assertDone();
  });

  test("the printed commands still work after the signing key has changed", async () => {
    const rule = "'packages/dists/*/Release'";
    const rotation = ["smalti key create second", `smalti key unsign packages ${rule}`];
    const added = "smalti add packages packages/1.deb --suite later";
    await outputOf(run(work, [...rotation, `smalti key sign second ${rule}`, added]));
    const lines = (await printed("apt")).replaceAll("stable", "later");
    await outputOf(run(await mkdtemp(join(work, "user-")), [lines, "apt-get download demo"]));
  });

  test("the repository follows its folder, and skips half a package", async () => {
    await put(join(work, "packages/half.deb"), debOf("half", "1").subarray(0, -9));
    await rm(join(work, "packages/2.deb"));
    await serving.printed(/skipped "half.deb".*BAD_PACKAGE/);
    const isGone = async () =>
      (await fetch(`${url}/packages/pool/demo/demo_2.0_all.deb`, { method: "HEAD" })).status ===
      404;
    await until(isGone, 60_000, "the package is removed");
  });

  test("without --packages, serve does not delete the repository", async () => {
    await serving.stop();
    await failureOf(run(work, ["smalti serve ./packages"]), 2, /add --packages/);
  });
});
