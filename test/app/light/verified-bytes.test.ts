// Tier: quick
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { createServer, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { describe, type TestContext, test } from "node:test";
import { type MirrorClient, NoHonestServerError } from "../../../src/app/client/verify/index.ts";
import { ContentClient } from "../../../src/app/client/verify/read/content-client.ts";
import { ScratchSpace } from "../../../src/app/host/light/scratch-space.ts";
import { verifiedBytes } from "../../../src/app/host/light/verified-bytes.ts";
import { ChunkSums } from "../../../src/app/shared/chunk-sums/index.ts";
import { type Digest, limits } from "../../../src/core/base/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { chunksDigest } from "../../../src/core/mirror/index.ts";

const chunk = limits.blobChunkBytes;

/** A server of one blob: its chunk list fits `content`, and its bytes are `served`. */
async function serverOf(content: Buffer, served: Buffer): Promise<{ url: string; server: Server }> {
  const sums = new ChunkSums();
  sums.update(content);
  const server = createServer((request, response) => {
    if (request.url?.endsWith("/chunks")) return void response.end(sums.list());
    const [, from, to] = /bytes=(\d+)-(\d+)/.exec(request.headers.range ?? "") ?? [];
    const part = from === undefined ? served : served.subarray(Number(from), Number(to) + 1);
    response.writeHead(from === undefined ? 200 : 206).end(part);
  });
  await new Promise<void>((done) => server.listen(0, "127.0.0.1", done));
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, server };
}

/** A client whose server serves `bytes` with a matching chunk list. */
async function clientWith(t: TestContext, bytes: Buffer): Promise<MirrorClient> {
  const { url, server } = await serverOf(bytes, bytes);
  t.after(() => server.close().closeAllConnections());
  return new ContentClient({ servers: [url] }) as MirrorClient;
}

function fileOf(content: Buffer, chunksOf: Buffer) {
  const sums = new ChunkSums();
  sums.update(chunksOf);
  const digest: Digest = sha256(content);
  return {
    kind: "file",
    digest,
    size: content.length,
    executable: false,
    chunks: chunksDigest(sums.list()),
  } as const;
}

async function collect(
  client: MirrorClient,
  file: ReturnType<typeof fileOf>,
  start: number,
  end: number,
) {
  const got: Uint8Array[] = [];
  for await (const piece of verifiedBytes(
    client,
    { file, url: "/demo/f", start, end },
    new ScratchSpace(tmpdir(), Infinity),
  ))
    got.push(piece);
  return Buffer.concat(got);
}

describe("large files through the proxy, verified chunk by chunk", () => {
  const right = randomBytes(9 * chunk + 17);

  test("any range is exact to the byte", async (t) => {
    const [client, file] = [await clientWith(t, right), fileOf(right, right)];
    const ranges = [
      [0, right.length],
      [0, 1],
      [chunk - 1, chunk + 1],
      [3, 5 * chunk],
      [right.length - 1, right.length],
      [8 * chunk, right.length],
    ];
    for (const [start = 0, end = 0] of ranges)
      assert.deepEqual(
        await collect(client, file, start, end),
        right.subarray(start, end),
        `${start}-${end}`,
      );
  });

  test("a colluding publisher and server cannot pass off other bytes as the file", async (t) => {
    const other = randomBytes(right.length);
    const client = await clientWith(t, other);
    const got: Uint8Array[] = [];
    const passing = async (): Promise<void> => {
      const wanted = { file: fileOf(right, other), url: "/demo/f", start: 0, end: right.length };
      for await (const piece of verifiedBytes(client, wanted, new ScratchSpace(tmpdir(), Infinity)))
        got.push(piece);
    };
    await assert.rejects(passing(), NoHonestServerError);
    assert.ok(Buffer.concat(got).length < right.length, "the client received a whole false file");
  });

  test("servers lie if their bytes contradict the digest, not a wrong chunk list", async () => {
    const wrong = Buffer.from(right);
    wrong[5 * chunk] = (wrong[5 * chunk] ?? 0) ^ 1;
    const servers = await Promise.all([serverOf(right, wrong), serverOf(right, right)]);
    const client = new ContentClient({ servers: servers.map(({ url }) => url) }) as MirrorClient;
    try {
      const misled = fileOf(right, randomBytes(right.length));
      await assert.rejects(client.chunkList(misled), NoHonestServerError);
      assert.deepEqual(client.lies, [], "all servers have another list than the publisher's");
      const file = fileOf(right, right);
      // The publisher's list, served by an accomplice: a server that contradicts it may be right.
      const list = await client.chunkList(file);
      const altered = Buffer.from(list);
      altered.fill(0, 0, 32);
      await assert.rejects(
        client.chunks(misled, altered, { first: 0, count: 1 }),
        NoHonestServerError,
      );
      client.judgeChunks(misled.digest, false);
      assert.deepEqual(client.lies, []);
      assert.deepEqual(await collect(client, file, 0, right.length), right);
      assert.deepEqual(
        client.lies.map(({ server }) => server),
        [servers[0].url],
        "the whole file matches its digest, so the server that sent other bytes lied",
      );
    } finally {
      for (const { server } of servers) server.close();
    }
  });
});
