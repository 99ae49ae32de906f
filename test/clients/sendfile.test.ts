// Tier: ci
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { existsSync, statSync } from "node:fs";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { Agent, request } from "undici";
import { sha256 } from "../../src/core/crypto/index.ts";
import { put } from "../support/clients/ecosystem.ts";
import { type Net, startNet, until } from "../support/hosts/net.ts";
import {
  createCertificate,
  operatingFile,
  type ReverseProxy,
  startCaddyProxy,
  startNginxProxy,
} from "../support/http/proxies.ts";
import { needTools } from "../support/tools.ts";

const cache = /```nginx\n([^`]+)/.exec(await operatingFile("proxy.md"))?.[1];
const offer = { "x-sendfile-type": "X-Accel-Redirect" };

describe("a proxy sends large files from the disk", () => {
  let net: Net;
  let dispatcher: Agent;
  const host = () => net.host("w0");
  const large = () => join(host().host.home, "data/blobs/large");
  const nameOf = (bytes: Buffer) => `${sha256(bytes).slice(0, 2)}/${sha256(bytes)}`;
  const fileOf = (bytes: Buffer) => join(large(), nameOf(bytes));
  async function publish(name: string, bytes: Buffer = randomBytes(600_000)): Promise<Buffer> {
    await put(join(net.directory, name), bytes);
    await net.must("publish", join(net.directory, name), "t");
    return bytes;
  }
  async function get(url: string, fields: Record<string, string> = {}) {
    const { statusCode, headers, body } = await request(url, { dispatcher, headers: fields });
    // nginx omits Accept-Ranges from a partial response.
    const own = Object.entries(headers).filter(
      ([name]) => !/^(server|date|connection|keep-alive|alt-svc|via|accept-ranges)$/.test(name),
    );
    return {
      status: statusCode,
      headers: Object.fromEntries(own),
      digest: sha256(await body.bytes()),
    };
  }
  const isRedirected = async (path: string, fields = {}) =>
    "x-accel-redirect" in (await get(host().http + path, { ...offer, ...fields })).headers;

  before(async () => {
    needTools("nginx", "caddy", "openssl", "curl");
    net = await startNet({ writers: 1, readers: 0 });
    dispatcher = new Agent({
      connect: { ca: await readFile(await createCertificate(net.directory)) },
    });
  });
  after(() => Promise.all([net.stop(), dispatcher.destroy()]));

  test("the operator opts in, and then deltas are eligible too", async () => {
    const first = await publish("image", randomBytes(8_000_000));
    assert.equal(await isRedirected("/t/image"), false);
    const second = await publish("image", Buffer.concat([first, randomBytes(9)]));
    assert.ok(existsSync(`${fileOf(second)}.recipe`));
    await host().end();
    await host().start([
      "env",
      "SMALTI_HTTP_SENDFILE=true",
      "SMALTI_RETAIN_HEIGHTS=1",
      "SMALTI_HTTP_ACCESS_LOG=access.log",
    ]);
    await until(() => isRedirected("/t/image"), 20_000, "the delta is expanded");
    const third = await publish("image", Buffer.concat([second, randomBytes(9)]));
    const modeOf = (path: string) => statSync(path).mode & 0o777;
    assert.equal(modeOf(fileOf(third)), 0o600);
    assert.ok(await isRedirected("/t/image", { range: "bytes=1-77" }));
    assert.deepEqual(
      ["", "..", "../..", "../../.."].map((up) => modeOf(join(fileOf(third), up))),
      [0o644, 0o711, 0o711, 0o700],
    );
    const log = join(host().host.home, "access.log");
    await until(
      async () => (await readFile(log, "utf8")).includes('" 206 77 '),
      10_000,
      "the log has what the proxy sends",
    );
  });

  for (const [name, start] of [
    ["nginx", startNginxProxy],
    ["caddy", startCaddyProxy],
  ] as const)
    describe(name, () => {
      let proxy: ReverseProxy;
      const startWith = (directory: string) =>
        start({
          work: net.directory,
          upstream: host().http,
          edit: (text) =>
            text
              .replace("/srv/smalti-large", directory)
              .replace("\nhttp {", (opening) => opening + cache),
        });
      before(async () => {
        proxy = await startWith(large());
      });
      after(() => proxy.stop());

      test("status, headers and bytes equal the host's, with any range and condition", async () => {
        const digest = sha256(await publish(`${name} ?.html`));
        const path = `/t/${name}%20%3F.html`;
        const { headers } = await get(host().http + path);
        const [tags, dates] = [
          [`"${digest}"`, '"other"', "*"],
          [String(headers["last-modified"]), new Date(1e12).toUTCString()],
        ];
        const cases: Record<string, string>[] = [
          {},
          ...["0-0", "300000-", "9-9999999", "-5", "0-1,5-6", "600000-", "7-3", "x"].map((one) => ({
            range: `bytes=${one}`,
          })),
          ...tags.flatMap((one) =>
            ["if-match", "if-none-match"].map((field) => ({ [field]: one })),
          ),
          ...dates.flatMap((one) =>
            ["if-modified-since", "if-unmodified-since"].map((field) => ({ [field]: one })),
          ),
          ...[...tags, ...dates].map((one) => ({ range: "bytes=5-", "if-range": one })),
        ];
        for (const url of [
          path,
          `/@${headers["smalti-height"]}${path}`,
          `/.smalti/blob/sha256/${digest}`,
        ]) {
          assert.ok(await isRedirected(url));
          for (const fields of cases)
            assert.deepEqual(
              { url, fields, ...(await get(proxy.url + url, fields)) },
              { url, fields, ...(await get(host().http + url, fields)) },
            );
        }
      });

      test("the proxy's bytes are unchecked, and fsck finds their damage", async () => {
        const [bytes, damaged] = [await publish(`${name}-rot`), Buffer.alloc(600_000)];
        await writeFile(fileOf(bytes), damaged);
        assert.equal((await get(`${proxy.url}/t/${name}-rot`)).digest, sha256(damaged));
        assert.match(
          (await net.run("fsck", "--home", host().host.home)).stdout,
          new RegExp(sha256(bytes)),
        );
        assert.equal((await get(`${proxy.url}/t/${name}-rot`)).status, 503);
      });

      test("no client reaches the internal location, or a file that was taken down", async () => {
        const internal = `/.smalti/sendfile/${nameOf(await publish(`${name}-leak`))}`;
        assert.equal((await get(`${proxy.url}/t/${name}-leak`)).status, 200);
        assert.match(
          `${(await get(proxy.url + internal, { "x-accel-redirect": internal })).status}`,
          /^(40[04]|503)$/,
        );
        await net.must("takedown", `t/${name}-leak`, "--reason", "leak");
        assert.equal((await get(`${proxy.url}/t/${name}-leak`)).status, 451);
      });

      test("a download outlasts the collection of its file", async () => {
        const bytes = await publish(`${name}-old`, randomBytes(30_000_000));
        const { body } = await request(`${proxy.url}/t/${name}-old`, { dispatcher });
        await publish(`${name}-old`);
        await until(
          () => net.must("gc", "--home", host().host.home).then(() => !existsSync(fileOf(bytes))),
          30_000,
          "the file is collected",
        );
        assert.equal(sha256(await body.bytes()), sha256(bytes));
      });

      test("a file that the proxy cannot open is not called absent", async (t) => {
        const blind = await startWith(join(net.directory, "unmounted"));
        t.after(blind.stop);
        const { status, headers } = await get(`${blind.url}/t/image`);
        assert.deepEqual([status, headers["cache-control"]], [503, undefined]);
      });
    });
});
