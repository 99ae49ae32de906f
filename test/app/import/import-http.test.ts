// Tier: quick
import assert from "node:assert/strict";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import {
  createServer,
  type IncomingMessage,
  request,
  type Server,
  type ServerResponse,
} from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { gzipSync } from "node:zlib";
import { scanDirectory } from "../../../src/app/client/local/index.ts";
import { directoryPage } from "../../../src/app/host/gateway/pages/listing.ts";
import { openSource, savedLogin } from "../../../src/app/shared/import/index.ts";
import { loginIn } from "../../../src/app/shared/import/netrc.ts";
import { proxyOf } from "../../../src/app/shared/import/proxy.ts";
import type { Digest } from "../../../src/core/base/index.ts";
import { serveFor } from "../../support/http/local-server.ts";
import { tier } from "../../support/scope.ts";

type Handler = (request: IncomingMessage, response: ServerResponse) => void;

const page = (...hrefs: readonly string[]): string =>
  `<!doctype html><html><body>${hrefs.map((href) => `<a href="${href}">x</a>`).join("\n")}</body></html>`;
const html = { "content-type": "text/html; charset=utf-8" };

describe("what web servers answer", () => {
  let work: string;
  let server: Server;
  let handler: Handler;
  let url: string;
  let count = 0;

  before(async () => {
    work = await mkdtemp(join(tmpdir(), "smalti-web-"));
    server = createServer((request, response) => handler(request, response));
    await new Promise<void>((done) => server.listen(0, "127.0.0.1", done));
    url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  });
  after(async () => {
    server.closeAllConnections();
    await new Promise((done) => server.close(done));
    await rm(work, { recursive: true, force: true });
  });

  /** Imports a site whose listing has the file `f`, and returns what it got and said. */
  async function imported(
    answer: Handler,
    { listing = page("f"), at = url }: { listing?: string; at?: string } = {},
  ) {
    handler = (request, response) => {
      if (request.url === "/") response.writeHead(200, html).end(listing);
      else answer(request, response);
    };
    const notes: string[] = [];
    const omitted: string[] = [];
    const source = await openSource({ kind: "http", url: at });
    const tree = await source.fetch(join(work, String(count++)), {
      onNote: (text) => notes.push(text),
      onOmitted: (path, why) => omitted.push(`${path}: ${why}`),
    });
    const text = await readFile(join(tree, "f"), "utf8").catch(() => undefined);
    return { text, notes, omitted, paths: [...(await scanDirectory(tree)).keys()] };
  }

  /** Serves a text with ranges, and breaks each connection after some bytes. Returns the requested offsets. */
  function breaking(
    text: () => string,
    { bytes, headers }: { bytes: () => number; headers: () => Record<string, string> },
  ): { answer: Handler; offsets: number[] } {
    const offsets: number[] = [];
    const answer: Handler = (request, response) => {
      if (request.method === "HEAD") return void response.end();
      const isSame = Object.values(headers()).includes(String(request.headers["if-range"]));
      const from = isSame ? Number(/\d+/.exec(request.headers.range ?? "0")) : 0;
      const [{ length }, part] = [text(), text().slice(from, from + bytes())];
      offsets.push(from);
      if (part === "") return void response.writeHead(400).end();
      response.writeHead(from > 0 ? 206 : 200, {
        ...headers(),
        "content-length": length - from,
        ...(from > 0 && { "content-range": `bytes ${from}-${length - 1}/${length}` }),
      });
      if (from + part.length === length) response.end(part);
      else response.write(part, () => request.socket.end());
    };
    return { answer, offsets };
  }

  test(
    "a file is resumed for as long as bytes arrive, by its tag or its date",
    tier("ci"),
    async () => {
      for (const headers of [{ etag: '"1"' }, { "last-modified": new Date(0).toUTCString() }]) {
        const { answer, offsets } = breaking(() => "abcdefghijkl", {
          bytes: () => 2,
          headers: () => headers,
        });
        assert.equal((await imported(answer)).text, "abcdefghijkl");
        assert.deepEqual(offsets, [0, 2, 4, 6, 8, 10]);
      }
    },
  );

  test("the next run resumes a file, unless it has changed", tier("ci"), async () => {
    for (const [later, resumedAt] of [
      ["abcdef", [2]],
      ["uvwxyz", [0, 0]],
    ] as const) {
      let [text, budgets] = ["abcdef", [2, 0]];
      const { answer, offsets } = breaking(() => text, {
        bytes: () => budgets.shift() ?? 9,
        headers: () => ({ etag: `"${text}"` }),
      });
      await assert.rejects(imported(answer), /HTTP 400/);
      [text, budgets] = [later, []];
      count--;
      assert.equal((await imported(answer)).text, later);
      assert.deepEqual(offsets, [0, 2, ...resumedAt]);
    }
  });

  test(
    "a resumed file has the length and the version of its first response",
    tier("ci"),
    async () => {
      const now = new Date().toUTCString();
      for (const { headers, range, part, expected } of [
        // The rest is cut short, is of another length, or follows a version that may have changed within its second.
        { headers: {}, range: "2-5/6", part: "cd", expected: "abcdef" },
        { headers: {}, range: "2-6/7", part: "XXXXX", expected: "abcdef" },
        {
          headers: { "last-modified": now, date: now },
          range: "2-5/6",
          part: "XXXX",
          expected: "abcdef",
        },
      ]) {
        let requests = 0;
        const { text } = await imported((request, response) => {
          const common = { ...headers, etag: '"1"', connection: "close" };
          if (++requests === 1)
            response
              .writeHead(200, { ...common, "content-length": 6 })
              .write("ab", () => request.socket.end());
          else if (requests === 2 && request.headers.range)
            response.writeHead(206, { ...common, "content-range": `bytes ${range}` }).end(part);
          else response.writeHead(200, common).end("abcdef");
        });
        assert.equal(text, expected, range);
      }
    },
  );

  test("a server may close each connection before its response has been read", async () => {
    const names = Array.from({ length: 30 }, (_, i) => `f${i}`);
    const closing: Handler = ({ socket }) =>
      void socket.end(`HTTP/1.0 200 OK\r\nContent-Length: 100000\r\n\r\n${"x".repeat(100_000)}`);
    const { text, paths } = await imported(closing, { listing: page("f", ...names) });
    assert.deepEqual([text?.length, paths.length], [100_000, 31]);
  });

  test("the page of a redirect is never taken for the file", async () => {
    const moved: Handler = (request, response) =>
      void response.writeHead(302, { location: `${request.url}0` }).end("moved here");
    await assert.rejects(imported(moved), /more than 5 redirects/);
    const choices: Handler = (_, response) => void response.writeHead(300).end("choose");
    await assert.rejects(imported(choices), /HTTP 300 without a valid Location/);
    for (const status of [202, 204, 206, 226])
      await assert.rejects(
        imported((_, response) => void response.writeHead(status).end()),
        new RegExp(`HTTP ${status}`),
      );
  });

  test("a redirect leads to the file, also relative to the last address", async () => {
    const { text } = await imported((request, response) => {
      const next = { "/f": "a/b", "/a/b": "c" }[request.url ?? ""];
      if (next === undefined) response.end(request.url);
      else response.writeHead(307, { location: next }).end("moved");
    });
    assert.equal(text, "/a/c");
  });

  const whole = "0123456789".repeat(2000);
  const half = whole.slice(0, 10_000);

  /** Sends half of the file, then closes the connection. */
  const breaksOff = (response: ServerResponse, tag: string | undefined): void => {
    const headers = { "content-length": whole.length, ...(tag === undefined ? {} : { etag: tag }) };
    response.writeHead(200, headers);
    response.write(half, () => void response.socket?.end());
  };

  test("a broken transfer goes on where it ended", tier("ci"), async () => {
    // More than all buffers on the way hold, so that the client has read a part when the connection ends.
    const large = Buffer.from("0123456789".repeat(3_200_000));
    const starts: number[] = [];
    const { text } = await imported((request, response) => {
      const start = Number(/\d+/.exec(request.headers.range ?? "0")?.[0]);
      starts.push(start);
      const length = { "content-length": large.length - start, etag: '"1"' };
      if (start === 0) {
        response.writeHead(200, length);
        response.write(large.subarray(0, 16_000_000), () => void response.socket?.end());
        return;
      }
      assert.equal(request.headers["if-range"], '"1"');
      const range = `bytes ${start}-${large.length - 1}/${large.length}`;
      response.writeHead(206, { ...length, "content-range": range }).end(large.subarray(start));
    });
    assert.ok(text === large.toString(), "the content is whole");
    assert.equal(starts.length, 2);
    assert.ok((starts[1] ?? 0) > 0);
  });

  test("a part that the server no longer has is no end of the transfer", async () => {
    const large = "0123456789".repeat(3_200_000);
    let asked = 0;
    const { text } = await imported((request, response) => {
      if (request.headers.range !== undefined) response.writeHead(416).end();
      else if (asked++ > 0) response.end("short now");
      else {
        response.writeHead(200, { "content-length": large.length, etag: '"1"' });
        response.write(large.slice(0, 16_000_000), () => void response.socket?.end());
      }
    });
    assert.equal(text, "short now");
  });

  test("what a server compresses unasked is decoded, unless its name says that it is stored so", async () => {
    const gzip = gzipSync("plain");
    const { text } = await imported((_, response) =>
      response.writeHead(200, { "content-encoding": "gzip" }).end(gzip),
    );
    assert.equal(text, "plain");
    handler = (request, response) => {
      if (request.url === "/") response.writeHead(200, html).end(page("f.gz"));
      else if (request.url === "/f.gz") response.writeHead(302, { location: "/blob/1" }).end();
      else response.writeHead(200, { "content-encoding": "x-gzip" }).end(gzip);
    };
    const source = await openSource({ kind: "http", url });
    const tree = await source.fetch(join(work, "stored"), {});
    assert.deepEqual(await readFile(join(tree, "f.gz")), gzip);
  });

  test("a file that is labelled by an inner extension stays as it is, unless the server negotiates", async () => {
    const gzip = gzipSync("plain");
    for (const [headers, expected] of [
      [{}, gzip],
      [{ vary: "Accept-Encoding" }, Buffer.from("plain")],
    ] as const) {
      handler = (request, response) => {
        if (request.url === "/") response.writeHead(200, html).end(page("f.gz.tbi"));
        else response.writeHead(200, { "content-encoding": "gzip", ...headers }).end(gzip);
      };
      const source = await openSource({ kind: "http", url });
      const tree = await source.fetch(join(work, String(count++)), {});
      assert.deepEqual(await readFile(join(tree, "f.gz.tbi")), expected);
    }
  });

  test("a file that is only labelled as encoded is resumed", tier("ci"), async () => {
    const { answer, offsets } = breaking(() => "x".repeat(3000), {
      bytes: () => 1000,
      headers: () => ({ etag: '"1"', "content-encoding": "x-gzip" }),
    });
    assert.deepEqual((await imported(answer, { listing: page("f.gz") })).paths, ["f.gz"]);
    assert.deepEqual(offsets, [0, 1000, 2000]);
  });

  test("a server may admit one download at a time", async () => {
    const names = ["a", "b", "c", "d", "e", "f"];
    let [isBusy, refused] = [false, 0];
    const { paths } = await imported(
      (_, response) => {
        if (isBusy) return void response.writeHead(503, { "retry-after": "0" }).end(`${refused++}`);
        isBusy = true;
        response.writeHead(200, { "content-length": 2 }).write("x");
        setTimeout(() => {
          isBusy = false;
          response.end("y");
        }, 150);
      },
      { listing: page(...names) },
    );
    assert.deepEqual(paths.toSorted(), names);
    assert.ok(refused >= 5, `${refused} requests were refused`);
  });

  test("an address with a query or a fragment is refused", async () => {
    for (const end of ["?C=M&O=D", "#files"])
      await assert.rejects(
        openSource({ kind: "http", url: `${url}/${end}` }),
        /no query or fragment/,
      );
  });

  test("a busy server's response does not pass for proof that it is not under maintenance", async () => {
    for (const busyTimes of [2, Number.POSITIVE_INFINITY]) {
      let probes = 0;
      const importing = imported(({ url: path = "" }, response) => {
        if (path === "/down.txt") response.end("Back soon");
        else if (path !== "/f" && probes++ < busyTimes)
          response.writeHead(429, { "retry-after": "0" }).end();
        else response.writeHead(302, { location: "/down.txt" }).end();
      });
      await assert.rejects(importing, busyTimes === 2 ? /redirects to another page/ : /HTTP 429/);
    }
  });

  test("a directory may redirect to another one, but not to one above it", async () => {
    const redirecting =
      (location: string): Handler =>
      (request, response) => {
        if (request.url === "/latest/") response.writeHead(302, { location }).end();
        else if (request.url === "/v2/") response.writeHead(200, html).end(page("f"));
        else response.end("text");
      };
    const listing = page("latest/");
    assert.deepEqual((await imported(redirecting("/v2/"), { listing })).paths, ["latest/f"]);
    await assert.rejects(imported(redirecting("/"), { listing }), /redirects to another page/);
  });

  test("a directory that is listed like a file is no file", async () => {
    const { paths } = await imported(
      (request, response) => {
        if (request.url === "/d") response.writeHead(301, { location: "/d/" }).end("moved");
        else if (request.url === "/d/") response.writeHead(200, html).end(page("a", "/d/b"));
        else response.end(".");
      },
      { listing: page("f", "d") },
    );
    assert.deepEqual(paths, ["d/a", "d/b", "f"]);
  });

  test("a transfer of a file that changed meanwhile starts again", async () => {
    const other = "abcdefghij".repeat(2000);
    // The server knows If-Range and sends the new file; or it ignores that and sends a part of the new file.
    for (const isCareful of [true, false]) {
      let asked = 0;
      const { text } = await imported((request, response) => {
        if (asked++ === 0) return breaksOff(response, '"1"');
        const isPart = request.headers.range !== undefined && !isCareful;
        const range = { "content-range": `bytes 10000-19999/20000` };
        response.writeHead(isPart ? 206 : 200, { etag: '"2"', ...(isPart ? range : {}) });
        response.end(isPart ? other.slice(10_000) : other);
      });
      assert.equal(text, other);
    }
  });

  test("without a strong tag, or from a server without ranges, a transfer starts again", async () => {
    for (const tag of [undefined, 'W/"1"', '"1"']) {
      const asked: IncomingMessage[] = [];
      const { text } = await imported((request, response) => {
        asked.push(request);
        if (asked.length === 1) return breaksOff(response, tag);
        response.end(whole);
      });
      assert.equal(text, whole);
      if (tag !== '"1"') assert.equal(asked[1]?.headers.range, undefined);
    }
  });

  test("a transfer that always breaks off at the same offset fails", async () => {
    let asked = 0;
    await assert.rejects(
      imported((_, response) => {
        asked++;
        breaksOff(response, undefined);
      }),
      /\/f: /,
    );
    assert.equal(asked, 4);
  });

  test("a busy server is asked again when it says, and not before", async () => {
    let asked = 0;
    const { text } = await imported((_, response) => {
      if (asked++ === 0) response.writeHead(503, { "retry-after": "0" }).end();
      else response.end("there");
    });
    assert.equal(text, "there");
    await assert.rejects(
      imported((_, response) => void response.writeHead(429, { "retry-after": "7200" }).end()),
      /HTTP 429; .*retry in 120 minutes/,
    );
  });

  test("a writer's check does not wait long for a busy server, since others wait for it", async () => {
    handler = (_, response) => void response.writeHead(503, { "retry-after": "60" }).end();
    const source = await openSource({ kind: "http", url });
    const leaf = {
      kind: "file",
      digest: "0".repeat(64) as Digest,
      size: 1,
      executable: false,
    } as const;
    await assert.rejects(source.witness([{ path: "f", leaf }], {} as never), /retry in 1 minute/);
  });

  test("403 for a single file counts as missing, and is told", async () => {
    const { omitted, notes } = await imported((_, response) => void response.writeHead(403).end());
    assert.deepEqual(omitted, ["f: it is listed, but does not exist"]);
    assert.match(notes.join(), /HTTP 403; such files count as missing/);
    handler = (_, response) => void response.writeHead(403).end();
    const source = await openSource({ kind: "http", url });
    await assert.rejects(source.fetch(join(work, "refused"), {}), /HTTP 403 \(forbidden\)/);
  });

  test("a server that asks for a password is told apart from one without the file", async () => {
    await assert.rejects(
      imported((_, response) => void response.writeHead(401).end()),
      /HTTP 401; .*requires a password/,
    );
  });

  test("listings of common servers are read whole", async () => {
    const listings = {
      nginx: `<html><head><title>Index of /</title></head><body><h1>Index of /</h1><hr><pre><a href="../">../</a>
<a href="a%20long%20name.txt">a long name.txt</a>      01-Jan-2026 00:00     2
<a href="f">f</a>                    01-Jan-2026 00:00     1
</pre><hr></body></html>`,
      apache: `<table><tr><th><a href="?C=N;O=D">Name</a></th><th><a href="?C=M;O=A">Last modified</a></th></tr>
<tr><td><a href="/">Parent Directory</a></td></tr>
<tr><td><a href="a%20long%20name.txt">a long name.txt</a></td></tr><tr><td><a href="f">f</a></td></tr></table>`,
      caddy: `<a href="./?sort=name&amp;order=desc">Name</a><a href="..">Go up</a>
<a href="./a%20long%20name.txt"><span class="name">a long name.txt</span></a><a href="./f">f</a>`,
    };
    for (const [name, listing] of Object.entries(listings)) {
      const { paths } = await imported((_, response) => void response.end("."), { listing });
      assert.deepEqual(paths, ["a long name.txt", "f"], name);
    }
  });

  test("a listing of several pages, as smalti serves it, is read whole", async () => {
    const names = Array.from({ length: 9 }, (_, i) => `n${i} & <b>`);
    const shown = (from: number): string =>
      directoryPage({
        names: [],
        height: 1,
        tsMs: 0,
        moniker: "w0",
        find: "",
        entries: names.slice(from, from + 4).map((name) => ({
          name,
          entry: { kind: "file", digest: "0".repeat(64), size: 1, executable: false },
        })) as never,
        total: names.length,
        more: from + 4 < names.length ? names[from + 3] : undefined,
      });
    const { paths } = await imported(
      (request, response) => {
        const last = new URL(request.url ?? "", url).searchParams.get("after");
        if (last === null) response.end(".");
        else response.writeHead(200, html).end(shown(names.indexOf(last) + 1));
      },
      { listing: shown(0) },
    );
    assert.deepEqual(paths, names);
  });

  test("a listing whose pages never end is refused", tier("ci"), async () => {
    let pages = 0;
    await assert.rejects(
      imported(
        (_, response) =>
          void response.writeHead(200, html).end(`<a rel="next" href="?after=${pages++}">more</a>`),
        { listing: `<a rel="next" href="?after=x">more</a>` },
      ),
      /has more than 1000 pages/,
    );
  });

  test("an import goes through the proxy of the environment", async (t) => {
    const privateRequests: unknown[] = [];
    const privateServer = await serveFor(t, (request, response) => {
      privateRequests.push(request.url);
      response.end("secret");
    });
    const through: string[] = [];
    const proxy = createServer((asked, response) => {
      through.push(`${asked.headers["proxy-authorization"]} ${asked.url}`);
      request(asked.url ?? "", { headers: asked.headers }, (answer) => {
        response.writeHead(answer.statusCode ?? 0, answer.headers);
        answer.pipe(response);
      }).end();
    });
    await new Promise<void>((done) => proxy.listen(0, "127.0.0.1", done));
    process.env["http_proxy"] = `http://me:word@127.0.0.1:${(proxy.address() as AddressInfo).port}`;
    try {
      const { text } = await imported((_, response) => void response.end("by proxy"));
      assert.equal(text, "by proxy");
      assert.deepEqual(through, [`Basic bWU6d29yZA== ${url}/`, `Basic bWU6d29yZA== ${url}/f`]);
      // The SSRF guard also applies to requests through the proxy.
      const toPrivate: Handler = (_, response) =>
        void response.writeHead(302, { location: `${privateServer}/secret` }).end();
      await assert.rejects(imported(toPrivate), /a private address/);
      assert.deepEqual(privateRequests, []);
    } finally {
      delete process.env["http_proxy"];
      proxy.closeAllConnections();
      await new Promise((done) => proxy.close(done));
    }
  });

  test("the login of a host is read from ~/.netrc", async () => {
    const file = join(work, "netrc");
    await writeFile(file, `machine 127.0.0.1\r\n  login me\r\n  password "a b"\r\n`);
    const before = process.env["NETRC"];
    process.env["NETRC"] = file;
    try {
      assert.deepEqual(await savedLogin(url), { user: "me", password: "a b" });
      assert.equal(await savedLogin("http://other.example/"), undefined);
      assert.equal(await savedLogin("rsync://127.0.0.1/m"), undefined);
    } finally {
      if (before === undefined) delete process.env["NETRC"];
      else process.env["NETRC"] = before;
    }
  });
});

test("netrc: hosts, defaults, comments and macros", () => {
  const text = `# machine a login no password no
macdef init
machine a login macro password macro

machine a login one password default machine b password two login "q\\"x"
default login any password other`;
  assert.deepEqual(loginIn(text, "A"), { user: "one", password: "default" });
  assert.deepEqual(loginIn(text, "b"), { user: 'q"x', password: "two" });
  assert.deepEqual(loginIn(text, "c"), { user: "any", password: "other" });
  assert.equal(loginIn("machine a login x password y", "c"), undefined);
  const commented = 'machine a # our default\nlogin x # a login\npassword #1\nmachine "" login y';
  assert.deepEqual(loginIn(commented, "a"), { user: "x", password: "#1" });
  assert.equal(loginIn(commented, "c"), undefined);
  const users = "machine a login x password 1 machine a login y password 2 machine a password 3";
  assert.deepEqual(loginIn(users, "a", "y"), { user: "y", password: "2" });
  assert.deepEqual(loginIn(users, "a", "z"), { user: "z", password: "3" });
});

test("proxies are chosen as curl chooses them", () => {
  const proxyFor = (url: string, environment: Record<string, string>): string | undefined =>
    proxyOf(new URL(url), environment);
  assert.equal(proxyFor("http://a/", { http_proxy: "p:3128" }), "http://p:3128");
  assert.equal(proxyFor("http://a/", { HTTP_PROXY: "p:3128" }), undefined);
  assert.equal(proxyFor("http://a/", { all_proxy: "socks5h://p:1" }), "socks5://p:1");
  assert.equal(proxyFor("https://a/", { http_proxy: "p:3128" }), undefined);
  assert.equal(proxyFor("https://a/", { HTTPS_PROXY: "http://p/" }), "http://p/");
  assert.equal(proxyFor("http://a/", { ALL_PROXY: "http://p/" }), "http://p/");
  for (const [host, excepted, isDirect] of [
    ["mirror.lan", "lan", true],
    ["mirror.lan", ".lan", true],
    ["mirror.lan", "mirror.lan other", true],
    ["mirrorlan", "lan", false],
    ["a", "*", true],
    ["10.1.2.3", "10.0.0.0/8", true],
    ["11.1.2.3", "10.0.0.0/8", false],
    ["10.1.2.3", "10.1.2.3", true],
    ["[::1]", "::1", true],
    ["a", "", false],
    ["a", ",", false],
  ] as const)
    assert.equal(
      proxyFor(`http://${host}/`, { http_proxy: "http://p/", no_proxy: excepted }) === undefined,
      isDirect,
      `${host} with no_proxy=${excepted}`,
    );
});
