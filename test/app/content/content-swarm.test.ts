// Tier: ci
import assert from "node:assert/strict";
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { afterEach, describe, mock, type TestContext, test } from "node:test";
import { SimBlobStore } from "../../../sim/index.ts";
import { BlobFetcher } from "../../../src/app/host/content/blob-fetcher.ts";
import { ChunkedDownloads } from "../../../src/app/host/content/chunked-downloads.ts";
import { ContentSwarm } from "../../../src/app/host/content/content-swarm.ts";
import { briefTimeouts } from "../../../src/app/host/content/fetch-options.ts";
import { ChangeLists, ContentFetcher, Offers } from "../../../src/app/host/content/index.ts";
import { joinParts, partBytes, piecesOf } from "../../../src/app/host/content/pieces.ts";
import { Notifier } from "../../../src/app/shared/async/index.ts";
import { ChunkSums } from "../../../src/app/shared/chunk-sums/index.ts";
import { bulkHeader } from "../../../src/app/shared/http/index.ts";
import type { Digest } from "../../../src/core/base/index.ts";
import { changesDigest, chunksDigest, encodeChanges } from "../../../src/core/mirror/index.ts";
import { bytesOf, digestOf, inPieces } from "../../support/storage/blob-rules.ts";

const large = bytesOf(1, 9_000_000);
const small = Array.from({ length: 60 }, (_, i) => bytesOf(i + 2, 3000));
const listOf = (bytes: Uint8Array): Uint8Array => {
  const sums = new ChunkSums();
  sums.update(bytes);
  return sums.list();
};
const files = [large, ...small].map((bytes, i) => {
  const leaf = {
    kind: "file",
    digest: digestOf(bytes),
    size: bytes.length,
    executable: false,
  } as const;
  const chunks = i === 0 ? { chunks: chunksDigest(listOf(bytes)) } : {};
  return {
    path: String(i).padStart(3, "0"),
    leaf: { ...leaf, ...chunks },
    expect: "absent",
  } as const;
});
const list = encodeChanges({ tree: "t", baseHeight: 0, changes: files });
const ref = { digest: changesDigest(list), bytes: list.length };

/** Behaviour of a source. `silent` offers everything and sends nothing; `corrupt` sends wrong bytes; `stingy` offers one piece; `slow` sends parts barely fast enough; `spent` offers all but the first piece, and `lacking` does not have that one; `breaking` breaks off in each part. */
type Kind = "honest" | "silent" | "corrupt" | "stingy" | "slow" | "spent" | "lacking" | "breaking";

/** Sends 80 kB a second. */
function sendSlowly(response: ServerResponse, bytes: Uint8Array): void {
  let at = 0;
  const timer = setInterval(() => {
    response.write(bytes.subarray(at, at + 8000));
    at += 8000;
    if (at >= bytes.length) response.end();
  }, 100);
  response.once("close", () => clearInterval(timer));
}

test("a large update is fetched in whole blobs, except those that several sources should share", () => {
  function requests(sizesMiB: readonly number[], sources: number): number {
    const changes = sizesMiB.map((size, i) => {
      const digest = digestOf(Uint8Array.of(i));
      const leaf = {
        kind: "file",
        digest,
        chunks: digest,
        size: size * 2 ** 20,
        executable: false,
      } as const;
      return { path: `${i}`, leaf, expect: "absent" } as const;
    });
    const pieces = piecesOf({ tree: "t", baseHeight: 0, changes });
    const own = joinParts(pieces, sources);
    assert.deepEqual(
      own.map(({ digest }) => digest),
      pieces.map(({ digest }) => digest),
      "offers name pieces by position",
    );
    return own.filter(({ joined }) => joined !== "later").length;
  }
  assert.deepEqual(
    [requests([100, 10], 1), requests([1000, 10], 1), requests([1000, 10], 4)],
    [55, 2, 501],
  );
});

describe("fetching an update from several sources", () => {
  const servers: Server[] = [];
  afterEach(() => {
    for (const server of servers.splice(0)) {
      server.closeAllConnections();
      server.close();
    }
  });

  async function sourceOf(
    kind: Kind,
    onNoOffer = (): void => undefined,
  ): Promise<{ readonly url: string; readonly asked: () => number }> {
    const blobs = new SimBlobStore();
    await blobs.putSmall([list, ...small].map((bytes) => ({ digest: digestOf(bytes), bytes })));
    await blobs.putLarge(
      { digest: digestOf(large), size: large.length, offset: 0 },
      inPieces(large),
    );
    const chunked = new ChunkedDownloads(blobs);
    const offers = new Offers(blobs, { chunked, copies: 4, lists: new ChangeLists(blobs) });
    let asked = 0;
    const corrupted = (bytes: Uint8Array): Uint8Array =>
      kind === "corrupt" ? Uint8Array.from(bytes, (byte, i) => (i === 9 ? byte ^ 1 : byte)) : bytes;
    const answer = async (request: IncomingMessage, response: ServerResponse): Promise<void> => {
      const body: Buffer[] = [];
      for await (const piece of request) body.push(piece as Buffer);
      const { pathname, searchParams } = new URL(request.url ?? "", "http://x");
      const digest = (/[0-9a-f]{64}/.exec(pathname)?.[0] ?? "") as Digest;
      if (pathname.includes("/offers/")) {
        const wanted = Buffer.concat(body);
        const first = wanted.findIndex((byte) => byte > 0);
        if (kind === "spent" || kind === "lacking") wanted[0] = (wanted[0] ?? 0) & ~1;
        if (wanted.every((byte) => byte === 0)) onNoOffer();
        if (kind === "stingy")
          return void response.end(wanted.map((byte, i) => (i === first ? byte & -byte : 0)));
        const bits =
          kind === "honest"
            ? await offers.offer(digest, { requester: "asker", origin: "here" }, wanted)
            : wanted;
        return void response.end(bits);
      }
      asked++;
      if (kind === "silent") return;
      const isWhole = pathname.includes("/blob/");
      if (kind === "lacking" && (isWhole || searchParams.get("bytes")?.startsWith("0-")))
        return void response.writeHead(404).end();
      if (isWhole) return void response.end(await blobs.read(digest));
      if (pathname.endsWith("/chunks")) return void response.end(listOf(await blobs.read(digest)));
      if (pathname.endsWith("/part")) {
        const [start = 0, end = 0] = (searchParams.get("bytes") ?? "").split("-").map(Number);
        if (kind === "breaking") return void response.write("x", () => response.destroy());
        const part = corrupted((await blobs.read(digest)).subarray(start, end));
        return kind === "slow" ? sendSlowly(response, part) : void response.end(part);
      }
      const { digests = [] } = JSON.parse(Buffer.concat(body).toString()) as { digests?: Digest[] };
      for (const one of digests) {
        const bytes = corrupted(await blobs.read(one));
        response.write(Buffer.concat([bulkHeader(one, bytes.length), bytes]));
      }
      response.end();
    };
    const server = createServer((request, response) => void answer(request, response));
    servers.push(server);
    await new Promise<void>((done) => server.listen(0, "127.0.0.1", done));
    const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
    return { url, asked: () => asked };
  }

  async function fetched(kinds: readonly Kind[]): Promise<{ seconds: number; from: number }> {
    const sources = await Promise.all(kinds.map((kind) => sourceOf(kind)));
    const urls = sources.map(({ url }) => url);
    const blobs = new SimBlobStore();
    await blobs.putSmall([{ digest: ref.digest, bytes: list }]);
    const given = new Map<string, number>();
    const quiet = { info: () => undefined, warn: () => undefined, debug: () => undefined } as never;
    const fetcher = new ContentFetcher({
      blobs,
      log: quiet,
      sources: () => urls,
      swarm: { neighbours: () => urls, writers: () => urls },
      onBytes: (url, bytes) => void given.set(url, (given.get(url) ?? 0) + bytes),
    });
    const startedMs = performance.now();
    assert.ok((await fetcher.ensure(ref)) !== undefined);
    for (const bytes of [large, ...small])
      assert.ok(Buffer.from(await blobs.read(digestOf(bytes))).equals(bytes));
    fetcher.stop();
    return { seconds: (performance.now() - startedMs) / 1000, from: given.size };
  }

  test("no further part is fetched of a file that is taken down", async (t) => {
    const { url } = await sourceOf("honest");
    const blobs = new SimBlobStore();
    await blobs.putSmall([list, ...small].map((bytes) => ({ digest: digestOf(bytes), bytes })));
    let received = 0;
    const fetcher = new ContentFetcher({
      blobs,
      log: { info: () => undefined, warn: () => undefined, debug: () => undefined } as never,
      sources: () => [url],
      swarm: { neighbours: () => [url], writers: () => [url] },
      onBytes: (_, bytes) => {
        received += bytes;
      },
    });
    t.after(() => fetcher.stop());
    await fetcher.ensure(ref, { need: () => received === 0 });
    assert.ok(received > 0 && received < large.length, `${received} bytes arrived`);
  });

  test("a second attempt goes on with what arrived, and reads no byte of it again", async () => {
    const { url } = await sourceOf("honest");
    const blobs = new SimBlobStore();
    const arriving = new ChunkedDownloads(blobs);
    const swarm = new ContentSwarm({ neighbours: () => [url], writers: () => [] }, arriving);
    const changes = files.slice(0, 1);
    const pieces = piecesOf({ tree: "t", baseHeight: 0, changes });
    const read = mock.method(blobs, "readPart");
    const missing = new Map([[digestOf(large), large.length]]);
    let brought = 0;
    const attempt = (parts: number): Promise<void> =>
      swarm.run(ref.digest, {
        pieces,
        missing,
        isOver: () => brought >= parts,
        fetch: async () => true,
        fetchPart: async (source, part) => {
          if (brought >= parts) return false;
          const by = { base: undefined, ...briefTimeouts(60_000) };
          if ((await arriving.fetchPart(source, part, by)) > 0) brought++;
          return true;
        },
      });
    await attempt(2);
    assert.deepEqual([brought, missing.size], [2, 1]);
    await attempt(pieces.length + 1);
    assert.deepEqual([brought, missing.size], [pieces.length, 0]);
    assert.equal(read.mock.callCount(), 0);
  });

  /** Runs two fetches of one update from a source that offers everything. Returns what they requested, and how. */
  async function twoFetches(isFast: boolean, blobs = small) {
    const { url } = await sourceOf("silent");
    const pieces = blobs.map((bytes) => ({ digest: digestOf(bytes), size: 1_000_000 }));
    const sources = { neighbours: () => [url], writers: () => [] };
    const swarm = new ContentSwarm(sources, new ChunkedDownloads(new SimBlobStore()));
    if (isFast) swarm.load.onBytes(2 ** 50);
    const seen = { requested: 0, running: 0, runningMax: 0 };
    const overlap = new Notifier();
    const run = (isOptional: boolean) => {
      const missing = new Map(pieces.map(({ digest, size }) => [digest, size]));
      const fetch = async (_: string, wanted: Map<Digest, number>) => {
        seen.requested += wanted.size;
        seen.runningMax = Math.max(seen.runningMax, ++seen.running);
        overlap.notify();
        await overlap.until(() => seen.runningMax === 4, { ms: isFast ? 20_000 : 30 });
        for (const digest of wanted.keys()) missing.delete(digest);
        wanted.clear();
        seen.running--;
        return true;
      };
      const job = {
        pieces,
        missing,
        isOptional,
        fetch,
        isOver: () => false,
        fetchPart: assert.fail,
      };
      return swarm.run(ref.digest, job as never).then(() => missing.size);
    };
    assert.deepEqual(await Promise.all([run(false), run(true)]), [0, 0]);
    return seen;
  }

  test("on a fast link rounds overlap, and two fetches of an update request each piece once", async () => {
    assert.deepEqual(await twoFetches(true), { requested: 60, running: 0, runningMax: 4 });
  });

  test("two fetches that are offered the same piece request it once", async () => {
    assert.equal((await twoFetches(false, small.slice(0, 1))).requested, 1);
  });

  test("on a slow link, a prefetch and further rounds wait", async () => {
    const { requested, runningMax } = await twoFetches(false);
    assert.equal(requested, 60);
    assert.ok(runningMax <= 2, `${runningMax} rounds at once`);
  });

  test("the swarm continues beyond its time-out as long as each round makes progress", async () => {
    const { url } = await sourceOf("silent");
    const pieces = small.map((bytes) => ({ digest: digestOf(bytes), size: bytes.length }));
    const missing = new Map(pieces.map(({ digest, size }) => [digest, size]));
    const sources = { neighbours: () => [url], writers: () => [] };
    const swarm = new ContentSwarm(sources, new ChunkedDownloads(new SimBlobStore()));
    const now = performance.now.bind(performance);
    let aheadMs = 0;
    const clock = mock.method(performance, "now", () => now() + aheadMs);
    await swarm.run(ref.digest, {
      pieces,
      missing,
      isOver: () => false,
      fetchPart: async () => true,
      fetch: async (_, wanted) => {
        aheadMs += 100_000;
        for (const digest of [...wanted.keys()]) {
          missing.delete(digest);
          wanted.delete(digest);
        }
        return true;
      },
    });
    clock.mock.restore();
    assert.equal(missing.size, 0);
  });

  /** Fetches {@link large} from a neighbour that offers all but the first part, and a writer that offers nothing. */
  async function lastPartFrom(t: TestContext, near: Kind, writer: Kind) {
    const now = performance.now.bind(performance);
    let [aheadMs, refusals] = [0, 0];
    t.mock.method(performance, "now", () => now() + aheadMs);
    // The swarm waits 12.1 s for one part, and would wait 19 s for the whole file.
    const onNoOffer = (): void => {
      if (++refusals === 2) aheadMs = 13_000;
    };
    const urls = [(await sourceOf(near, onNoOffer)).url, (await sourceOf(writer)).url];
    const [blobs, sent] = [new SimBlobStore(), [0, 0]];
    const fetcher = new BlobFetcher({
      blobs,
      log: { info: () => undefined, warn: () => undefined, debug: () => undefined } as never,
      sources: () => urls.slice(1),
      swarm: { neighbours: () => urls.slice(0, 1), writers: () => [] },
      onBytes: (url, bytes) =>
        void sent.splice(urls.indexOf(url), 1, (sent[urls.indexOf(url)] ?? 0) + bytes),
    });
    const pieces = piecesOf({ tree: "t", baseHeight: 0, changes: files.slice(0, 1) });
    await fetcher.fetch([[digestOf(large), large.length]], {
      update: { changes: ref.digest, pieces },
      isWanted: () => refusals < 5,
    });
    assert.ok(blobs.has(digestOf(large)));
    return sent;
  }

  test("a part that nobody offers is soon fetched from a neighbour, and no other one again", async (t) => {
    assert.deepEqual(await lastPartFrom(t, "spent", "honest"), [large.length, 0]);
  });

  test("it is fetched from a writer if the neighbour lacks it", async (t) => {
    assert.deepEqual(await lastPartFrom(t, "lacking", "honest"), [
      large.length - partBytes,
      partBytes,
    ]);
  });

  test("the whole file is fetched if the parts of a source do not fit the list", {
    timeout: 120_000,
  }, async (t) => {
    assert.deepEqual(await lastPartFrom(t, "lacking", "corrupt"), [
      large.length - partBytes,
      large.length,
    ]);
  });

  test("the whole file is fetched if no part arrives in one go", {
    timeout: 120_000,
  }, async (t) => {
    const sent = await lastPartFrom(t, "lacking", "breaking");
    assert.deepEqual(sent, [large.length - partBytes, large.length]);
  });

  test("a reader that has all of an update offers it to any neighbour; others ration it", async () => {
    const served = async (unlimitedWhenComplete: boolean, stored: readonly Uint8Array[]) => {
      const blobs = new SimBlobStore();
      await blobs.putSmall([list, ...stored].map((bytes) => ({ digest: digestOf(bytes), bytes })));
      const whole = { digest: digestOf(large), size: large.length, offset: 0 };
      await blobs.putLarge(whole, inPieces(large));
      const of = { chunked: new ChunkedDownloads(blobs), lists: new ChangeLists(blobs) };
      const offers = new Offers(blobs, { ...of, copies: 4, unlimitedWhenComplete });
      const first = Uint8Array.of(1);
      const asking = Array.from({ length: 10 }, (_, i) =>
        offers.offer(ref.digest, { requester: `${i}`, origin: `${i}` }, first),
      );
      return (await Promise.all(asking)).filter((bits) => bits?.[0] === 1).length;
    };
    assert.equal(await served(true, small), 10);
    assert.equal(await served(true, small.slice(1)), 4);
    assert.equal(await served(false, small), 4);
  });

  test("all that a source offers is fetched at once, and one that failed is asked last", async (t) => {
    const urls = [(await sourceOf("silent")).url, (await sourceOf("silent")).url];
    const now = performance.now.bind(performance);
    let aheadMs = 0;
    t.mock.method(performance, "now", () => now() + aheadMs);
    for (let run = 0; run < 10; run++) {
      const pieces = small.map((bytes) => ({ digest: digestOf(bytes), size: bytes.length }));
      const missing = new Map(pieces.map(({ digest, size }) => [digest, size]));
      const sources = { neighbours: () => urls, writers: () => [] };
      const asked: string[] = [];
      await new ContentSwarm(sources, new ChunkedDownloads(new SimBlobStore())).run(ref.digest, {
        pieces,
        missing,
        isOver: () => false,
        fetchPart: async () => true,
        fetch: async (source, wanted) => {
          if (asked.push(source) > 1) for (const some of [missing, wanted]) some.clear();
          else assert.equal(wanted.size, pieces.length);
          // By the next round, it is not avoided any more.
          setImmediate(() => {
            aheadMs += 2000;
          });
          return wanted.size === 0;
        },
      });
      assert.deepEqual(asked.toSorted(), urls.toSorted());
    }
  });

  test("a source that gives little keeps no other one out, and none is asked for all tiny files", async (t) => {
    const [stingy, other] = [await sourceOf("stingy"), await sourceOf("silent")];
    const pieces = Array.from({ length: 2000 }, (_, i) => ({
      digest: digestOf(Buffer.from(`${i}`)),
      size: 4,
    }));
    const missing = new Map(pieces.map(({ digest, size }) => [digest, size]));
    const now = performance.now.bind(performance);
    let aheadMs = 0;
    t.mock.method(performance, "now", () => {
      aheadMs += 200;
      return now() + aheadMs;
    });
    const asked = { stingy: 0, other: [] as number[] };
    const sources = { neighbours: () => [stingy.url, other.url], writers: () => [] };
    await new ContentSwarm(sources, new ChunkedDownloads(new SimBlobStore())).run(ref.digest, {
      pieces,
      missing,
      isOver: () => false,
      fetchPart: async () => true,
      fetch: async (source, wanted) => {
        if (source === stingy.url) asked.stingy++;
        else if (asked.other.push(wanted.size) === 1) return false;
        for (const digest of wanted.keys()) missing.delete(digest);
        wanted.clear();
        return true;
      },
    });
    assert.equal(missing.size, 0);
    assert.ok(asked.stingy < 8, `${asked.stingy} rounds`);
    assert.equal(Math.max(...asked.other), 512);
  });

  test("a source that was far slower is not asked again while another one offers enough", async (t) => {
    const urls = [(await sourceOf("silent")).url, (await sourceOf("silent")).url];
    const pieces = Array.from({ length: 20_000 }, (_, i) => ({
      digest: digestOf(Buffer.from(`${i}`)),
      size: 4,
    }));
    const missing = new Map(pieces.map(({ digest, size }) => [digest, size]));
    const now = performance.now.bind(performance);
    let [aheadMs, slowlyAsked] = [0, 0];
    t.mock.method(performance, "now", () => now() + aheadMs);
    const sources = { neighbours: () => urls, writers: () => [] };
    await new ContentSwarm(sources, new ChunkedDownloads(new SimBlobStore())).run(ref.digest, {
      pieces,
      missing,
      isOver: () => false,
      isSlow: (source) => source === urls[0] && slowlyAsked > 0,
      fetchPart: async () => true,
      fetch: async (source, wanted) => {
        if (source === urls[0]) {
          slowlyAsked++;
          // By the next round, it is not avoided any more.
          setImmediate(() => {
            aheadMs += 2000;
          });
          return false;
        }
        for (const digest of wanted.keys()) missing.delete(digest);
        wanted.clear();
        return true;
      },
    });
    assert.deepEqual([missing.size, slowlyAsked], [0, 1]);
  });

  test("every honest source delivers a share", async () => {
    const { from } = await fetched(["honest", "honest", "honest"]);
    assert.equal(from, 3);
  });

  test("a source that sends just fast enough does not hold up the others", async () => {
    const { seconds } = await fetched(["slow", "honest"]);
    assert.ok(seconds < 20, `${seconds} s, and one of its parts takes 26`);
  });

  test("sources that do not deliver what they offer delay the update only briefly", async () => {
    const { seconds } = await fetched(["silent", "corrupt", "honest", "silent"]);
    assert.ok(seconds < 12, `${seconds} s`);
  });
});
