// Tier: ci

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdtemp, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { must, put } from "../support/clients/ecosystem.ts";
import { assertShown, Page } from "../support/clients/page.ts";
import { exportArguments, publishDirectory } from "../support/hosts/exporting.ts";
import { type Net, type Ran, startNet, until } from "../support/hosts/net.ts";
import { failureOf, newUser, outputOf } from "../support/hosts/shell.ts";
import { type Nginx, startNginx } from "../support/http/nginx.ts";
import { startFileServer } from "../support/http/static-servers.ts";
import { tier } from "../support/scope.ts";
import { startS3 } from "../support/storage/s3-server.ts";
import { needTools } from "../support/tools.ts";

describe("an export behind ordinary servers", () => {
  let net: Net;
  let nginx: Nginx;
  let exportedMs = 0;
  const at = (path: string): string => join(net.directory, path);
  const rsync = (from: string, to: string, ...flags: string[]): Promise<string> =>
    must("rsync", ["-aHi", "--mkpath", ...flags, `${at(from)}/`, at(to)]);

  before(async () => {
    needTools("nginx", "rsync");
    net = await startNet({ writers: 1, readers: 0 });
    nginx = await startNginx(at("served"), net.directory);
    const files = {
      "dists/Release": "index",
      "pool/a+b %ü.deb": "twin",
      "pool/twin": "twin",
      "doc/index.html": "page",
      "pool/large": randomBytes(700_000),
    };
    for (const [path, content] of Object.entries(files)) await put(at(`source/${path}`), content);
    await publishDirectory(net, at("source"), "debian");
    await net.must(...exportArguments(net, at("www")));
    exportedMs = Date.now();
  });
  after(async () => {
    await nginx?.stop();
    await net?.stop();
  });

  /** Checks a server of `served/copy`. `upload` passes changes of that directory on. */
  async function checkMirror(url: string, upload?: () => Promise<unknown>): Promise<void> {
    const get = async (...flags: string[]): Promise<Ran> => {
      await upload?.();
      await rm(at("got"), { recursive: true, force: true });
      return net.run("get", "debian", at("got"), "--from", url, ...flags);
    };
    await rsync("www", "served/copy");
    assert.equal(await rsync("www", "served/copy"), "");
    await outputOf(get());
    await must("diff", ["-r", at("source"), at("got")]);
    const file = at("served/copy/debian/dists/Release");
    await put(file, "indeX");
    await failureOf(get(), 3, /rejected/);
    await rm(file);
    await failureOf(get(), 4, /Release.*MIRROR_LATE/);
    await until(() => Date.now() > exportedMs + 3000, 5000, "the copy is old");
    await failureOf(get("--max-age", "1s"), 4, /STALE/);
  }

  test("nginx, below a prefix", () => checkMirror(`${nginx.url}/copy`));

  for (const program of ["caddy", "python3"] as const)
    test(program, async (t) => {
      const server = await startFileServer(program, at("served/copy"), net.directory);
      t.after(server.stop);
      await checkMirror(server.url);
    });

  test("a bucket that rclone fills", tier("long"), async (t) => {
    needTools("rclone");
    const { endpoint, accessKey, secretKey, kill } = await startS3(await mkdtemp(at("s3-")));
    t.after(kill);
    const env = {
      PATH: process.env["PATH"],
      HOME: net.directory,
      AWS_EC2_METADATA_DISABLED: "true",
      RCLONE_S3_PROVIDER: "Other",
      RCLONE_S3_ENDPOINT: endpoint,
      RCLONE_S3_ACCESS_KEY_ID: accessKey,
      RCLONE_S3_SECRET_ACCESS_KEY: secretKey,
    };
    await checkMirror(`${endpoint}/public`, () =>
      must("rclone", ["sync", "--checksum", "--copy-links", at("served/copy"), ":s3:public"], {
        env,
      }),
    );
  });

  test("an export of an export has the same files and times", async () => {
    await rsync("www", "served/upstream");
    await net.must(...exportArguments(net, at("second"), "--from", `${nginx.url}/upstream`));
    assert.equal(await rsync("www/debian", "second/debian", "-Ocn"), "");
  });

  test("the commands of the guide", async () => {
    await rsync("source", "served/old/debian");
    const page = new Page("docs/guides/existing-mirror.md");
    const [first, list, following, copy] = [page.next(), page.next(), page.next(), page.next()];
    page.assertDone();
    const commands = [...first, ...list, ...copy, ...following]
      .join("\n")
      .replaceAll("https://origin.example", net.host("w0").http)
      .replace(/https:..mirror.example(.*=ID)/, `${nginx.url}/old$1&base=/old`)
      .replaceAll("=ID", `=${(await net.host("w0").status()).group}`)
      .replaceAll("downstream.example:/srv/mirror", at("served/downstream"))
      .replaceAll("/srv/mirror", at("served/old"));
    // The last command would run forever.
    const shell = await newUser(net);
    const output = await outputOf(shell(`${commands} --hook 'kill $PPID'`));
    assertShown(first, output);
    assert.match(output, /5 files written or adopted, 0 deleted, 0 B fetched/);
    await stat(at("served/old/debian/project/trace/mirror.example"));
    assert.equal(
      await net.must("cat", "debian/dists/Release", "--from", `${nginx.url}/downstream`),
      "index",
    );
  });
});
