// Tier: ci
// Each file of a repository that another tool writes is damaged in each way. If the real client fails, `check` must notice.
import assert from "node:assert/strict";
import { hash } from "node:crypto";
import { mkdtemp } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { put } from "../support/clients/ecosystem.ts";
import { npmOf, wheelOf } from "../support/clients/package-files.ts";
import { type Net, startNet } from "../support/hosts/net.ts";
import { needTools, runTool } from "../support/tools.ts";

const [tarball, wheel] = [npmOf("p", "1.0.0"), wheelOf("p", "1")];
const metadata = "Metadata-Version: 2.1\nName: p\nVersion: 1\n";
const wheelName = "p-1-py3-none-any.whl";
const dist = {
  tarball: "http://127.0.0.1:1/t/p/-/p-1.0.0.tgz",
  integrity: `sha512-${hash("sha512", tarball, "base64")}`,
};

/** Each client's files, and its command for the repository at a URL. */
const clients = {
  npm: {
    files: {
      "p/index.json": JSON.stringify({
        name: "p",
        "dist-tags": { latest: "1.0.0" },
        versions: { "1.0.0": { name: "p", version: "1.0.0", dist } },
      }),
      "p/-/p-1.0.0.tgz": tarball,
    },
    command: (url: string) =>
      `npm install p --registry ${url}/ --prefix . --cache cache --no-audit --fetch-retries 0`,
  },
  pip: {
    files: {
      "simple/p/index.html": `<a href="../../${wheelName}#sha256=${hash("sha256", wheel)}" data-core-metadata="sha256=${hash("sha256", metadata)}" data-dist-info-metadata="sha256=${hash("sha256", metadata)}">${wheelName}</a>`,
      [wheelName]: wheel,
      [`${wheelName}.metadata`]: metadata,
    },
    command: (url: string) =>
      `pip download p --isolated --no-cache-dir --disable-pip-version-check --retries 0 --index-url ${url}/simple/`,
  },
};

const damages: Record<string, (bytes: Buffer) => Buffer | undefined> = {
  missing: () => undefined,
  empty: () => Buffer.alloc(0),
  "cut off": (bytes) => bytes.subarray(0, bytes.length >> 1),
  "an error page": () => Buffer.from("<html><h1>Bad Gateway</h1></html>"),
};

describe("check agrees with npm and pip", () => {
  let net: Net;
  before(async () => {
    needTools("pip");
    net = await startNet({ writers: 1, readers: 0 });
  });
  after(() => net?.stop());

  /** Publishes the files. Returns whether the client works, and whether `check` says so. */
  async function tried(
    files: Readonly<Record<string, string | Buffer | undefined>>,
    command: (url: string) => string,
  ): Promise<readonly [boolean, boolean]> {
    const [tree, cwd] = [
      await mkdtemp(join(net.directory, "t")),
      await mkdtemp(join(net.directory, "u")),
    ];
    for (const [path, bytes] of Object.entries({ ...files, "p/-/p-0.0.1.tgz": "older" }))
      if (bytes !== undefined) await put(join(tree, path), bytes);
    await net.must("publish", tree, "t", "--delete", "--max-delete", "100%");
    const [program = "", ...args] = command(`${net.host("w0").http}/t`).split(" ");
    const ran = await Promise.all([runTool(program, args, { cwd }), net.run("check", "--strict")]);
    return [ran[0].code === 0, ran[1].code === 0];
  }

  for (const [client, { files, command }] of Object.entries(clients)) {
    test(`${client}: nothing is damaged`, async () => {
      assert.deepEqual(await tried(files, command), [true, true]);
    });
    // Nothing shows that a missing page was meant to be there.
    for (const [path, bytes] of Object.entries(files))
      for (const [name, damage] of Object.entries(damages).slice(/index/.test(path) ? 1 : 0))
        test(`${client}: ${path} is ${name}`, async () => {
          const damaged = { ...files, [path]: damage(Buffer.from(bytes)) };
          assert.notDeepEqual(await tried(damaged, command), [false, true]);
        });
  }
});
