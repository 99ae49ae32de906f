// Tier: quick
import assert from "node:assert/strict";
import { afterEach, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { requestSigned } from "../../../src/app/client/audit/served-receipt.ts";
import { MirrorClient } from "../../../src/app/client/verify/index.ts";
import { ContentClient } from "../../../src/app/client/verify/read/content-client.ts";
import {
  EpochTrust,
  verifyAcrossEpochs,
} from "../../../src/app/client/verify/trust/epoch-trust.ts";
import { findConvicted } from "../../../src/app/client/verify/trust/evidence.ts";
import { MemoryMarkStore } from "../../../src/app/client/verify/trust/high-water.ts";
import { bulkHeader } from "../../../src/app/shared/http/index.ts";
import { encodeEvidence, evidenceId } from "../../../src/core/accountability/index.ts";
import { fail, ok } from "../../../src/core/base/index.ts";
import { encode } from "../../../src/core/codec/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { answerHeads, certifiedHeads, Servers, timeOf } from "../../support/http/served-heads.ts";
import { misbehaviours } from "../../support/mirror/evidence-cases.ts";
import { castOf, digestOf } from "../../support/mirror/evidence-cast.ts";
import { hopChain } from "../../support/mirror/hop-chain.ts";

const cast = castOf();
const { network, verifier } = cast;
const trust = { network, verifier };
const heads = certifiedHeads(cast, 5);

const servers = new Servers();
afterEach(() => servers.close());

const clientOf = (urls: readonly string[]): MirrorClient =>
  new MirrorClient({ trust, servers: urls, marks: "none", maxAgeS: Number.POSITIVE_INFINITY });

describe("finding the newest state", () => {
  test("succeeds although a server adds arbitrary JSON to its answer", async () => {
    const liar = await servers.open(answerHeads(heads, 5, { host: { toString: 0 } }));
    const honest = await servers.open(answerHeads(heads, 5));
    assert.equal((await clientOf([liar, honest]).newestHead()).height, 5);
  });

  test("does not blame a server whose answer was not awaited", async () => {
    const honest = await Promise.all([1, 2, 3].map(() => servers.open(answerHeads(heads, 5))));
    const slow = await servers.open(() => undefined);
    const client = clientOf([slow, ...honest]);
    assert.equal((await client.newestHead()).height, 5);
    // The cancelled request fails now.
    await new Promise(setImmediate);
    assert.deepEqual(client.standings.at(-1), { url: slow, isAvoided: false });
  });
});

test("concurrent requests for the newest state store it once", async () => {
  const url = await servers.open(answerHeads(heads, 5));
  const marks = new MemoryMarkStore();
  const client = new MirrorClient({ trust, servers: [url], marks, maxAgeS: Infinity });
  let writes = 0;
  const write = marks.write.bind(marks);
  marks.write = async (mark) => {
    writes++;
    await sleep(100);
    return write(mark);
  };
  await Promise.all([client.newestHead(), client.newestHead()]);
  assert.equal(writes, 1);
});

describe("a conviction", () => {
  const wire = encodeEvidence(network, misbehaviours["contradicting-checkpoint"](cast));
  const key = network.writers[1]?.nodeKey;
  const accusing = (...evidence: string[]): object => ({
    convicted: evidence.map((one) => ({ key, evidence: one })),
  });

  test("is learnt from an honest server while another withholds its evidence", async () => {
    let [asked, release] = [0, (): unknown => undefined];
    const liar = await servers.open((_, response) => {
      asked++;
      release = () => response.destroy();
    });
    const honest = await servers.open((_, response) => {
      response.end(wire);
      release();
    });
    const shown = new Map([
      [liar, accusing(...Array.from({ length: 64 }, (_, i) => digestOf(`${i}`)))],
      [honest, accusing(evidenceId(wire))],
      ["http://culprit", { host: key }],
    ]);
    assert.deepEqual([...(await findConvicted(trust, shown)).keys()], ["http://culprit"]);
    assert.ok(asked <= 1, "the liar is asked for one proof per culprit");
  });

  test("is awaited only briefly", async () => {
    const silent = await servers.open(() => undefined);
    const shown = new Map([
      [silent, accusing(digestOf("none"))],
      ["http://culprit", { host: key }],
    ]);
    assert.equal((await findConvicted(trust, shown, 30)).size, 0);
  });
});

describe("a new epoch", () => {
  const { trust: genesis, hops } = hopChain(2);
  const openWith = (count: number): Promise<string> =>
    servers.open((request, response) => {
      const from = Number(new URL(request.url ?? "/", "http://host").searchParams.get("from"));
      response.end(encode(hops.slice(from, count)));
    });

  test("does not make any of its servers count as a liar", async () => {
    const known = new EpochTrust(genesis);
    const verify = () => (known.network.epoch === 2 ? ok("right") : fail("OTHER_EPOCH", "of 2"));
    const urls = await Promise.all([1, 2, 3, 4].map(() => openWith(2)));
    const found = await Promise.all(urls.map((url) => verifyAcrossEpochs(known, url, verify)));
    assert.deepEqual(found, Array(4).fill(ok("right")));
  });

  test("does not make a server that fails to prove it count as a liar", async () => {
    const failing = await servers.open((_, response) => response.writeHead(500).end());
    const asked = verifyAcrossEpochs(new EpochTrust(genesis), failing, () =>
      fail("OTHER_EPOCH", "of 1"),
    );
    await assert.rejects(asked, { name: "ServerError", status: 500 });
  });

  test("stays stored when another server concurrently shows an older epoch", async () => {
    let [stored, writing]: [readonly Uint8Array[], number] = [[], 0];
    const store = {
      read: async () => stored,
      write: async (all: readonly Uint8Array[]) => {
        assert.equal(++writing, 1, "one write at a time");
        await new Promise(setImmediate);
        stored = all;
        writing--;
      },
    };
    const known = new EpochTrust(genesis, store);
    const urls = await Promise.all([2, 1, 2, 1].map(openWith));
    await Promise.all(urls.map((url) => known.advance(url)));
    assert.deepEqual([known.network.epoch, stored.length], [2, 2]);
  });
});

test("a server that lags does not decide the height for a time", async () => {
  const stale = await servers.open(answerHeads(heads, 2));
  const honest = await servers.open(answerHeads(heads, 5));
  const client = clientOf([stale, honest]);
  const newest = await client.newestHead();
  const found = [0, 1, 2, 4, 5].map((height) => client.heightAt(timeOf(height) + 500, newest));
  assert.deepEqual(await Promise.all(found), [0, 1, 2, 4, 5]);
  assert.equal(await client.heightAt(timeOf(2) + 500), 2, "the client asks for the newest itself");
  assert.deepEqual(client.lies, [], "lagging is no lie");
});

test("the body of a signed response is read only up to the length of the file", async () => {
  const endless = await servers.open((_, response) => {
    const pour = (): void => {
      while (!response.destroyed && response.write(Buffer.alloc(65_536)));
    };
    response.on("drain", pour);
    pour();
  });
  assert.equal((await requestSigned(trust, endless, 100_000)).content, undefined);
  const honest = await servers.open((_, response) => response.end("content"));
  assert.equal((await requestSigned(trust, honest, 7)).content, sha256(Buffer.from("content")));
});

test("a server that omits most requested files is asked once, then the others", async () => {
  const files = new Map(
    Array.from({ length: 20 }, (_, i) => [digestOf(`file ${i}`), Buffer.from(`file ${i}`)]),
  );
  const asked = { slow: 0, odd: 0, honest: 0 };
  const openAs = (name: keyof typeof asked): Promise<string> =>
    servers.open(async (request, response) => {
      asked[name]++;
      let text = "";
      for await (const piece of request) text += String(piece);
      const { digests } = JSON.parse(text) as { digests: ReturnType<typeof digestOf>[] };
      const items = digests.map((digest) => {
        const bytes = files.get(digest) ?? assert.fail();
        return Buffer.concat([bulkHeader(digest, bytes.length), bytes]);
      });
      // The odd server adds a blob that was not requested.
      const besides = name === "odd" ? [bulkHeader(digestOf("odd"), 0)] : [];
      response.end(Buffer.concat(name === "honest" ? items : [...items.slice(0, 1), ...besides]));
    });
  const urls = await Promise.all((["slow", "odd", "honest"] as const).map(openAs));
  const client = new ContentClient({ servers: urls });
  const got = new Map<string, string>();
  for await (const { digest, bytes } of client.smallBlobs(files.keys()))
    got.set(digest, `${bytes}`);
  assert.deepEqual(new Set(got.values()), new Set([...files.values()].map(String)));
  assert.deepEqual(asked, { slow: 1, odd: 1, honest: 1 });
});
