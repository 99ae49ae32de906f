// Tier: ci
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import type { IncomingMessage, ServerResponse } from "node:http";
import { createServer } from "node:https";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { gzipSync } from "node:zlib";
import { download } from "../../../src/app/client/check/downloads.ts";
import { survey } from "../../../src/app/client/check/survey.ts";
import { certifiedRules } from "../../../src/app/client/health/index.ts";
import { EpochTrust, MirrorClient } from "../../../src/app/client/verify/index.ts";
import { headEndpoint } from "../../../src/app/shared/api/index.ts";
import { loadGenesis } from "../../../src/app/shared/trust-files/index.ts";
import { Ed25519Verifier } from "../../../src/core/crypto/index.ts";
import { put } from "../../support/clients/ecosystem.ts";
import { npmOf } from "../../support/clients/package-files.ts";
import { assertShown, Page } from "../../support/clients/page.ts";
import { editConfig } from "../../support/hosts/edit-config.ts";
import { type Net, smalti } from "../../support/hosts/net.ts";
import { ProxiedWriter, status } from "../../support/hosts/proxied-writer.ts";
import { type HostileServer, on } from "../../support/http/hostile-server.ts";
import { passOn, serveFor } from "../../support/http/local-server.ts";
import { needTools, runTool } from "../../support/tools.ts";

describe("check follows the paths of users", () => {
  let writer: ProxiedWriter;
  let net: Net;
  let proxy: HostileServer;
  before(async () => {
    writer = await ProxiedWriter.start();
    ({ net, proxy } = writer);
  });
  after(() => writer?.stop());
  const at = (...names: string[]): string => join(net.directory, ...names);

  test("it says what it has verified", async () => {
    const { stdout } = await smalti(["check"], { home: at("w0") });
    assert.match(
      stdout,
      new RegExp(`^checked: a sample of \\d\\d downloads from ${proxy.url}`, "m"),
    );
    assert.match(stdout, /^checked: the signature.* of repo\/dists\/\w+\/InRelease$/m);
  });

  test("an update during the check excuses a later response, but no earlier one", async (t) => {
    for (const [height, code, expected] of [
      [999, 0, /not checked: \d downloads? from .* changed during the check/],
      [1, 7, /b\+c: the response is of height 1/],
    ] as const) {
      await writer.publish(`before ${height}`);
      writer.play(t, async ({ url }, response) => {
        if (!url?.includes("%20")) return false;
        await writer.publish(`during ${height}`);
        return Boolean(response.writeHead(200, { "smalti-height": height }).end("other"));
      });
      const checked = await smalti(["check"], { home: at("w0") });
      assert.match(checked.stdout, expected);
      assert.equal(checked.code, code);
    }
  });

  type Packument = { versions: Record<string, { dist: object }> };
  const editedPage =
    (edit: (page: Packument) => object) =>
    async ({ url }: IncomingMessage, response: ServerResponse) => {
      const page = await (await fetch(`${net.host("r0").http}${url}/`)).json();
      response.end(JSON.stringify(edit(page as Packument)));
    };
  const withDist = (fields: object) => (page: Packument) => {
    for (const { dist } of Object.values(page.versions)) Object.assign(dist, fields);
    return page;
  };
  const faults = [
    [
      "a page for npm has the hash of an earlier build",
      /^\/repo\/@demo%2fthing$/,
      editedPage(withDist({ integrity: "sha512-AA==" })),
      /describes version 1.0.0 otherwise/,
    ],
    [
      "large files get 503",
      /^\/files\/large/,
      status(503),
      /own port.* works → .*sendfile = false/,
    ],
    [
      "a proxy refuses the lists of packages",
      /\/Packages\.gz$/,
      status(403),
      /Packages\.gz: HTTP 403/,
    ],
    [
      "a proxy refuses detached signatures",
      /\/Release\.gpg$/,
      status(403),
      /Release\.gpg: HTTP 403/,
    ],
    ["a proxy withholds files", /^\/files\//, status(451), /HTTP 451/],
    ["a tree is denied", /^\/repo\//, status(403), /HTTP 403.* → .*access rules/],
    ["an escaped name is not passed on", /%20/, status(400), /a b\+c: HTTP 400.* → .*unchanged/],
    [
      "a body is changed",
      /^\/files\/(news|a%20)/,
      (_, response) => void response.writeHead(200, { "smalti-height": 999 }).end("other"),
      /not the published ones/,
    ],
    [
      "a transfer breaks off",
      /^\/files\/large/,
      (_, response) =>
        void response
          .writeHead(200, { "content-length": 400_000 })
          .write("x", () => response.destroy()),
      /ECONNRESET.* → .*temporary files/,
    ],
    [
      "a cache keeps an old index",
      /InRelease/,
      (_, response) => void response.writeHead(200, { "smalti-height": 1 }).end("old"),
      /of height 1, not .* → purge the cache/,
    ],
    [
      "a cache keeps an old page for npm",
      /^\/repo\/@demo%2fthing$/,
      (_, response) => void response.writeHead(200, { "smalti-height": 1 }).end("{}"),
      /thing: the response is of height 1, not .* → purge the cache/,
    ],
    [
      "a page for npm has no height, and lacks a version",
      /^\/repo\/@demo%2fthing$/,
      (_, response) => void response.end('{"versions":{}}'),
      /does not list version 1.0.0.* → purge the cache/,
    ],
    [
      "a page for pip is another one",
      /\/simple\/demo\/$/,
      (_, response) => void response.end("<h1>demo</h1>"),
      /simple\/demo: it is not the published page/,
    ],
    [
      "a page for npm lists a version that is gone",
      /^\/repo\/@demo%2fthing$/,
      (_, response) => void response.end('{"versions":{"1.0.0":{},"2.0.0":{}}}'),
      /still lists version 2.0.0/,
    ],
    [
      "a page for npm has old tags",
      /^\/repo\/@demo%2fthing$/,
      editedPage((page) => ({ ...page, "dist-tags": {} })),
      /it has other tags/,
    ],
    [
      "a redirect removes the final slash of a page for pip",
      /\/simple\/demo\/$/,
      (_, response) =>
        void response.writeHead(301, { location: "/repo/simple/demo/index.html" }).end(),
      /removes its final slash/,
    ],
    [
      "a tarball is labelled as encoded",
      /\.tgz$/,
      (_, response) =>
        void response
          .writeHead(200, { "content-encoding": "gzip" })
          .end(npmOf("@demo/thing", "1.0.0")),
      /it has a Content-Encoding/,
    ],
    [
      "a page for pip has another media type",
      /\/simple\/demo\/$/,
      async ({ url }, response) =>
        void response.end(await (await fetch(`${net.host("r0").http}${url}`)).text()),
      /its Content-Type is missing, and pip needs text\/html.* → .*mime.types/,
    ],
    [
      "a proxy drops queries",
      /\/head\?/,
      async (_, response) =>
        void response.end(await (await fetch(net.host("r0").http + headEndpoint.url({}))).text()),
      /the query of a request has no effect.* → make the proxy pass queries on/,
    ],
    [
      "a redirect loops",
      /^\/files\/(news|a%20)/,
      ({ url }, response) => void response.writeHead(301, { location: url }).end(),
      /redirects in a loop/,
    ],
    [
      "npm is sent to another address",
      /^\/repo\/@demo%2fthing$/,
      editedPage(withDist({ tarball: "http://127.0.0.1:1/repo/@demo/thing/-/thing-1.0.0.tgz" })),
      /sends npm to http:\/\/127.0.0.1:1.* → set \[http\] external/,
    ],
    [
      "the proxy has a wrong port",
      /./,
      status(502),
      /runs and responds at (\S+), .* → make the proxy pass requests to \1/,
    ],
  ] as const satisfies readonly (readonly [string, RegExp, Parameters<typeof on>[1], RegExp])[];

  for (const [name, path, respond, expected] of faults)
    test(`it fails if ${name}`, async (t) => {
      writer.play(t, on(path, respond));
      const { code, text } = await writer.check();
      assert.match(text, expected);
      assert.notEqual(code, 0);
    });

  for (const program of ["curl", "pip", "npm", "Debian APT"])
    test(`it fails if a proxy refuses ${program}`, async (t) => {
      writer.play(
        t,
        ({ headers }, response) =>
          headers["user-agent"]?.startsWith(program) === true &&
          Boolean(response.writeHead(403).end()),
      );
      assert.match((await writer.check()).text, /downloads-fail.*HTTP 403.* → .*User-Agent/);
    });

  test("it accepts pages that a proxy compresses", async (t) => {
    let compressed = 0;
    writer.play(t, async ({ url, headers }, response) => {
      if (headers["accept-encoding"] !== "gzip" || url?.includes("/.or/")) return false;
      const own = await fetch(net.host("r0").http + url, {
        headers: { accept: `${headers.accept}` },
      });
      const labels = {
        "content-type": `${own.headers.get("content-type")}`,
        "content-encoding": "gzip",
      };
      compressed++;
      return Boolean(response.writeHead(200, labels).end(gzipSync(await own.bytes())));
    });
    assert.deepEqual([(await writer.check()).text, compressed > 1], ["", true]);
  });

  test("it prints what docs/operating/proxy.md shows", async (t) => {
    writer.play(t, on(/./, status(502)));
    const { stdout } = await smalti(["check"], { home: at("w0") });
    assertShown(new Page("docs/operating/proxy.md").next(), stdout);
  });

  test("no target passes with a response that its client could not use", async (t) => {
    await put(at("detached/dists/s/Release"), "SHA256:\n");
    await net.must("publish", at("detached"), "detached");
    t.after(() => net.must("rm", "detached", "--max-delete", "100%"));
    const trust = new EpochTrust({
      network: await loadGenesis(at("genesis.json")),
      verifier: new Ed25519Verifier(),
    });
    const client = new MirrorClient({ trust, servers: [proxy.url], marks: "none" });
    const head = await client.newestHead();
    const rules = await certifiedRules(trust, [proxy.url]);
    const { targets } = await survey({ client, head }, { rules });
    const wanted = targets.filter(({ kind }) => kind !== "deleted");
    assert.equal(new Set(wanted.map(({ kind }) => kind)).size, 5);
    const dist = { tarball: "http://127.0.0.1:1/repo/%40demo/thing/-/thing-1.0.0.tgz" };
    const misdirecting = JSON.stringify({
      "dist-tags": { latest: "1.0.0" },
      versions: { "1.0.0": { dist } },
    });
    const responses = [
      [200, ""],
      [200, "<h1>Welcome</h1>"],
      [200, "{}"],
      [200, misdirecting],
      [204, ""],
      [401, ""],
      [403, ""],
      [404, ""],
      [500, ""],
    ] as const;
    const url = await serveFor(t, (request, response) => {
      const [code, body] = responses[Number(request.url?.split("/")[1])] ?? [];
      response.writeHead(code ?? 500).end(body);
    });
    const passing = await Promise.all(
      responses.flatMap(([code, body], i) =>
        wanted.map(async (target) => {
          const { failure } = await download({ url: `${url}/${i}`, height: head.height }, target);
          return failure || (target.kind === "absent" && code === 404)
            ? []
            : [`${target.path}: ${code} ${body}`];
        }),
      ),
    );
    assert.deepEqual(passing.flat(), []);
  });

  test("it names a public URL that it has not tried", async () => {
    const own = net.host("r0").http;
    await editConfig(at("w0"), { http: { external: own } });
    await net.host("w0").end();
    await net.host("w0").start();
    const unaware = ["--genesis", at("genesis.json"), "--home", at("nowhere")];
    const { stdout } = await smalti(["check", ...unaware], { home: at("nowhere") });
    await editConfig(at("w0"), { http: { external: net.host("w0").http } });
    await net.host("w0").end();
    await net.host("w0").start();
    assert.match(stdout, new RegExp(`w0 names ${own} as its public URL`));
  });

  test("it warns if the time of an index does not advance", async (t) => {
    writer.play(
      t,
      on(/InRelease$/, async ({ url, headers }, response) => {
        const labels = { "last-modified": new Date(1000).toUTCString() };
        const text = await (await fetch(`${net.host("r0").http}${url}`)).text();
        response.writeHead(headers["if-modified-since"] ? 304 : 200, labels).end(text);
      }),
    );
    assert.match(
      (await writer.check()).text,
      /url-faulty.*its Last-Modified, .* is before its Date/,
    );
  });

  test("it fails if npm is sent to a server that has another file", async (t) => {
    const other = await serveFor(t, (_, response) => void response.end("<h1>Welcome</h1>"));
    const tarball = `${other}/repo/@demo/thing/-/thing-1.0.0.tgz`;
    writer.play(t, on(/^\/repo\/@demo%2fthing$/, editedPage(withDist({ tarball }))));
    assert.match(
      (await writer.check()).text,
      /downloads-fail.*it sends npm to .*not the published ones/,
    );
  });

  test("it warns if npm is sent to a registry for a tarball that the tree has", async (t) => {
    const tarball = "http://127.0.0.1:1/@demo/thing/-/thing-1.0.0.tgz";
    writer.play(t, on(/^\/repo\/@demo%2fthing$/, editedPage(withDist({ tarball }))));
    assert.match(
      (await writer.check()).text,
      /url-faulty.*although the tree has that tarball.*external/,
    );
  });

  test("it fails if a proxy refuses the POST requests of verifying clients", async (t) => {
    const { group } = await net.host("w0").status();
    const front = await serveFor(t, (request, response) =>
      request.method === "GET"
        ? passOn(request, response, proxy.url)
        : response.writeHead(403).end(),
    );
    const { text } = await writer.check(
      `${front}/#smalti=${group}`,
      "--genesis",
      at("genesis.json"),
    );
    assert.match(
      text,
      /downloads-fail.*a POST request gets HTTP 403.* → let the proxy pass on POST/,
    );
  });

  test("it warns of a limit on uploads", async (t) => {
    writer.play(
      t,
      ({ headers }, response) =>
        Number(headers["content-length"]) > 1e6 && Boolean(response.writeHead(413).end()),
    );
    assert.match((await writer.check()).text, /upload-refused.*client_max_body_size/);
  });

  test("it warns of a limit on the rate of requests", async (t) => {
    let count = 0;
    writer.play(
      t,
      ({ url }, response) =>
        url?.startsWith("/.smalti/") === false &&
        ++count % 15 === 0 &&
        Boolean(response.writeHead(429).end()),
    );
    assert.match(
      (await writer.check()).text,
      /url-faulty.*HTTP 429, but only at times.* → .*raise the rate/,
    );
  });

  test("it warns if one of two servers behind the URL lacks the files", async (t) => {
    let count = 0;
    writer.play(
      t,
      ({ url }, response) =>
        url?.startsWith("/.smalti/") === false &&
        ++count % 2 === 1 &&
        Boolean(response.writeHead(404).end()),
    );
    assert.match((await writer.check()).text, /HTTP 404.*only at times.* if several servers/);
  });

  test("a mild failure does not hide an outage", async (t) => {
    const refused = new Set<string>();
    writer.play(t, ({ url = "" }, response) => {
      const isFirst = url.startsWith("/repo/dists/") && refused.size < 2 && !refused.has(url);
      if (isFirst) refused.add(url);
      return (isFirst || url === "/files/large") && Boolean(response.writeHead(403).end());
    });
    const { code, text } = await writer.check();
    assert.match(text, /downloads-fail.*files\/large: HTTP 403/);
    assert.deepEqual([code, refused.size], [7, 2]);
  });

  test("the file of a link is downloaded as any other", async (t) => {
    const link = `${proxy.url}/files/news#smalti=${(await net.host("w0").status()).group}`;
    let refusals = 1;
    writer.play(
      t,
      ({ url }, response) =>
        url === "/files/news" && refusals-- > 0 && Boolean(response.writeHead(403).end()),
    );
    assert.equal((await writer.check(link)).text, "");
    refusals = Infinity;
    assert.match(
      (await writer.check(link)).text,
      /downloads-fail.*news: HTTP 403; on the own port/,
    );
  });

  test("it does not count a large file of which it has read only the beginning", async (t) => {
    await put(at("huge/file"), randomBytes(17 * 2 ** 20));
    await net.must("publish", at("huge"), "huge");
    t.after(() => net.must("rm", "huge", "--max-delete", "100%"));
    const { stdout } = await smalti(["check"], { home: at("w0") });
    assert.match(stdout, /not checked: 1 download from .* only the beginning of a large file/);
  });

  test("it does not credit a host with a download that another server delivers", async (t) => {
    const other = net.host("r0").http;
    writer.play(
      t,
      on(
        /^\/files\/large/,
        ({ url }, response) => void response.writeHead(307, { location: other + url }).end(),
      ),
    );
    const { stdout } = await smalti(["check"], { home: at("w0") });
    assert.match(stdout, /not checked: 1 download from .* redirects them to another server/);
  });

  test("a cache of the newest state does not choose what the downloads are compared with", async (t) => {
    const head = headEndpoint.url({});
    const cached = await (await fetch(proxy.url + head)).text();
    await writer.publish("newer than the cache");
    writer.play(t, ({ url }, response) => url === head && Boolean(response.end(cached)));
    const elsewhere = ["--genesis", at("genesis.json"), "--state", at("cached")];
    const { stdout } = await smalti(["check", ...elsewhere], { home: at("nowhere") });
    assert.match(stdout, /cannot download the newest state.*it is of height/);
  });

  test("it refuses a certificate that users would, although the environment allows any", async (t) => {
    needTools("openssl");
    const [key, cert] = [at("tls-key.pem"), at("tls-cert.pem")];
    const request = "req -x509 -newkey ed25519 -nodes -subj /CN=localhost".split(" ");
    await runTool("openssl", [...request, "-keyout", key, "-out", cert]);
    const server = createServer(
      { key: await readFile(key), cert: await readFile(cert) },
      (asked, response) => passOn(asked, response, proxy.url),
    );
    await once(server.listen(0, "127.0.0.1"), "listening");
    t.after(() => server.close().closeAllConnections());
    const url = `https://localhost:${(server.address() as AddressInfo).port}`;
    const env = { NODE_TLS_REJECT_UNAUTHORIZED: "0" };
    const { stdout } = await smalti(["check", "--from", proxy.url, url], { home: at("w0"), env });
    assert.match(stdout, /SELF_SIGNED_CERT/);
    const ofLink = await smalti(["check", `${url}/files/#smalti=${"0".repeat(64)}`], { env });
    assert.match(ofLink.stderr, /send its whole certificate chain/);
    writer.play(
      t,
      on(
        /InRelease$/,
        ({ url: path }, response) =>
          void response.writeHead(301, { location: `http://localhost:1${path}` }).end(),
      ),
    );
    const trusting = { home: at("w0"), env: { NODE_EXTRA_CA_CERTS: cert } };
    assert.match((await smalti(["check", "--from", url], trusting)).stdout, /redirects from HTTPS/);
  });

  test("it downloads from below the directory of a link", async (t) => {
    for (let i = 0; i < 60; i++) await put(at(`many/d${i}/file`), `${i}`);
    await net.must("publish", at("many"), "many");
    t.after(() => net.must("rm", "many", "--max-delete", "100%"));
    writer.play(t, on(/^\/many\/d7\//, status(403)));
    const link = `${proxy.url}/many/d7/#smalti=${(await net.host("w0").status()).group}`;
    assert.match((await writer.check(link)).text, /downloads-fail.*many\/d7\/file: HTTP 403/);
  });

  test("it ignores no part of a link", async () => {
    const { group } = await net.host("w0").status();
    const textFor = async (path: string): Promise<string> =>
      (await writer.check(`${proxy.url}/${path}#smalti=${group}`)).text;
    assert.equal(await textFor("files/"), "");
    assert.match(await textFor("files/none"), /downloads-fail: files\/none is not published/);
    assert.match(await textFor("@-7d/files/"), /not-probed: .* names an earlier state/);
  });

  test("audit fails if only signed requests succeed", async (t) => {
    writer.play(
      t,
      ({ url, headers }, response) =>
        url === "/files/large" &&
        !headers["accept-signature"] &&
        Boolean(response.writeHead(503).end()),
    );
    const { code, stdout } = await net.run("audit", proxy.url, "--full");
    assert.deepEqual([code, /missing files\/large: HTTP 503/.test(stdout)], [7, true]);
  });
});
