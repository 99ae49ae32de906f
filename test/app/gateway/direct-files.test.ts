// Tier: quick
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { buffer } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import * as fc from "fast-check";
import { StoredNodes } from "../../../src/app/host/gateway/files/stored-nodes.ts";
import {
  configureServer,
  listenOn,
  type TreeHost,
  treeRoutes,
} from "../../../src/app/host/gateway/index.ts";
import { type Digest, limits } from "../../../src/core/base/index.ts";
import { sha256Text } from "../../../src/core/crypto/index.ts";
import { DirectoryStore, type Entry } from "../../../src/core/mirror/index.ts";
import { setClock } from "../../support/clocks.ts";
import { MemoryHost } from "../../support/mirror/memory-host.ts";
import { draws, tier } from "../../support/scope.ts";

const get = (path: string, ...fields: string[]): string =>
  `GET ${path} HTTP/1.1\r\n${["Host: a", ...fields].join("\r\n")}\r\n\r\n`;
const last = get("/none", "Connection: close");
/** Only Node's parser skips an empty line before a request. */
const viaNode = "\r\n";
const viaFramework = "X-Other: 1";

/** Sorts the fields of each response, and drops those that vary. */
const timeless = (responses: Buffer): string =>
  responses
    .toString("latin1")
    .replaceAll(/^Date: .*\r\n|, max=\d+/gm, "")
    .replaceAll(/(?<=\r\n)([\w-]+: .*\r\n)+/g, (fields) =>
      fields
        .split(/(?<=\n)/)
        .sort()
        .join(""),
    );

async function serve(t: TestContext, change: (host: TreeHost) => Partial<TreeHost> = () => ({})) {
  // The server always has time to spare, however busy the machine is.
  setClock(t, performance, () => 0);
  const files = {
    "d/a~1.deb": "first",
    "d/page.html": "second",
    "d/config.json": '{"dl":"https://elsewhere/"}',
    empty: "",
    large: "x".repeat(limits.packedBlobBytesMax + 1),
  };
  const memory = new MemoryHost(files, { link: "d/page.html", dir: "d", out: "../x" });
  const mirrors = ["https://other.example"];
  const base = { ...memory.storingHost, healthyMirrors: () => mirrors };
  const host = { ...base, ...change(base) };
  const server = configureServer();
  const counts = { parsed: 0, routed: 0 };
  server.addHook("onRequest", async ({ url }) => {
    if (url !== "/none") counts.routed++;
  });
  treeRoutes(server, () => host);
  server.server.on("request", ({ url }) => {
    if (url !== "/none") counts.parsed++;
  });
  const port = await listenOn(server, { host: "127.0.0.1", port: 0 });
  t.after(() => server.close());
  const open = async (): Promise<{ readonly client: Socket; readonly own: Socket }> => {
    const accepted = once(server.server, "connection");
    const client = connect({ port, host: "127.0.0.1", noDelay: true });
    const [own] = (await accepted) as [Socket];
    return { client, own };
  };
  /** Sends each piece once the previous one has arrived and the server is idle. Returns all responses. */
  const talk = async (...pieces: string[]): Promise<string> => {
    const { client, own } = await open();
    const responses = buffer(client);
    for (const piece of pieces) {
      await setImmediate();
      const before = own.bytesRead;
      client.write(piece);
      while (own.bytesRead === before && !own.destroyed) await setImmediate();
    }
    return timeless(await responses);
  };
  return { memory, counts, open, talk };
}

const etag = `"${sha256Text("first")}"`;
const [before, then] = [new Date(0).toUTCString(), new Date(1000).toUTCString()];

test("a file gets the same response with and without the framework", tier("ci"), async (t) => {
  const { talk } = await serve(t);
  const paths = [
    ...["d/a~1.deb", "d/a%7e1.deb", "d/page.html", "link", "dir/a~1.deb", "empty", "large"],
    ...[
      "d/config.json",
      "d",
      "d/",
      "empty/",
      "out",
      "missing",
      "d/../empty",
      "%zz",
      "link?redirect",
    ],
  ];
  const fieldLists = [
    [],
    ["Range: bytes=1-2"],
    ["Range: bytes=-2 "],
    ["Range: bytes=0-"],
    ["Range: bytes=900000-"],
    ["Range: bytes=0-0", "Range: bytes=2-2"],
    ["Range: bytes=1-", `If-Range: ${etag}`],
    ["Range: bytes=1-", `If-Range: ${before}`],
    [`If-None-Match: ${etag}`],
    [`If-Modified-Since: ${before}`],
    [`If-Modified-Since: ${then}`, "Cache-Control: max-age=0"],
    [`If-Modified-Since: ${then}`, "Cache-Control: no-cache"],
  ];
  for (const path of paths)
    for (const fields of fieldLists) {
      const request = get(`/t/${path}`, ...fields);
      const direct = [await talk(request + last), await talk(viaNode, request + last)];
      const expected = await talk(get(`/t/${path}`, ...fields, viaFramework) + last);
      assert.deepEqual(direct, [expected, expected], request);
    }
});

test("cold, partial and conditional requests need neither Node's parser nor the framework", async (t) => {
  const { talk, counts } = await serve(t);
  const requests = [
    get("/t/d/a~1.deb"),
    get("/t/link", "Range: bytes=1-"),
    get("/t/large", `If-Modified-Since: ${then}`),
  ];
  const statuses = (await talk(requests.join("") + last)).match(/(?<=HTTP\/1.1 )\d+/g);
  assert.deepEqual([statuses, counts], [["200", "206", "304", "404"], { parsed: 0, routed: 0 }]);
  for (const request of requests) await talk(viaNode, request + last);
  assert.deepEqual(counts, { parsed: 3, routed: 0 });
});

test("a large file needs the framework only to name the client, or to report an error", async (t) => {
  const { talk, counts } = await serve(t);
  assert.match(await talk(viaNode, get("/t/large") + last), /\r\n\r\nx{131073}HTTP/);
  assert.equal(counts.routed, 0);
  await talk(viaNode, get("/t/large", "X-Forwarded-For: 192.0.2.1") + last);
  assert.equal(counts.routed, 1);
  const damaged = await serve(t, ({ blobs }) => ({
    blobs: { ...blobs, lend: () => assert.fail("unreadable") },
  }));
  assert.match(
    await damaged.talk(viaNode, get("/t/large") + last),
    /^HTTP\/1.1 503.*BLOB_CORRUPT/s,
  );
});

test("the URL of a mirror may have characters that a header cannot carry", async (t) => {
  // The low bytes of these two are CR and LF.
  const mirrors = ["https://other.example/\u010d\u010a"];
  const { talk } = await serve(t, () => ({ healthyMirrors: () => mirrors }));
  const request = get("/t/link", "Range: bytes=1-") + last;
  const direct = [await talk(viaNode, request), await talk(request)];
  const expected = await talk(get("/t/link", "Range: bytes=1-", viaFramework) + last);
  assert.match(expected, /link: <https:\/\/other.example\/%C4%8D%C4%8A\/t\/link>/);
  assert.deepEqual(direct, [expected, expected]);
});

test("the third request for a file reads nothing", async (t) => {
  const { talk, memory } = await serve(t);
  await talk(get("/t/link").repeat(3) + last);
  assert.equal(memory.blobsRead, 2);
});

/** Makes each read wait for a few iterations of the event loop, and fails that of `failing`. */
const slowly =
  (failing?: Digest) =>
  ({ blobs }: TreeHost): Partial<TreeHost> => ({
    blobs: {
      ...blobs,
      async *stream(digest, start, end) {
        for (let i = 0; i < 10; i++) await setImmediate();
        if (digest === failing) throw new Error("unreadable");
        yield* blobs.stream(digest, start, end);
      },
    },
  });

test("requests that arrive during a read are answered in order, also if it fails", async (t) => {
  const { talk } = await serve(t, slowly(sha256Text("second")));
  const all = (...fields: string[]): string =>
    ["d/a~1.deb", "link", "d/a~1.deb"]
      .map((path) => get(`/t/${path}`, "Range: bytes=1-", ...fields))
      .join("") + last;
  const expected = await talk(all(viaFramework));
  assert.deepEqual(expected.match(/(?<=HTTP\/1.1 )\d+/g), ["206", "503", "206", "404"]);
  const text = all();
  for (let cut = 1; cut < text.length - 9; cut += 3) {
    const pieces = [text.slice(0, cut), text.slice(cut, cut + 9), text.slice(cut + 9)];
    assert.equal(await talk(...pieces), expected, `cut at ${cut}`);
  }
});

test("a client that ends its side during a read gets its response", async (t) => {
  const { open } = await serve(t, slowly());
  const { client } = await open();
  client.end(get("/t/link"));
  assert.match(String(await buffer(client)), /^HTTP\/1.1 200 OK.*second$/s);
});

test("a lookup that decodes one entry finds what the full decoder finds", tier("ci"), async () => {
  const name = fc.oneof(fc.stringMatching(/^[a-cé\ufeff]{1,3}$/), fc.stringMatching(/^x{22,26}$/));
  const entry = fc.oneof(
    // The encoding of an entry, inside another one.
    name.map((text): Entry => ({ kind: "link", target: `\u0082a${text}`.repeat(20) })),
    fc.nat().map((n): Entry => ({ kind: "directory", root: sha256Text(`${n}`), count: n + 1 })),
    fc
      .integer({ min: 0, max: 2 ** 34 })
      .map((size): Entry => ({ kind: "file", digest: sha256Text(""), size, executable: true })),
  );
  const entries = fc.array(fc.tuple(name, entry), { minLength: 1, maxLength: 120, size: "max" });
  const isAlike = fc.property(entries, fc.array(name), (pairs, others) => {
    const nodes = new Map<Digest, Uint8Array>();
    const read = (root: Digest) => nodes.get(root);
    const full = new DirectoryStore(read, (root, node) => nodes.set(root, node));
    const root = full.edit(undefined, new Map(pairs))?.root;
    const stored = new StoredNodes(read);
    for (const wanted of [...pairs.map(([text]) => text), ...others])
      assert.deepEqual(stored.get(root, wanted), full.get(root, wanted));
  });
  await fc.assert(isAlike, { numRuns: draws(20, 50, 2000) });
});
