// Tier: ci
import assert from "node:assert/strict";
import { createHash, randomBytes } from "node:crypto";
import { EventEmitter, once } from "node:events";
import type { ServerResponse } from "node:http";
import { tmpdir } from "node:os";
import { describe, type TestContext, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { type ChunkedFile, MirrorClient } from "../../../src/app/client/verify/index.ts";
import { SourceShares } from "../../../src/app/client/verify/read/source-shares.ts";
import { ScratchSpace } from "../../../src/app/host/light/scratch-space.ts";
import { verifiedBytes } from "../../../src/app/host/light/verified-bytes.ts";
import { ChunkSums } from "../../../src/app/shared/chunk-sums/index.ts";
import { limits } from "../../../src/core/base/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { chunksDigest } from "../../../src/core/mirror/index.ts";
import { answerHeads, certifiedHeads, Servers } from "../../support/http/served-heads.ts";
import { castOf } from "../../support/mirror/evidence-cast.ts";

const chunk = limits.blobChunkBytes;
/** A server that waits this long before each response counts as distant, milliseconds. */
const distanceMs = 25;

describe("a download from several distant servers", () => {
  const cast = castOf();
  const answerHead = answerHeads(certifiedHeads(cast, 1), 1);
  const content = randomBytes(40 * chunk + 5);

  /** Returns a leaf of the content whose chunk list is that of `claimed`. */
  function leafOf(claimed: Buffer): { file: ChunkedFile; list: Uint8Array } {
    const sums = new ChunkSums();
    sums.update(claimed);
    const list = sums.list();
    const [digest, size, chunks] = [sha256(content), content.length, chunksDigest(list)];
    return { file: { kind: "file", executable: false, digest, size, chunks }, list };
  }
  const right = leafOf(content);
  const wrong = leafOf(Buffer.alloc(content.length));

  /** Sends the requested `part` of the content, which begins at `start`. */
  type Behaviour = (response: ServerResponse, part: Buffer, start: number) => unknown;
  const honest: Behaviour = (response, part) => response.end(part);
  const lying: Behaviour = (response, part) => response.end(Buffer.alloc(part.length));
  const hanging: Behaviour = () => undefined;
  const dripping: Behaviour = (response) => {
    const timer = setInterval(() => response.write("x"), 100);
    response.on("close", () => clearInterval(timer));
  };

  /** Starts servers, and a client that has seen their head. `sent` counts the bytes requested from each. */
  async function network(t: TestContext, behaviours: readonly Behaviour[], timeoutMs = 60_000) {
    const servers = new Servers();
    t.after(() => servers.close());
    const sent = behaviours.map(() => 0);
    let { list } = right;
    const open = (behaviour: Behaviour, i: number): Promise<string> =>
      servers.open(async (request, response) => {
        await sleep(distanceMs);
        if (request.url?.endsWith("/head")) return answerHead(request, response);
        if (request.url?.endsWith("/chunks")) return response.end(list);
        const [, from, to] = /bytes=(\d+)-(\d*)/.exec(request.headers.range ?? "") ?? [];
        const start = Number(from ?? 0);
        const part = content.subarray(start, to ? Number(to) + 1 : undefined);
        sent[i] = (sent[i] ?? 0) + part.length;
        response.statusCode = from === undefined ? 200 : 206;
        return behaviour(response, part, start);
      });
    const urls = await Promise.all(behaviours.map(open));
    const client = new MirrorClient({ trust: cast, servers: urls, timeoutMs, maxAgeS: Infinity });
    await client.head();

    async function download({ leaf = right, start = 0 } = {}): Promise<void> {
      list = leaf.list;
      let pieces: Uint8Array[] = [content.subarray(0, start)];
      await client.large(leaf.file, {
        offset: async () => Buffer.concat(pieces).length,
        hash: async () => createHash("sha256").update(Buffer.concat(pieces)),
        write: async (piece) => void pieces.push(Buffer.from(piece)),
        reset: async () => {
          pieces = [];
        },
      });
      list = right.list;
      assert.ok(Buffer.concat(pieces).equals(content));
    }
    const whole = { file: right.file, url: "/t/f", start: 0, end: content.length };
    return {
      client,
      sent,
      download,
      stream: () => verifiedBytes(client, whole, new ScratchSpace(tmpdir(), Infinity)),
      total: () => sent.reduce((a, b) => a + b),
      liars: () => client.lies.map(({ server }) => behaviours[urls.indexOf(server)]),
    };
  }

  test("every server sends a part, and no byte is sent twice", async (t) => {
    const { download, sent, total } = await network(t, [honest, honest, honest, honest]);
    await download();
    assert.ok(sent.every((bytes) => bytes > 0));
    assert.equal(total(), content.length);
  });

  test("a client that has seen the same head before still uses several servers", async (t) => {
    const { client, download, sent } = await network(t, [honest, honest, honest]);
    await client.newestHead();
    await client.newestHead();
    await download();
    assert.ok(sent.filter((bytes) => bytes > 0).length > 1);
  });

  test("it resumes within a chunk", async (t) => {
    const { download, total } = await network(t, [honest, honest]);
    await download({ start: 3 * chunk + 7 });
    assert.equal(total(), content.length - 3 * chunk);
  });

  test("it survives lying, hanging and dripping servers, and blames only the liar", async (t) => {
    const { download, liars } = await network(t, [honest, lying, hanging, dripping], 3000);
    await download();
    assert.deepEqual(liars(), [lying]);
  });

  test("the chunks that a server sent before it failed are not fetched again", async (t) => {
    const brief: Behaviour = (response, part) => response.end(part.subarray(0, chunk + 9));
    const { download, sent } = await network(t, [honest, brief]);
    await download();
    assert.equal(sent[0], content.length - chunk);
  });

  test("a resumed download blames a liar", async (t) => {
    const { download, liars } = await network(t, [honest, lying]);
    await download({ start: 7 });
    assert.deepEqual(liars(), [lying]);
  });

  test("it leaves a silent server long before the idle timeout", async (t) => {
    let responses = 0;
    const pausing: Behaviour = (response, part) => {
      const timer = setTimeout(() => response.end(part, () => responses++), 7000);
      response.once("close", () => clearTimeout(timer));
    };
    await (await network(t, [honest, pausing], 7500)).download();
    assert.equal(responses, 0);
  });

  test("a publisher's wrong chunk list neither stops it nor blames a server", async (t) => {
    const { download, liars, stream } = await network(t, [honest, honest]);
    await download({ leaf: wrong });
    // Another leaf has the same digest and the right list.
    for await (const _ of stream());
    assert.deepEqual(liars(), []);
  });

  test("a consumer that stops cancels the requests, and no server is blamed", {
    timeout: 10_000,
  }, async (t) => {
    const events = new EventEmitter();
    const onlyFirst: Behaviour = (response, part, start) =>
      start === 0 ? response.end(part) : events.emit("held", response);
    const { client, stream } = await network(t, [onlyFirst, onlyFirst]);
    const pieces = stream();
    const [[held]] = await Promise.all([once(events, "held"), pieces.next()]);
    await Promise.all([once(held, "close"), pieces.return(undefined)]);
    assert.ok(client.standings.every(({ isAvoided }) => !isAvoided));
  });

  test("stalled consumers share one budget for reading ahead", async (t) => {
    const { stream, total } = await network(t, [honest, honest]);
    const streams = Array.from({ length: 32 }, stream);
    await Promise.all(streams.map((pieces) => pieces.next()));
    // Meanwhile the others request all that they may.
    for await (const _ of stream());
    await Promise.all(streams.map((pieces) => pieces.return(undefined)));
    assert.ok(total() - content.length <= 32 * 24 * chunk);
  });

  test("a request is short until all servers are measured", () => {
    const shares = new SourceShares();
    shares.begin("first")(100 * chunk, 1000);
    assert.deepEqual(shares.next(["first", "second"], 1000), { server: "first", chunks: 4 });
  });

  test("each server has one request, sized by its speed, and a very slow one has none", () => {
    const shares = new SourceShares();
    const rates = { crawling: 0.25, slow: 1, fast: 3 };
    for (const [server, chunks] of Object.entries(rates))
      shares.begin(server)(chunks * chunk, 1000);
    const requests = Array.from({ length: 3 }, () => {
      const share = shares.next(Object.keys(rates), 1000);
      if (share !== undefined) shares.begin(share.server);
      return share;
    });
    assert.deepEqual(requests, [
      { server: "slow", chunks: 8 },
      { server: "fast", chunks: 24 },
      undefined,
    ]);
  });
});
