// Tier: ci
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdir, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { afterEach, beforeEach, describe, test } from "node:test";
import { exportTree } from "../../../src/app/client/copy/index.ts";
import { scratchName } from "../../../src/app/client/local/index.ts";
import { MirrorClient } from "../../../src/app/client/verify/index.ts";
import { bulkHeader } from "../../../src/app/shared/http/index.ts";
import { type Digest, limits } from "../../../src/core/base/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { Servers } from "../../support/http/served-heads.ts";
import { castOf } from "../../support/mirror/evidence-cast.ts";

const { network, verifier } = castOf();

describe("bulk downloads", () => {
  const servers = new Servers();
  let directory: string;
  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), "smalti-bulk-"));
  });
  afterEach(async () => {
    await servers.close();
    await rm(directory, { recursive: true });
  });

  function randomBlobs(count: number, size: number): ReadonlyMap<Digest, Buffer> {
    const contents = Array.from({ length: count }, () => randomBytes(size));
    return new Map(contents.map((bytes) => [sha256(bytes), bytes]));
  }

  /** 20 MB, which takes two responses. */
  const medium = randomBlobs(100, 200_000);

  /** Serves blobs, and logs its requests. `fault` happens at the fourth item of each bulk response. */
  async function mirror(
    blobs: ReadonlyMap<Digest, Buffer>,
    fault?: "old release" | "wrong bytes" | "stops",
  ): Promise<{ url: string; requests: string[] }> {
    const requests: string[] = [];
    const url = await servers.open(async (request, response) => {
      const { range = "" } = request.headers;
      requests.push(`${request.method} ${range}`.trim());
      const single = blobs.get(request.url?.split("/").at(-1) as Digest);
      if (single !== undefined)
        return response
          .writeHead(range ? 206 : 200)
          .end(single.subarray(Number(/\d+/.exec(range) ?? 0)));
      const body = (await json(request)) as { digests: Digest[]; itemBytesMax: number };
      const bytesMax = fault === "old release" ? limits.packedBlobBytesMax : body.itemBytesMax;
      const items = body.digests.flatMap((digest, i) => {
        const bytes = blobs.get(digest) as Buffer;
        const sent = fault === "wrong bytes" && i === 3 ? randomBytes(bytes.length) : bytes;
        return bytes.length > bytesMax ? [] : [bulkHeader(digest, bytes.length), sent];
      });
      return response.end(Buffer.concat(fault === "stops" ? items.slice(0, 7) : items));
    });
    return { url, requests };
  }

  const clientOf = (...mirrors: readonly { url: string }[]): MirrorClient =>
    new MirrorClient({ trust: { network, verifier }, servers: mirrors.map(({ url }) => url) });

  async function exportAndCompare(client: MirrorClient): Promise<void> {
    const leaves = new Map(
      [...medium].map(([digest, { length: size }]) => [
        digest,
        { kind: "file", digest, size, executable: false } as const,
      ]),
    );
    const result = await exportTree(client, leaves, { directory });
    assert.deepEqual(result, { files: 100, bytes: 20_000_000, unchanged: 0 });
    for (const [digest, bytes] of medium)
      assert.ok(bytes.equals(await readFile(join(directory, digest))));
  }

  test("100 files of 200 kB take two requests", async () => {
    const host = await mirror(medium);
    await exportAndCompare(clientOf(host));
    assert.deepEqual(host.requests, ["POST", "POST"]);
  });

  test("2100 small files take two requests on a fast link", async () => {
    const blobs = randomBlobs(2100, 16);
    const host = await mirror(blobs);
    let count = 0;
    for await (const _ of clientOf(host).smallBlobs(blobs.keys())) count++;
    assert.deepEqual([count, host.requests], [2100, ["POST", "POST"]]);
  });

  test("a host of an earlier release costs one more request, and is not blamed", async () => {
    const host = await mirror(medium, "old release");
    const client = clientOf(host);
    await exportAndCompare(client);
    assert.deepEqual(host.requests, ["POST", ...Array(100).fill("GET")]);
    assert.deepEqual(client.standings, [{ url: host.url, isAvoided: false }]);
  });

  test("a newer host is preferred to one of an earlier release", async () => {
    const [old, current] = [await mirror(medium, "old release"), await mirror(medium)];
    await exportAndCompare(clientOf(old, current));
    assert.deepEqual([old.requests, current.requests], [["POST"], ["POST", "POST"]]);
  });

  test("a trickling server cannot hold a download that an earlier release can serve", async () => {
    let trickles = 0;
    const url = await servers.open((_, response) => {
      trickles++;
      const timer = setInterval(() => response.write(Buffer.of(0)), 100);
      response.once("close", () => clearInterval(timer));
    });
    await exportAndCompare(clientOf({ url }, await mirror(medium, "old release")));
    assert.equal(trickles, 1);
  });

  test("a server that sends a wrong file is named, and the next one sends the rest", async () => {
    const [liar, honest] = [await mirror(medium, "wrong bytes"), await mirror(medium)];
    const client = clientOf(liar, honest);
    await exportAndCompare(client);
    assert.deepEqual(
      client.lies.map(({ server }) => server),
      [liar.url],
    );
    assert.deepEqual([liar.requests, honest.requests], [["POST"], ["POST", "POST"]]);
  });

  test("a server that stops inside a file gets no further request", async () => {
    const [broken, honest] = [await mirror(medium, "stops"), await mirror(medium)];
    await exportAndCompare(clientOf(broken, honest));
    assert.deepEqual(broken.requests, ["POST"]);
  });

  test("an interrupted download of such a file is resumed", async () => {
    const [digest, bytes] = [...medium][0] as [Digest, Buffer];
    await mkdir(join(directory, scratchName()));
    await writeFile(join(directory, scratchName(), digest), bytes.subarray(0, 1000));
    const host = await mirror(medium);
    await exportAndCompare(clientOf(host));
    assert.deepEqual(host.requests, ["POST", "POST", `GET bytes=1000-${bytes.length - 1}`]);
  });

  test("a consumer that stops ends the download, and no server is blamed", async () => {
    const blobs = randomBlobs(2, 10);
    const [digest, bytes] = [...blobs][0] as [Digest, Buffer];
    let onClose = (): void => undefined;
    const closed = new Promise<void>((resolve) => {
      onClose = resolve;
    });
    const url = await servers.open((_, response) =>
      response.once("close", onClose).write(Buffer.concat([bulkHeader(digest, 10), bytes])),
    );
    const client = clientOf({ url });
    for await (const _ of client.smallBlobs(blobs.keys())) break;
    await closed;
    assert.deepEqual(client.standings, [{ url, isAvoided: false }]);
  });
});
