// Tier: ci
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdir, readFile, symlink, writeFile } from "node:fs/promises";
import { type AddressInfo, connect, createServer } from "node:net";
import { join } from "node:path";
import { pipeline } from "node:stream";
import { after, before, describe, test } from "node:test";
import { endChild, endsWithUs } from "../support/children.ts";
import { type Net, startNet, until } from "../support/hosts/net.ts";
import {
  createCertificate,
  operatingFile,
  type ReverseProxy,
  startCaddyProxy,
  startNginxProxy,
} from "../support/http/proxies.ts";
import { fetchRaw } from "../support/http/raw-http.ts";
import { needTools, runTool } from "../support/tools.ts";

describe("a host behind the proxies of the manual", () => {
  let net: Net;
  let certificate: string;
  const at = (...path: string[]): string => join(net.directory, ...path);
  const options = () => ({ work: net.directory, upstream: net.host("w0").http });
  const curl = async (...args: string[]): Promise<string> =>
    (await runTool("curl", ["-s", "--cacert", certificate, ...args])).stdout;
  const status = (...args: string[]): Promise<string> =>
    curl("-o", at("body"), "-w", "%{http_code}", ...args);
  const accessLog = (): Promise<string> =>
    readFile(join(net.host("w0").host.home, "access.log"), "utf8");
  const logged = (line: RegExp): Promise<void> =>
    until(async () => line.test(await accessLog()), 10_000, `the log has ${line}`);

  before(async () => {
    needTools("nginx", "caddy", "openssl", "curl");
    Object.assign(process.env, {
      SMALTI_HTTP_PROXIES: '["127.0.0.1"]',
      SMALTI_HTTP_ACCESS_LOG: "access.log",
      SMALTI_HTTP_IMMUTABLE: '["pool/**"]',
    });
    net = await startNet({ writers: 1, readers: 0 });
    certificate = await createCertificate(net.directory);
    process.env["NODE_EXTRA_CA_CERTS"] = certificate;
    await mkdir(at("apt/pool/site"), { recursive: true });
    for (const name of [
      "Release",
      "pool/a.deb",
      "pool/leak",
      "pool/config.json",
      "pool/site/index.html",
    ])
      await writeFile(at("apt", name), name);
    await symlink("pool/a.deb", at("apt/latest"));
    await net.must("publish", at("apt"), "apt");
  });
  after(() => net.stop());

  for (const [name, start] of [
    ["nginx", startNginxProxy],
    ["caddy", startCaddyProxy],
  ] as const)
    describe(name, () => {
      let proxy: ReverseProxy;
      const large = randomBytes(5_000_000);
      const file = "a b+%2F?é";
      // Counts what the proxy sends to the host, since a publisher could also reach the host directly.
      let forwarded = 0;
      const relay = createServer((socket) => {
        pipeline(
          socket,
          connect(Number(new URL(options().upstream).port), "127.0.0.1"),
          socket,
          () => undefined,
        );
        socket.on("data", ({ length }) => {
          forwarded += length;
        });
      });
      before(async () => {
        await once(relay.listen(0, "127.0.0.1").unref(), "listening");
        const { port } = relay.address() as AddressInfo;
        proxy = await start({ ...options(), upstream: `http://127.0.0.1:${port}` });
      });
      after(() => proxy.stop());

      test("an upload passes, and its event arrives while the stream is open", async (t) => {
        const stream = endsWithUs(
          spawn("curl", ["-sN", "--cacert", certificate, `${proxy.url}/.smalti/v1/events`]),
        );
        t.after(() => endChild(stream, "SIGKILL"));
        let events = "";
        stream.stdout.on("data", (text: Buffer) => {
          events += text;
        });
        await until(() => events.includes("event: epoch"), 10_000, "the first event arrives");
        await mkdir(at(name));
        await writeFile(at(name, file), large);
        await net.must("publish", at(name), name, "--from", proxy.url);
        assert.ok(forwarded > large.length);
        await until(
          () => events.includes(`"tree":"${name}"`),
          10_000,
          "the update's event arrives",
        );
      });

      test("ranges and verified downloads pass", async () => {
        assert.equal(
          await status("-r", "3000000-3000099", `${proxy.url}/${name}/${encodeURIComponent(file)}`),
          "206",
        );
        assert.deepEqual(await readFile(at("body")), large.subarray(3_000_000, 3_000_100));
        await net.must("get", name, at(`${name}-copy`), "--from", proxy.url);
        assert.ok(large.equals(await readFile(at(`${name}-copy`, file))));
      });

      test("the host sees the client's address, whatever the client claims", async () => {
        await curl(
          "--interface",
          "127.0.0.9",
          "-H",
          "X-Forwarded-For: 127.0.0.66",
          "-A",
          name,
          `${proxy.url}/apt/Release`,
        );
        await logged(new RegExp(`^127\\.0\\.0\\.9 .*"${name}"$`, "m"));
      });

      test("a private mirror refuses other networks", async (t) => {
        const edit = (text: string): string =>
          text.replace("allow all", "allow 127.0.0.9").replace("0.0.0.0/0 ::/0", "127.0.0.9");
        const closed = await start({ ...options(), edit });
        t.after(() => closed.stop());
        assert.equal(await status(`${closed.url}/.smalti/head`), "403");
        assert.equal(await status("--interface", "127.0.0.9", `${closed.url}/.smalti/head`), "200");
      });
    });

  test("nginx limits the rate of each address", async (t) => {
    const edit = (text: string): string =>
      text.replace("500r/s", "1r/m").replace(" burst=2000 delay=1000", "");
    const proxy = await startNginxProxy({ ...options(), edit });
    t.after(() => proxy.stop());
    const request = () => status("--interface", "127.0.0.9", `${proxy.url}/apt/Release`);
    assert.deepEqual([await request(), await request()], ["200", "429"]);
  });

  test("only files at the named paths are immutable, with and without the framework", async () => {
    const cacheControl = async (path: string, headers = {}) =>
      (await fetchRaw(net.host("w0").http, `/apt/${path}`, { headers })).headers["cache-control"] ??
      "";
    for (const headers of [{}, { "x-unknown": "1" }]) {
      assert.equal(
        await cacheControl("pool/a.deb", headers),
        "public, max-age=31536000, immutable",
      );
      for (const path of [
        "Release",
        "latest",
        "pool/",
        "pool/site/",
        "pool/config.json",
        "pool/absent",
      ])
        assert.match(await cacheControl(path, headers), /no-cache|no-store/, path);
    }
    assert.equal(
      await cacheControl("pool/a.deb", { "accept-signature": "receipt=()" }),
      "no-store",
    );
  });

  test("nginx with the manual's cache stores those files, and no others", async (t) => {
    const [, cache] = /```nginx\n(.*?)```/s.exec(await operatingFile("proxy.md")) ?? [];
    const proxy = await startNginxProxy({
      ...options(),
      edit: (text) => text.replace("\nhttp {", () => `\nhttp {\n${cache}`),
    });
    t.after(() => proxy.stop());
    for (const path of ["pool/a.deb", "Release", "pool/a.deb", "Release"])
      assert.equal(await curl("-A", "cached", `${proxy.url}/apt/${path}`), path);
    const signed = await curl(
      "-i",
      "-A",
      "last",
      "-H",
      "Accept-Signature: receipt=()",
      `${proxy.url}/apt/pool/a.deb`,
    );
    assert.match(signed, /^signature: /m);
    await logged(/"last"$/m);
    assert.deepEqual((await accessLog()).match(/\/apt\/\S+(?=.*"cached"$)/gm), [
      "/apt/pool/a.deb",
      "/apt/Release",
      "/apt/Release",
    ]);
  });

  test("a cache may not keep the refusal of an immutable file that was taken down", async () => {
    await net.must("takedown", "apt/pool/leak", "--reason", "leaked");
    await until(
      async () => (await status(`${options().upstream}/apt/pool/leak`)) !== "200",
      10_000,
      "the host follows the notice",
    );
    const { status: code, headers } = await fetchRaw(net.host("w0").http, "/apt/pool/leak");
    assert.deepEqual([code, headers["cache-control"]], [451, "no-store"]);
  });
});
