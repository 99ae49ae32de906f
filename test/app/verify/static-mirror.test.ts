// Tier: ci
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { type TestContext, test } from "node:test";
import { gzipSync } from "node:zlib";
import { auditMirror } from "../../../src/app/client/audit/index.ts";
import { fetchVerified, genesisOf, lookUpVerified } from "../../../src/app/client/browser/index.ts";
import { exportTree } from "../../../src/app/client/copy/index.ts";
import { findMirror, parseLink } from "../../../src/app/client/links/index.ts";
import { MirrorClient, poolOf, streamChunks } from "../../../src/app/client/verify/index.ts";
import { MetadataWriter } from "../../../src/app/client/web-root/proofs/metadata-writer.ts";
import { openLight } from "../../../src/app/host/light/index.ts";
import {
  encodeRecord,
  nextHeadUrl,
  PackReader,
  readNodeRecord,
} from "../../../src/app/shared/static-layout/index.ts";
import { Ed25519Verifier, sha256 } from "../../../src/core/crypto/index.ts";
import { WorldServer } from "../../../testing/clients/server.ts";
import { type Habits, serveFiles } from "../../../testing/clients/static-server.ts";
import { chunksOf, type Files, World } from "../../../testing/clients/world.ts";
import { serveFor } from "../../support/http/local-server.ts";
import { needTools } from "../../support/tools.ts";

const large = Buffer.alloc(1_400_000, "large ");
const many = (count: number): Files =>
  Object.fromEntries(Array.from({ length: count }, (_, i) => [`d${i % 3}/f${i}`, `content ${i}`]));

async function setUp(t: TestContext, habits: Habits & { readonly name?: "_smalti" } = {}) {
  const work = mkdtempSync(join(tmpdir(), "smalti-static-"));
  t.after(() => rmSync(work, { recursive: true, force: true }));
  const [world, directory] = [new World(), join(work, "www")];
  const host = await WorldServer.open(world);
  t.after(() => host.close());
  const network = genesisOf(world.genesis);
  const trust = { network, verifier: new Ed25519Verifier() };
  const at = (path: string): string => join(directory, path);
  const read = (path: string) => (existsSync(at(path)) ? readFileSync(at(path)) : undefined);
  const [serve, requests] = [serveFiles(read, habits), [] as string[]];
  const headers = new Map<string, string>();
  const origin = await serveFor(t, (request, response) => {
    requests.push(`${request.method} ${request.url}`);
    if (request.url?.endsWith(".gz")) response.setHeader("content-encoding", "gzip");
    serve(request, response.setHeaders(headers));
  });
  const url = origin + (habits.prefix ?? "");
  const open = (servers = [url]) => new MirrorClient({ trust, servers });
  const upstream = open([host.url]);
  const writer = () =>
    new MetadataWriter({ directory, genesis: world.genesis, name: habits.name ?? ".smalti" });
  const prepare = async (trees = ["demo"]) =>
    writer().prepare(upstream, await upstream.newestHead(), { trees });
  const write = (files: Files): void => {
    for (const [path, content] of Object.entries(files)) {
      mkdirSync(dirname(at(`demo/${path}`)), { recursive: true });
      writeFileSync(at(`demo/${path}`), content);
    }
  };
  const publish = async (files: Files, written = files): Promise<void> => {
    world.publish(files);
    write(written);
    await (await prepare()).commit();
  };
  const expectCopy = async (files: Files, client = open()): Promise<void> => {
    const copy = mkdtempSync(join(work, "copy-"));
    await exportTree(client, await client.leaves(await client.newestHead(), "demo"), {
      directory: copy,
    });
    for (const [path, content] of Object.entries(files))
      assert.ok(readFileSync(join(copy, path)).equals(Buffer.from(content)), path);
    assert.deepEqual(client.lies, []);
  };
  const packs = () => readdirSync(at(".smalti/packs")).map((name) => at(`.smalti/packs/${name}`));
  const packBytes = () => packs().reduce((sum, path) => sum + statSync(path).size, 0);
  return {
    work,
    world,
    host,
    network,
    trust,
    at,
    read,
    requests,
    headers,
    url,
    open,
    upstream,
    writer,
    prepare,
    write,
    publish,
    expectCopy,
    packs,
    packBytes,
  };
}

for (const habits of [
  {},
  { ignoresRange: true },
  { prefix: "/pub", isLikeS3: true, name: "_smalti" },
] as const)
  test(`a tree is verified with GET alone: ${JSON.stringify(habits)}`, async (t) => {
    const m = await setUp(t, habits);
    const files = {
      ...many(70),
      large,
      empty: "",
      "a+b #%.gz": gzipSync("stored"),
      "x/same": "1",
      "y/same": "1",
    };
    await m.publish(files);
    await m.expectCopy(files);
    const client = m.open();
    await assert.rejects(client.entry(await client.newestHead(), "demo", "d1/none"), {
      code: "NOT_FOUND",
    });
    const found = await lookUpVerified(m.network, m.url, "demo/large");
    assert.ok(found.ok);
    assert.deepEqual(await found.value.chunkList(), new Uint8Array(chunksOf(large)));
    const link = parseLink(`${m.url}/demo/large#smalti=${m.network.group}`);
    assert.equal((await findMirror(link)).mirror, m.url);
    assert.deepEqual(
      m.requests.filter((line) => !line.startsWith("GET ")),
      [],
    );
  });

test("a server that compresses everything is usable", async (t) => {
  const m = await setUp(t);
  await m.publish({ a: "text", large });
  const url = await serveFor(t, (request, response) =>
    response
      .writeHead(200, { "content-encoding": "gzip" })
      .end(gzipSync(m.read(request.url ?? "") ?? "")),
  );
  await m.expectCopy({ a: "text", large }, m.open([url]));
});

test("a part of a large file is verified by its chunk list", async (t) => {
  const m = await setUp(t);
  await m.publish({ large }, {});
  m.write({ large });
  const client = m.open();
  const entry = await client.entry(await client.newestHead(), "demo", "large");
  assert.ok(entry.kind === "file" && entry.chunks);
  const file = { ...entry, chunks: entry.chunks };
  const pieces = [];
  for await (const piece of streamChunks(poolOf(client), {
    file,
    list: await client.chunkList(file),
    start: 300_000,
    end: 600_000,
  }))
    pieces.push(piece);
  assert.ok(Buffer.concat(pieces).equals(large.subarray(300_000, 600_000)));
});

test("a client that knows only a digest finds the file", async (t) => {
  const m = await setUp(t);
  await m.publish(many(60));
  const { value } = await m
    .open()
    .smallBlobs([sha256(Buffer.from("content 41"))])
    .next();
  assert.equal(String(value?.bytes), "content 41");
});

for (const size of [10, 300_000])
  test(`a half-copied mirror is late, and a changed byte is a lie: ${size} bytes`, async (t) => {
    const m = await setUp(t);
    const version = (n: number) => ({ index: Buffer.alloc(size, n) });
    const expectCodes = async (code: string, pageCode: string, outcome: string) => {
      await assert.rejects(m.expectCopy({}), { code });
      const page = await fetchVerified(m.network, m.url, "demo/index");
      assert.equal(page.ok || page.error.code, pageCode);
      const { samples } = await auditMirror({
        trust: m.trust,
        client: m.upstream,
        mirror: m.url,
        sample: 1,
      });
      assert.equal(samples[0]?.outcome, outcome);
    };
    const expectLate = async () => {
      await expectCodes("MIRROR_LATE", "MIRROR_LATE", "missing");
      await m.expectCopy({}, m.open([m.url, m.host.url]));
    };
    await m.publish(version(1));
    await m.publish(version(2), {});
    await expectLate();
    m.write(version(9));
    await expectCodes("VERIFICATION_FAILED", "OTHER_BYTES", "wrong");
    m.write({ index: "another size" });
    await expectLate();
    rmSync(m.at("demo/index"));
    await expectLate();
    cpSync(m.at(".smalti/packs"), join(m.work, "packs"), { recursive: true });
    m.world.publish(version(3));
    const prepared = await m.prepare();
    m.write(version(3));
    await expectLate();
    await prepared.commit();
    await m.expectCopy(version(3));
    cpSync(join(m.work, "packs"), m.at(".smalti/packs"), { recursive: true });
    await expectLate();
    await (await m.prepare()).commit();
    await m.expectCopy(version(3));
  });

test("a damaged pack is a lie, and the next update repairs it", async (t) => {
  const m = await setUp(t);
  await m.publish({ victim: "1" });
  const [pack = ""] = m.packs();
  writeFileSync(pack, readFileSync(pack, "latin1").replace("victim", "victor"), "latin1");
  await assert.rejects(m.expectCopy({}), { code: "VERIFICATION_FAILED" });
  await m.publish({ victim: "2" });
  await m.expectCopy({ victim: "2" });
});

test("a tree or a height that is not exported is neither absent nor a lie", async (t) => {
  const m = await setUp(t);
  await m.publish({ a: "1" });
  await m.publish({ a: "2" });
  await assert.rejects(m.open().head(1), { code: "NO_SERVER", message: /only height 2/ });
  await (await m.prepare([])).commit();
  await assert.rejects(m.expectCopy({}), { code: "NO_SERVER", message: /does not export/ });
  await (await m.prepare()).commit();
  await m.expectCopy({ a: "2" });
});

test("a client follows epochs and a growing log, and notices another history", async (t) => {
  const [m, other] = [await setUp(t), await setUp(t)];
  const [client, early] = [m.open(), m.open()];
  await m.publish({ a: "first" });
  await early.newestHead();
  for (const size of [100, 256, 257 + 256, 65_536, 66_000]) {
    m.world.endEpoch();
    while (m.world.log.frontier.size < size - 2)
      m.world.log.add(Buffer.from(`${m.world.log.frontier.size}`));
    await m.publish({ a: `${size}` });
    await m.expectCopy({ a: `${size}` }, client);
  }
  await m.expectCopy({ a: "66000" }, early);
  await other.publish({ a: "forked" });
  const forked = other.open();
  await forked.newestHead();
  cpSync(m.at(""), other.at(""), { recursive: true });
  await assert.rejects(forked.newestHead(), {
    code: "VERIFICATION_FAILED",
    message: /extends the log/,
  });
});

test("an update costs what changed, and one that is never committed does no harm", async (t) => {
  const m = await setUp(t);
  const files = many(6000);
  await m.publish(files, {});
  const [count, bytes] = [m.packs().length, m.packBytes()];
  await (await m.prepare()).commit();
  assert.equal(m.packBytes(), bytes);
  const headMs = statSync(m.at(".smalti/head")).mtimeMs;
  await m.publish({ ...files, "d1/f1": "new" }, { "d1/f1": "new" });
  assert.ok(m.packBytes() - bytes < 6000 && m.packs().length === count);
  assert.ok(statSync(m.at(".smalti/head")).mtimeMs >= headMs + 1000, "rsync sees the change");
  m.world.publish({ other: "1" });
  await m.prepare();
  await m.writer().prune(0);
  assert.ok((await fetchVerified(m.network, m.url, "demo/d1/f1")).ok);
  await m.publish({ other: "2" });
  await m.expectCopy({ other: "2" });
});

test("garbage is removed after the grace period, and a reader of an old head continues", async (t) => {
  const m = await setUp(t);
  const stable = many(20);
  await m.publish(stable);
  const client = m.open();
  const head = await client.newestHead();
  for (let i = 0; i < 25; i++) {
    const churn = Array.from({ length: 200 }, (_, n) => [`churn/${"x".repeat(200)}${n}`, `${i}`]);
    await m.publish({ ...stable, ...Object.fromEntries(churn) }, {});
  }
  await m.publish(stable);
  const before = m.packs().length;
  await m.writer().prune(60_000);
  assert.equal(m.packs().length, before);
  await m.writer().prune(0);
  assert.ok(before > 4 && m.packs().length <= 2, `${before}, then ${m.packs().length}`);
  await m.expectCopy(stable);
  assert.equal((await client.leaves(head, "demo")).size, 20);
});

async function expectLateAt(m: Awaited<ReturnType<typeof setUp>>, url = m.url): Promise<void> {
  await assert.rejects(m.expectCopy({}, m.open([url])), { code: "MIRROR_LATE" });
  const page = await fetchVerified(m.network, url, "demo/index");
  assert.equal(page.ok || page.error.code, "MIRROR_LATE");
}

for (const name of [".smalti", "_smalti"] as const)
  test(`rsync copies the next head before any tree: ${name}`, async (t) => {
    needTools("rsync");
    const m = await setUp(t, name === "_smalti" ? { name } : {});
    m.world.publish({ index: "1" });
    m.write({ index: "1" });
    cpSync(m.at("demo"), m.at("3rd"), { recursive: true });
    writeFileSync(m.at(".part"), "the operator's");
    await (await m.prepare(["3rd", "demo"])).commit();
    const order = execFileSync(
      "rsync",
      ["-aH", "--out-format=%n", `${m.at("")}/`, join(m.work, "down")],
      { encoding: "utf8" },
    ).split("\n");
    for (const path of ["3rd/index", "demo/index"]) {
      const next = new URL(nextHeadUrl(`${m.url}/${name}`, path)).pathname.slice(1);
      assert.ok(order.slice(0, order.indexOf(path)).includes(next), `${next} in ${order}`);
    }
    assert.ok(existsSync(m.at(".part")));
  });

test("an earlier version is late after a rebuild of the packs", async (t) => {
  const m = await setUp(t);
  await m.publish({ index: "1" });
  await m.publish({ index: "2" }, {});
  const before = m.packs();
  const head = await m.upstream.newestHead();
  await (await m.writer().prepare(m.upstream, head, { trees: ["demo"], rebuild: true })).commit();
  for (const pack of before) rmSync(pack);
  await expectLateAt(m);
  m.write({ index: "2" });
  await m.expectCopy({ index: "2" });
});

test("an earlier version is late if the file was deleted in between", async (t) => {
  const m = await setUp(t);
  await m.publish({ index: "1" });
  await m.publish({ other: "0" });
  await m.publish({ index: "2" }, {});
  m.headers.set("last-modified", new Date(0).toUTCString());
  await expectLateAt(m);
  m.headers.clear();
  await assert.rejects(m.expectCopy({}), { code: "VERIFICATION_FAILED" });
});

test("a CDN that keeps the heads longer than a file is late", async (t) => {
  const m = await setUp(t);
  await m.publish({ index: "1" });
  const kept = new Map(["/.smalti/head", "/.smalti/next"].map((path) => [path, m.read(path)]));
  const cdn = await serveFor(t, (request, response) =>
    serveFiles((path) => kept.get(request.url ?? "") ?? m.read(path))(request, response),
  );
  await m.publish({ index: "2" });
  await expectLateAt(m, cdn);
  await m.publish({ index: "3" }, {});
  await expectLateAt(m, cdn);
});

test("a short pack that a CDN stored during an rsync does not outlast the rsync", async () => {
  const wire = encodeRecord({ data: Uint8Array.of(1), children: [] });
  const kept = new Map<string, Uint8Array>();
  const readWith = (pack: Uint8Array) =>
    new PackReader(async (path) => {
      const bytes = kept.get(path) ?? pack;
      kept.set(path, bytes);
      return { bytes, isWhole: false };
    }).read([1, 0, wire.length, 1, 0]);
  await assert.rejects(readWith(wire.subarray(0, 1)), { code: "MIRROR_LATE" });
  assert.deepEqual([...(await readWith(wire)).data], [1]);
});

test("a node with more references or histories than entries is refused", async () => {
  const world = new World();
  world.publish({ a: "1" });
  assert.ok(world.nodes.size > 0);
  for (const [root, data] of world.nodes)
    for (const padding of [{ children: [null, null] }, { histories: [null, null] }])
      await assert.rejects(
        readNodeRecord(async () => ({ data, children: [], ...padding }), {
          root,
          ref: [1, 0, 1, 1, 0],
        }),
        { code: "WRONG_BYTES" },
      );
});

test("a caching proxy keeps a file that it had to fetch whole for one byte", async (t) => {
  const m = await setUp(t, { ignoresRange: true });
  await m.publish({ large });
  const light = await openLight({
    trust: m.trust,
    servers: [m.url],
    listen: { host: "127.0.0.1", port: 0 },
    stateDirectory: m.work,
    maxAgeS: Infinity,
    cache: { directory: join(m.work, "cache"), bytesMax: 1e7 },
  });
  t.after(() => light.close());
  const byteAt = async (n: number) =>
    (
      await fetch(`http://127.0.0.1:${light.port}/demo/large`, {
        headers: { range: `bytes=${n}-${n}` },
      })
    ).text();
  assert.equal(await byteAt(1), "a");
  m.requests.length = 0;
  assert.equal(await byteAt(600_002), "r");
  assert.ok(!m.requests.includes("GET /demo/large"));
});
