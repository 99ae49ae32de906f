// Tier: long
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdir, mkdtemp, readFile, rename, rm, stat, writeFile } from "node:fs/promises";
import { createServer, request } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { encodeCopies } from "../../../src/app/shared/api/index.ts";
import { ChunkSums } from "../../../src/app/shared/chunk-sums/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { signFetchRequest } from "../../../src/core/mirror/index.ts";
import { loadKeyFile } from "../../../src/io/files/index.ts";
import { type HostProcess, type Net, startNet, until } from "../../support/hosts/net.ts";
import { type Publisher, publisherOf } from "../../support/mirror/publisher.ts";
import { largeNames, largePath } from "../../support/storage/large-files.ts";

const wholeBytes = 24 * 1024 * 1024;
const fetchedMax = 1024 * 1024;

describe("large files that changed in part", () => {
  let net: Net;
  let publisher: Publisher;
  let directory: string;
  let hosts: readonly HostProcess[];
  before(async () => {
    net = await startNet({ writers: 4, readers: 1 });
    hosts = [...net.writers, ...net.readers];
    publisher = await publisherOf(net);
    directory = await mkdtemp(join(tmpdir(), "smalti-delta-"));
  });
  after(async () => {
    await net.stop();
    await rm(directory, { recursive: true, force: true });
  });

  const file = (): string => join(directory, "data.bin");

  /** Bytes of content that a host fetched from all others so far. */
  async function fetched(host: HostProcess): Promise<number> {
    let sum = 0;
    const text = await (await fetch(`${host.host.admin}/metrics`)).text();
    for (const [, value] of text.matchAll(/^smalti_sync_bytes_total\{.*\} (\S+)$/gm))
      sum += Number(value);
    return sum;
  }

  async function publish(): Promise<void> {
    await net.agree(await publisher.publish(directory, "delta"), 30_000);
  }

  async function assertEverywhere(): Promise<void> {
    const expected = sha256(await readFile(file()));
    for (const host of hosts) {
      const response = await fetch(`${host.http}/delta/data.bin`);
      assert.equal(sha256(Buffer.from(await response.arrayBuffer())), expected, host.host.name);
    }
  }

  test("after an insertion, append, cut or patch, hosts fetch only the changed part", async (t) => {
    await writeFile(file(), randomBytes(wholeBytes));
    await publish();
    await assertEverywhere();
    const edits: Record<string, (bytes: Buffer) => Buffer> = {
      insertion: (bytes) =>
        Buffer.concat([
          bytes.subarray(0, wholeBytes / 2),
          randomBytes(1024),
          bytes.subarray(wholeBytes / 2),
        ]),
      append: (bytes) => Buffer.concat([bytes, randomBytes(5000)]),
      cut: (bytes) => Buffer.from(bytes.subarray(1_000_000)),
      patch: (bytes) =>
        Buffer.concat([bytes.subarray(0, 7_000_000), randomBytes(10), bytes.subarray(7_000_010)]),
    };
    for (const [name, edit] of Object.entries(edits)) {
      const before = await Promise.all(hosts.map(fetched));
      await writeFile(file(), edit(await readFile(file())));
      await publish();
      await assertEverywhere();
      const bytes = (await Promise.all(hosts.map(fetched))).map((sum, i) => sum - (before[i] ?? 0));
      t.diagnostic(`${name}: ${bytes.join(", ")} bytes fetched`);
      for (const sum of bytes) assert.ok(sum < fetchedMax, `${name}: a host fetched ${sum} bytes`);
    }
    const digest = sha256(await readFile(file()));
    for (const { http } of hosts) {
      const { splice } = (await (
        await fetch(`${http}/.smalti/v1/blobs/${digest}/sums`)
      ).json()) as {
        splice?: { prefix: number };
      };
      assert.equal(splice?.prefix, 26 * 2 ** 18, "it says where the versions differ");
    }
    const recipe = `${digest}.recipe`;
    for (const { host } of hosts)
      assert.ok((await largeNames(join(host.home, "data"))).includes(recipe), host.name);
  });

  test("after two insertions far apart, every link carries little, also under a new name", async (t) => {
    const source = join(net.directory, "images");
    await mkdir(source);
    let bytes = randomBytes(8 * fetchedMax);
    await writeFile(join(source, "image-1.2.iso"), bytes);
    await net.agree(await publisher.publish(source, "images"), 30_000);
    for (const name of ["image-1.2.iso", "image-1.3.iso", "image-2.0.iso"]) {
      const before = await Promise.all(hosts.map(fetched));
      const [a, b] = [500_000, bytes.length - 500_000];
      bytes = Buffer.concat([
        bytes.subarray(0, a),
        randomBytes(1024),
        bytes.subarray(a, b),
        randomBytes(1024),
        bytes.subarray(b),
      ]);
      await writeFile(join(source, name), bytes);
      if (name === "image-2.0.iso") await rm(join(source, "image-1.3.iso"));
      await net.agree(await publisher.publish(source, "images"), 30_000);
      const sums = (await Promise.all(hosts.map(fetched))).map((sum, i) => sum - (before[i] ?? 0));
      t.diagnostic(`${name}: ${sums.join(", ")} bytes fetched`);
      assert.ok(Math.max(...sums) < fetchedMax, name);
      for (const { host, http } of hosts) {
        const served = await (await fetch(`${http}/images/${name}`)).arrayBuffer();
        assert.ok(bytes.equals(Buffer.from(served)), host.name);
        // The writer that received the upload has a small recipe only if the publisher sent a small delta.
        const recipe = largePath(join(host.home, "data"), `${sha256(bytes)}.recipe`);
        assert.ok((await stat(recipe)).size < fetchedMax, host.name);
      }
    }
  });

  test("a writer with followers lists the chunks of a new file without reading it again", async () => {
    const [source, bytes] = [join(net.directory, "listed"), randomBytes(3_000_000)];
    await mkdir(source);
    await writeFile(join(source, "a"), bytes);
    // Each writer gets a follower, and the reader asks for no list.
    for (const { http } of net.writers)
      await (
        await fetch(`${http}/.smalti/v1/commits?after=0&size=0&wait=0&by=${"a".repeat(16)}`)
      ).arrayBuffer();
    const reader = net.readers[0] ?? assert.fail("no reader");
    await reader.end();
    try {
      const height = await publisher.publish(source, "listed");
      const sums = new ChunkSums();
      sums.update(bytes);
      const list = Buffer.from(sums.list());
      for (const writer of net.writers) {
        await until(
          async () => (await writer.status()).height >= height,
          30_000,
          "it has the file",
        );
        const path = largePath(join(writer.host.home, "data"), sha256(bytes));
        await rename(path, `${path}.away`);
        const answer = await fetch(`${writer.http}/.smalti/v1/blobs/${sha256(bytes)}/chunks`);
        const said = Buffer.from(await answer.arrayBuffer());
        await rename(`${path}.away`, path);
        assert.ok(list.equals(said), writer.host.name);
      }
    } finally {
      await reader.start();
    }
  });

  test("without the streamed upload, other writers fetch the files after ordering", async () => {
    const source = join(net.directory, "several");
    await mkdir(source);
    for (const name of "abc") await writeFile(join(source, name), randomBytes(5_000_000));
    const [first] = net.writers.map(({ http }) => http);
    const before = await Promise.all(net.writers.map(fetched));
    const haveFetched = async (): Promise<boolean> =>
      (await Promise.all(net.writers.map(fetched))).every(
        (sum, i) => i === 0 || sum >= (before[i] ?? 0) + 5_000_000,
      );
    const gate = createServer((asked, answer) => {
      const { method, headers, url = "" } = asked;
      if (url.endsWith("/uploads")) return void answer.writeHead(404).end();
      const onward = request(`${first}${url}`, { method, headers }, (said) =>
        said.pipe(answer.writeHead(said.statusCode ?? 502, said.headers)),
      );
      asked.pipe(onward);
    });
    await once(gate.listen(0, "127.0.0.1"), "listening");
    try {
      const through = `http://127.0.0.1:${(gate.address() as AddressInfo).port}`;
      // With more servers, a publisher that has to wait would upload to those too.
      await net.agree(await publisher.publish(source, "several", [through]), 30_000);
      await until(haveFetched, 30_000, "the other writers have fetched");
    } finally {
      gate.closeAllConnections();
      gate.close();
    }
  });

  test("a writer fetches early only what a publisher signed for another writer", async () => {
    const { key, trust } = publisher;
    const [digest, size] = [sha256(Buffer.from("absent")), 5_000_000];
    const { publicKey } = key.signer;
    const good = { group: trust.network.group, publisher: publicKey, tree: "t", atMs: Date.now() };
    const said = async (bend: object, signer = key.signer): Promise<unknown> => {
      const body = Buffer.from(
        signFetchRequest({ ...good, digest, size, from: "w1", ...bend }, signer),
      );
      const headers = { "content-type": "application/octet-stream" };
      const url = `${net.writers[0]?.http}/.smalti/v1/fetches`;
      const answer = await (await fetch(url, { method: "POST", headers, body })).json();
      return (answer as { code?: string }).code ?? answer;
    };
    const { signer: stranger } = await loadKeyFile(
      join(hosts[0]?.host.home ?? "", "config", "keys", "node.json"),
      "node",
    );
    assert.deepEqual(await said({}), { complete: false });
    assert.equal(await said({}, stranger), "BAD_SIGNATURE");
    assert.equal(await said({ publisher: stranger.publicKey }, stranger), "NOT_PERMITTED");
    assert.equal(await said({ group: digest }), "NOT_PERMITTED");
    assert.equal(await said({ atMs: Date.now() - 3_600_000 }), "BAD_REQUEST");
    for (const from of ["w0", "r0", net.readers[0]?.http])
      assert.equal(await said({ from }), "BAD_REQUEST");
  });

  test("a delta with a wrong base, prefix or suffix is refused; a whole upload works", async () => {
    const old = sha256(await readFile(file()));
    const bytes = randomBytes(500_000);
    const digest = sha256(bytes);
    const { update, bytes: list } = publisher.sign({
      tree: "delta",
      baseHeight: 0,
      changes: [
        {
          path: "other.bin",
          leaf: { kind: "file", digest, size: bytes.length, executable: false },
          expect: "absent",
        },
      ],
    });
    const at = `${net.writers[0]?.http}/.smalti/v1/updates`;
    const stream = { "content-type": "application/vnd.smalti.stream" };
    const call = (path: string, method: string, body?: Uint8Array, headers = stream) =>
      fetch(`${at}${path}`, {
        method,
        headers,
        ...(body === undefined ? {} : { body: Buffer.from(body) }),
      });
    const binary = { "content-type": "application/octet-stream" };
    assert.equal((await call("", "POST", update.wire, binary)).status, 200);
    assert.equal((await call(`/${update.id}/changes`, "PUT", list)).status, 200);
    const put = (query: string, body: Uint8Array) =>
      call(`/${update.id}/blobs/${digest}?${query}`, "PUT", body);
    const cases: readonly (readonly [string, Uint8Array, string])[] = [
      [`base=${old}&prefix=1000&suffix=0`, bytes.subarray(1000), "BLOB_CORRUPT"],
      [`base=${old}&prefix=0&suffix=99999999999`, bytes, "INCOMPLETE"],
      [`base=${digest}&prefix=1&suffix=0`, bytes.subarray(1), "INCOMPLETE"],
      [`base=${old}&prefix=-1&suffix=0`, bytes, "BAD_REQUEST"],
      [`base=${old}&prefix=0&suffix=0&copies=x`, bytes, "BAD_REQUEST"],
      ...[
        { at: 0, baseAt: 0, length: 1000 },
        { at: 0, baseAt: 2 ** 39, length: 1000 },
        { at: 2 ** 39, baseAt: 0, length: 1000 },
      ].map(
        (copy) =>
          [
            `base=${old}&prefix=0&suffix=0&copies=${encodeCopies([copy])}`,
            bytes.subarray(1000),
            "BLOB_CORRUPT",
          ] as const,
      ),
      ["base=zz&prefix=1&suffix=0", bytes, "BAD_REQUEST"],
    ];
    for (const [query, body, code] of cases) {
      const response = await put(query, body);
      assert.ok(response.status >= 400, query);
      assert.equal(((await response.json()) as { code: string }).code, code, query);
    }
    assert.equal((await put("offset=0", bytes)).status, 200);
    assert.equal((await fetch(`${at}/${update.id}/submit`, { method: "POST" })).status, 200);
    await until(
      async () => (await fetch(`${net.writers[3]?.http}/delta/other.bin`)).status === 200,
      20_000,
      "the update is published",
    );
  });
});
