// Tier: ci
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdtemp, readdir, readFile, rename, rm } from "node:fs/promises";
import type { IncomingMessage, ServerResponse } from "node:http";
import { createServer } from "node:https";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, type TestContext, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { gzipSync } from "node:zlib";
import { download } from "../../../src/app/client/check/downloads.ts";
import { survey } from "../../../src/app/client/check/survey.ts";
import { certifiedRules } from "../../../src/app/client/health/index.ts";
import { EpochTrust, MirrorClient } from "../../../src/app/client/verify/index.ts";
import { createTestnet } from "../../../src/app/host/setup/index.ts";
import { headEndpoint } from "../../../src/app/shared/api/index.ts";
import type { HealthFinding } from "../../../src/app/shared/health/index.ts";
import { dearmour } from "../../../src/app/shared/signatures/index.ts";
import { loadGenesis } from "../../../src/app/shared/trust-files/index.ts";
import { Ed25519Verifier } from "../../../src/core/crypto/index.ts";
import { put, sha } from "../../support/clients/ecosystem.ts";
import { debOf, npmOf, wheelOf } from "../../support/clients/package-files.ts";
import { assertShown, Page } from "../../support/clients/page.ts";
import { editConfig } from "../../support/hosts/edit-config.ts";
import { Net, smalti, until } from "../../support/hosts/net.ts";
import { serveStatic } from "../../support/http/download-site.ts";
import { HostileServer, on } from "../../support/http/hostile-server.ts";
import { passOn, serveFor } from "../../support/http/local-server.ts";
import { needTools, runTool } from "../../support/tools.ts";

describe("check follows the paths of users", () => {
  let net: Net;
  /** It is at the writer's public URL. */
  let proxy: HostileServer;
  let trick: HostileServer["trick"] | undefined;
  const at = (...names: string[]): string => join(net.directory, ...names);

  before(async () => {
    const directory = await mkdtemp(join(tmpdir(), "smalti-paths-"));
    // The writer listens on the port of a reader that is never started.
    net = new Net(
      await createTestnet({ directory, writers: 1, readers: 1, logLevel: "info" }),
      directory,
    );
    const [writer, spare] = [net.host("w0"), net.host("r0")];
    proxy = await HostileServer.open(spare.http, Number(new URL(writer.http).port));
    proxy.trick = async (request, response) => {
      if (!(await trick?.(request, response))) passOn(request, response, spare.http);
      return true;
    };
    await editConfig(at("w0"), {
      http: { listen: new URL(spare.http).host, external: writer.http, sendfile: true },
    });
    await rm(at("r0"), { recursive: true });
    await writer.start();
    await net.must("key", "create", "archive");
    await net.must("key", "sign", "archive", "repo/dists/*/Release");
    await put(at("in/1.deb"), debOf("demo", "1"));
    await put(at("in/1.tgz"), npmOf("@demo/thing", "1.0.0"));
    const wheel = at("in/demo-2.0+cpu-py3-none-any.whl");
    await put(wheel, wheelOf("demo", "2.0+cpu"));
    await net.must("add", "repo", at("in/1.deb"), at("in/1.tgz"), wheel);
    await put(at("files/large"), randomBytes(400_000));
    await publish("first");
  });
  after(async () => {
    await net?.stop();
    await proxy?.close();
  });

  /** Makes the proxy misbehave during a test. */
  function play(t: TestContext, fault: HostileServer["trick"]): void {
    trick = fault;
    t.after(() => {
      trick = undefined;
    });
  }

  async function publish(text: string): Promise<void> {
    await put(at("files/news"), text);
    // The only name of its kind is in every sample.
    await put(at("files/a b+c"), text);
    await net.must("publish", at("files"), "files", "--checksum");
  }

  async function check(...args: string[]) {
    const { code, stdout, stderr } = await smalti(["check", "-o", "json", ...args], {
      home: at("w0"),
    });
    assert.notEqual(stdout, "", stderr);
    const { problems, notes, mirrors } = JSON.parse(stdout);
    const findings: HealthFinding[] = [...problems, ...notes].filter(
      ({ severity }) => severity !== "note",
    );
    const text = findings
      .map(({ code: name, why, next }) => `${name}: ${why} → ${next}`)
      .join("\n");
    return { code, text, mirrors };
  }

  const untilHealthy = (): Promise<void> =>
    until(async () => (await check("--strict")).code === 0, 60_000, "check passes");

  test("without a fault, it is healthy", untilHealthy);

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
      await publish(`before ${height}`);
      play(t, async ({ url }, response) => {
        if (!url?.includes("%20")) return false;
        await publish(`during ${height}`);
        return Boolean(response.writeHead(200, { "smalti-height": height }).end("other"));
      });
      const checked = await smalti(["check"], { home: at("w0") });
      assert.match(checked.stdout, expected);
      assert.equal(checked.code, code);
    }
  });

  const status = (code: number) => (_: IncomingMessage, response: ServerResponse) =>
    void response.writeHead(code).end();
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
      play(t, on(path, respond));
      const { code, text } = await check();
      assert.match(text, expected);
      assert.notEqual(code, 0);
    });

  for (const program of ["curl", "pip", "npm", "Debian APT"])
    test(`it fails if a proxy refuses ${program}`, async (t) => {
      play(
        t,
        ({ headers }, response) =>
          headers["user-agent"]?.startsWith(program) === true &&
          Boolean(response.writeHead(403).end()),
      );
      assert.match((await check()).text, /downloads-fail.*HTTP 403.* → .*User-Agent/);
    });

  test("it accepts pages that a proxy compresses", async (t) => {
    let compressed = 0;
    play(t, async ({ url, headers }, response) => {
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
    assert.deepEqual([(await check()).text, compressed > 1], ["", true]);
  });

  test("it fails if npm cannot use a static mirror", async (t) => {
    await net.must("export", at("npm-www"), "--tree", "repo");
    const server = await serveStatic(at("npm-www"));
    t.after(() => server.close());
    const link = `${server.url}/repo/#smalti=${(await net.host("w0").status()).group}`;
    assert.match((await check(link)).text, /downloads-fail.*HTTP 404 → .*--external/);
  });

  test("it prints what docs/operating/proxy.md shows", async (t) => {
    play(t, on(/./, status(502)));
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
    play(
      t,
      on(/InRelease$/, async ({ url, headers }, response) => {
        const labels = { "last-modified": new Date(1000).toUTCString() };
        const text = await (await fetch(`${net.host("r0").http}${url}`)).text();
        response.writeHead(headers["if-modified-since"] ? 304 : 200, labels).end(text);
      }),
    );
    assert.match((await check()).text, /url-faulty.*its Last-Modified, .* is before its Date/);
  });

  test("it fails if npm is sent to a server that has another file", async (t) => {
    const other = await serveFor(t, (_, response) => void response.end("<h1>Welcome</h1>"));
    const tarball = `${other}/repo/@demo/thing/-/thing-1.0.0.tgz`;
    play(t, on(/^\/repo\/@demo%2fthing$/, editedPage(withDist({ tarball }))));
    assert.match((await check()).text, /downloads-fail.*it sends npm to .*not the published ones/);
  });

  test("it warns if npm is sent to a registry for a tarball that the tree has", async (t) => {
    const tarball = "http://127.0.0.1:1/@demo/thing/-/thing-1.0.0.tgz";
    play(t, on(/^\/repo\/@demo%2fthing$/, editedPage(withDist({ tarball }))));
    assert.match((await check()).text, /url-faulty.*although the tree has that tarball.*external/);
  });

  test("it fails if a proxy refuses the POST requests of verifying clients", async (t) => {
    const { group } = await net.host("w0").status();
    const front = await serveFor(t, (request, response) =>
      request.method === "GET"
        ? passOn(request, response, proxy.url)
        : response.writeHead(403).end(),
    );
    const { text } = await check(`${front}/#smalti=${group}`, "--genesis", at("genesis.json"));
    assert.match(
      text,
      /downloads-fail.*a POST request gets HTTP 403.* → let the proxy pass on POST/,
    );
  });

  test("it warns of a limit on uploads", async (t) => {
    play(
      t,
      ({ headers }, response) =>
        Number(headers["content-length"]) > 1e6 && Boolean(response.writeHead(413).end()),
    );
    assert.match((await check()).text, /upload-refused.*client_max_body_size/);
  });

  test("it warns of a limit on the rate of requests", async (t) => {
    let count = 0;
    play(
      t,
      ({ url }, response) =>
        url?.startsWith("/.smalti/") === false &&
        ++count % 15 === 0 &&
        Boolean(response.writeHead(429).end()),
    );
    assert.match(
      (await check()).text,
      /url-faulty.*HTTP 429, but only at times.* → .*raise the rate/,
    );
  });

  test("it warns if one of two servers behind the URL lacks the files", async (t) => {
    let count = 0;
    play(
      t,
      ({ url }, response) =>
        url?.startsWith("/.smalti/") === false &&
        ++count % 2 === 1 &&
        Boolean(response.writeHead(404).end()),
    );
    assert.match((await check()).text, /HTTP 404.*only at times.* if several servers/);
  });

  test("a mild failure does not hide an outage", async (t) => {
    const refused = new Set<string>();
    play(t, ({ url = "" }, response) => {
      const isFirst = url.startsWith("/repo/dists/") && refused.size < 2 && !refused.has(url);
      if (isFirst) refused.add(url);
      return (isFirst || url === "/files/large") && Boolean(response.writeHead(403).end());
    });
    const { code, text } = await check();
    assert.match(text, /downloads-fail.*files\/large: HTTP 403/);
    assert.deepEqual([code, refused.size], [7, 2]);
  });

  test("the file of a link is downloaded as any other", async (t) => {
    const link = `${proxy.url}/files/news#smalti=${(await net.host("w0").status()).group}`;
    let refusals = 1;
    play(
      t,
      ({ url }, response) =>
        url === "/files/news" && refusals-- > 0 && Boolean(response.writeHead(403).end()),
    );
    assert.equal((await check(link)).text, "");
    refusals = Infinity;
    assert.match((await check(link)).text, /downloads-fail.*news: HTTP 403; on the own port/);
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
    play(
      t,
      on(
        /^\/files\/large/,
        ({ url }, response) => void response.writeHead(307, { location: other + url }).end(),
      ),
    );
    const { stdout } = await smalti(["check"], { home: at("w0") });
    assert.match(stdout, /not checked: 1 download from .* redirects them to another server/);
  });

  test("it takes the records of removed versions for no package", async () => {
    await put(at("in/gone.tgz"), npmOf("gone", "1.0.0"));
    await net.must("add", "once", at("in/gone.tgz"));
    await net.must("rm", "once/gone", "--max-delete", "100%");
    assert.equal((await check()).text, "");
  });

  test("a cache of the newest state does not choose what the downloads are compared with", async (t) => {
    const head = headEndpoint.url({});
    const cached = await (await fetch(proxy.url + head)).text();
    await publish("newer than the cache");
    play(t, ({ url }, response) => url === head && Boolean(response.end(cached)));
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
    play(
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
    play(t, on(/^\/many\/d7\//, status(403)));
    const link = `${proxy.url}/many/d7/#smalti=${(await net.host("w0").status()).group}`;
    assert.match((await check(link)).text, /downloads-fail.*many\/d7\/file: HTTP 403/);
  });

  test("a static mirror in --from that is behind what this client has seen is no rollback", async (t) => {
    await net.must("export", at("lagging"), "--tree", "files");
    const server = await serveStatic(at("lagging"));
    t.after(() => server.close());
    await publish("not exported");
    await check("--state", at("seen"));
    const [{ height, newest }] = (await check("--state", at("seen"), "--from", server.url)).mirrors;
    assert.equal(newest - height, 1);
  });

  test("it ignores no part of a link", async () => {
    const { group } = await net.host("w0").status();
    const textFor = async (path: string): Promise<string> =>
      (await check(`${proxy.url}/${path}#smalti=${group}`)).text;
    assert.equal(await textFor("files/"), "");
    assert.match(await textFor("files/none"), /downloads-fail: files\/none is not published/);
    assert.match(await textFor("@-7d/files/"), /not-probed: .* names an earlier state/);
  });

  test("it reports an import until that succeeds again", async () => {
    const importing = (source: string) =>
      smalti(["import", "dir", at(source), "copy", "--key", net.testnet.publisherKey], {
        home: at("w0"),
      });
    await importing("absent");
    assert.match((await check()).text, /import-failing: the last import into copy/);
    await importing("files");
    assert.equal((await check()).text, "");
  });

  test("audit fails if only signed requests succeed", async (t) => {
    play(
      t,
      ({ url, headers }, response) =>
        url === "/files/large" &&
        !headers["accept-signature"] &&
        Boolean(response.writeHead(503).end()),
    );
    const { code, stdout } = await net.run("audit", proxy.url, "--full");
    assert.deepEqual([code, /missing files\/large: HTTP 503/.test(stdout)], [7, true]);
  });

  const release = (fields: string): string =>
    `Suite: stable\n${fields}SHA256:\n ${"0".repeat(64)} 1 main/binary-all/Packages\n`;
  for (const [name, files, expected] of [
    [
      "has expired",
      { "dists/stable/Release": release("Valid-Until: Sat, 01 Jan 2000 00:00:00 UTC\n") },
      /expired at 2000/,
    ],
    [
      "is dated ahead",
      { "dists/stable/Release": release("Date: Fri, 01 Jan 2100 00:00:00 UTC\n") },
      /in the future/,
    ],
    [
      "lists another index",
      { "dists/stable/Release": release(""), "dists/stable/main/binary-all/Packages": "x" },
      /Packages, which has other content/,
    ],
  ] as const)
    test(`it fails if a Release ${name}`, async (t) => {
      const directory = await mkdtemp(at("archive-"));
      for (const [path, text] of Object.entries(files)) await put(join(directory, path), text);
      await net.must("publish", directory, "own");
      t.after(() => net.must("rm", "own/dists", "--max-delete", "100%"));
      const { code, text } = await check();
      assert.match(text, expected);
      assert.equal(code, 7);
    });

  const packument = (dist: object): string =>
    JSON.stringify({ "dist-tags": { latest: "1.0.0" }, versions: { "1.0.0": { dist } } });
  for (const [name, files, expected] of [
    [
      "pip has another hash",
      { "simple/p/index.html": `<a href="../../p.whl#sha256=${"0".repeat(64)}">`, "p.whl": "x" },
      /index-refused: pip refuses .*own\/p.whl, which has other content/,
    ],
    [
      "pip has a link from the root of the server",
      { "simple/p/index.html": '<a href="/p.whl">', "p.whl": "x" },
      /index-doubtful: pip .* it lists p.whl, which is not published/,
    ],
    [
      "pip announces metadata that is missing",
      { "simple/p/index.html": '<a href="../../p.whl" data-core-metadata="true">', "p.whl": "x" },
      /index-doubtful: pip .*p.whl.metadata, which is not published/,
    ],
    [
      "pip lies where pip does not look",
      { "simple/P_q/index.html": "" },
      /index-refused: pip .* requests that project as own\/simple\/p-q/,
    ],
    [
      "npm is too large to check",
      { "p/index.json": packument({ note: "x".repeat(9e6) }), "p/-/p.tgz": "x" },
      /index-unverified: npm .* own\/p: its page is too large/,
    ],
    [
      "npm has another hash",
      {
        "p/index.json": packument({ tarball: "http://a.example/p.tgz", integrity: "sha512-AA==" }),
        "p/-/p.tgz": "x",
      },
      /index-refused: npm refuses .*p.tgz, which has other content/,
    ],
    [
      "npm names a tarball that is missing",
      {
        "p/index.json": packument({ tarball: "http://127.0.0.1:1/own/p/-/new.tgz" }),
        "p/-/p.tgz": "x",
      },
      /index-doubtful: npm .*new.tgz, which is not published/,
    ],
  ] as const)
    test(`it notices if a page for ${name}`, async (t) => {
      const directory = await mkdtemp(at("pages-"));
      for (const [path, text] of Object.entries(files)) await put(join(directory, path), text);
      await net.must("publish", directory, "own");
      t.after(() => net.must("rm", "own", "--max-delete", "100%"));
      assert.match((await check()).text, expected);
    });

  test("a date without a zone is in UTC, wherever the check runs", async (t) => {
    const [, weekday, day, month, year, time] =
      /(\w+), (\d+) (\w+) (\d+) (\S+)/.exec(new Date(Date.now() - 7_200_000).toUTCString()) ?? [];
    await put(
      at("zoned/dists/stable/Release"),
      release(`Valid-Until: ${weekday} ${month} ${day} ${time} ${year}\n`),
    );
    await net.must("publish", at("zoned"), "zoned");
    t.after(() => net.must("rm", "zoned", "--max-delete", "100%"));
    const { stdout } = await smalti(["check"], {
      home: at("w0"),
      env: { TZ: "America/Los_Angeles" },
    });
    assert.match(stdout, /it expired at/);
  });

  test("it requires the index that the marker of a repository implies", async (t) => {
    await put(at("bare/el9/.smalti-packages/rpm"), "");
    await net.must("publish", at("bare"), "bare");
    t.after(() => net.must("rm", "bare", "--max-delete", "100%"));
    assert.match((await check()).text, /dnf finds no usable repomd.xml in bare\/el9\/repodata/);
  });

  test("it verifies an index with the published key", async () => {
    await net.must("key", "create", "other");
    for (const [name, code] of [
      ["other", 7],
      ["archive", 0],
    ] as const) {
      await put(at("key/key.asc"), await net.must("key", "show", name));
      await net.must("publish", at("key"), "repo", "--checksum");
      const checked = await check();
      assert.equal(checked.code, code, checked.text);
    }
  });

  test("it fails if key.asc has no armour", async (t) => {
    const publishKey = async (bytes: string | Uint8Array): Promise<void> => {
      await put(at("key/key.asc"), bytes);
      await net.must("publish", at("key"), "repo", "--checksum");
    };
    const armoured = await net.must("key", "show", "archive");
    t.after(() => publishKey(armoured));
    await publishKey(dearmour(armoured, "PUBLIC KEY BLOCK"));
    assert.match((await check()).text, /key.asc is no public key in ASCII armour/);
  });

  test("it fails if a list of packages is taken down", async (t) => {
    const list = "Package: withheld\n";
    await put(at("held/Packages"), list);
    await put(
      at("held/Release"),
      `SHA256:\n ${sha("sha256", Buffer.from(list))} ${list.length} Packages\n`,
    );
    await net.must("publish", at("held"), "held");
    await net.must("takedown", "held/Packages", "--reason", "test");
    const { text } = await check();
    t.after(() => net.must("rm", "held", "--max-delete", "100%"));
    assert.match(text, /index-refused.*Packages, which is taken down/);
    const link = `${proxy.url}/held/Packages#smalti=${(await net.host("w0").status()).group}`;
    assert.match((await check(link)).text, /downloads-fail: held\/Packages is taken down/);
  });

  test("it takes the link of a static mirror, and reports its lag and its faults", async (t) => {
    await net.must("export", at("www"), "--tree", "files");
    const server = await serveStatic(at("www"));
    t.after(() => server.close());
    const link = `${server.url}/files/#smalti=${(await net.host("w0").status()).group}`;
    assert.equal((await check(link, "--strict")).code, 0);
    const whole = await smalti(["check", link.replace("/files/", "/")], { home: at("w0") });
    assert.match(whole.stdout, /not checked: trees that .* does not export.*\brepo\b/);
    await net.must("publish", at("in"), "unrelated");
    assert.equal((await check(link)).mirrors[0].behindS, 0, "it lacks no update of its own tree");
    await publish("second");
    const [{ height, newest }] = (await check(link)).mirrors;
    assert.equal(newest - height, 2);
    play(t, ({ url }) => url?.includes("/head") === true && sleep(900, false));
    assert.equal((await check(link)).mirrors[0].newest, newest, "it waits for a slow writer");
    trick = undefined;
    await put(at("www/files/a b+c"), "second");
    play(t, ({ url }) => url?.includes("/head") === true && sleep(900, false));
    assert.match((await check(link)).text, /not-probed.* is not the file that it proves/);
    trick = undefined;
    await net.must("export", at("www"), "--tree", "files");
    await rename(at("www/.smalti/packs"), at("packs"));
    assert.match((await check(link)).text, /downloads-fail: verifying clients cannot use/);
    await rename(at("packs"), at("www/.smalti/packs"));
    await rm(at("www/files/large"));
    assert.match((await check(link)).text, /downloads-fail.*large: HTTP 404/);
  });

  test("only an update excuses a static mirror, and none breaks a transfer", async (t) => {
    const exportAgain = () => net.must("export", at("busy"), "--tree", "files");
    await exportAgain();
    const server = await serveStatic(at("busy"));
    t.after(() => server.close());
    let fault: HostileServer["trick"] | undefined;
    const front = await serveFor(t, async (request, response) => {
      if (!(await fault?.(request, response))) passOn(request, response, server.url);
    });
    const link = `${front}/files/news#smalti=${(await net.host("w0").status()).group}`;
    fault = async ({ url }) => {
      if (url !== "/files/news") return false;
      fault = undefined;
      await publish("during the check");
      await exportAgain();
      return false;
    };
    assert.equal((await check(link)).text, "");
    await publish("not exported yet");
    fault = on(/^\/files\/news/, (_, response) => void response.destroy());
    assert.match((await check(link)).text, /downloads-fail.*news: ECONNRESET/);
    fault = on(/\/packs\//, status(404));
    assert.match(
      (await check(link, "--from", front)).text,
      /downloads-fail: verifying clients cannot use/,
    );
  });

  test("an export drops a deleted InRelease at once, and check notices one that stays", async (t) => {
    const suite = at("flat-www/flat");
    await put(at("flat/Release"), "SHA256:\n");
    await put(at("flat/InRelease"), "old");
    for (const _ of [1, 2]) {
      await net.must("publish", at("flat"), "flat", "--delete", "--max-delete", "100%");
      await net.must("export", at("flat-www"), "--tree", "flat");
      await rm(at("flat/InRelease"), { force: true });
    }
    t.after(() => net.must("rm", "flat", "--max-delete", "100%"));
    assert.deepEqual(await readdir(suite), ["Release"]);
    await put(join(suite, "InRelease"), "old");
    const server = await serveStatic(at("flat-www"));
    t.after(() => server.close());
    const link = `${server.url}/flat/#smalti=${(await net.host("w0").status()).group}`;
    assert.match((await check(link)).text, /InRelease: it is not published/);
  });

  test("it reports an expired grant, as publish does", async () => {
    const key =
      (await net.must("keys", "gen", "publisher", "--out", at("job.json"))).match(
        /[0-9a-f]{64}/,
      )?.[0] ?? "";
    await net.must("publisher", "grant", key, "job", "--until", "1s");
    await until(async () => /grant-expired/.test((await check()).text), 30_000, "it has expired");
    assert.match(
      (await net.run("publish", at("key"), "job", "--key", at("job.json"))).stderr,
      /expired at/,
    );
    await net.must("publisher", "revoke", key);
    await untilHealthy();
  });

  test("it tells deleted content from a full disk, and the host logs when that begins", async () => {
    const large = at("w0/data/blobs/large");
    for (const name of await readdir(large)) await rm(join(large, name), { recursive: true });
    const { text } = await check();
    assert.match(text, /volume-gone/);
    assert.doesNotMatch(text, /disk-full/);
    await until(
      () => /volume-gone.*a finding begins|a finding begins.*volume-gone/.test(net.host("w0").log),
      30_000,
      "it is logged",
    );
    await net.host("w0").end();
    await put(join(large, ".volume"), "");
    await net.host("w0").start();
    const pages = (await readdir(at())).filter((name) => name.startsWith("pages-"));
    for (const tree of ["files", "huge", ...pages])
      await smalti(["blobs", "seed", at(tree)], { home: at("w0") });
    await smalti(["fsck", "--repair"], { home: at("w0") });
    await untilHealthy();
  });

  test("it says why a host has ended", async () => {
    await net.host("w0").end();
    await put(at("w0/config/genesis.json"), "{");
    await smalti(["start"], { home: at("w0") });
    const { stdout } = await net.run("check");
    assert.match(stdout, /does not run, and its last error was: .*genesis/);
  });
});
