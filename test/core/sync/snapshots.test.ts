// Tier: quick
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import type { SnapshotRef } from "../../../src/core/committee/index.ts";
import { sha256Text } from "../../../src/core/crypto/index.ts";
import type { OfferedSnapshot, Outcome } from "../../../src/core/sync/index.ts";
import {
  empty,
  LoopHost,
  type Reply,
  replyWith,
  type SentRequest,
  trickling,
} from "../../support/sync/loop-host.ts";

const pieces = Array.from({ length: 60 }, (_, i) => ({
  digest: sha256Text(`piece ${i}`),
  bytes: 1_000_000,
}));
const gone = replyWith({ kind: "refused", code: "HISTORY_GONE" });

/** A host that has verified an epoch which begins after the batch `commit`. `serve` responds as an honest source. */
function behind(commit: number, seed = 1) {
  const host = new LoopHost({ seed, position: { laterEpochAfter: commit } });
  const snapshot: OfferedSnapshot = { digest: sha256Text("list"), bytes: 9, epoch: 1, commit };
  const stored = new Set<string>();
  const survey = (): Outcome => {
    const missing = pieces.filter(({ digest }) => !stored.has(digest));
    return { kind: "list", missing, total: pieces.length };
  };
  const store = (arrived: readonly SnapshotRef[]): Outcome => {
    for (const { digest } of arrived) {
      stored.add(digest);
      host.step({ type: "piece-stored", digest });
    }
    return { kind: "new", bytes: arrived.length * 1_000_000 };
  };
  const install = (): Outcome => {
    host.advance({ epoch: 1, commit });
    host.move({ laterEpochAfter: undefined });
    return { kind: "new", bytes: 0 };
  };
  const serve = ({ item }: SentRequest): Reply => {
    if (item.kind === "offer") return replyWith({ kind: "offer", snapshot });
    if (item.kind === "list") return { endMs: 10, outcome: survey };
    if (item.kind === "pieces") return { endMs: 100, outcome: () => store(item.pieces) };
    if (item.kind === "install") return { endMs: 10, outcome: install };
    return item.kind === "batches" ? gone : empty;
  };
  host.respond = serve;
  return { host, snapshot, serve };
}

const piecesOf = (requests: readonly SentRequest[]): readonly string[] =>
  requests.flatMap(({ item }) => (item.kind === "pieces" ? item.pieces : [])).map((p) => p.digest);

describe("when a snapshot is wanted", () => {
  test("at once if the later epoch is more than replay_max batches ahead", () => {
    const offers = [1000, 1001].map((commit) => {
      const { host } = behind(commit);
      host.run(100);
      return host.sent("offer").length;
    });
    assert.deepEqual(offers, [0, 1]);
  });

  test("before any batches, also if the host learns of the epoch during a visit", () => {
    const { host } = behind(5000);
    host.move({ laterEpochAfter: undefined });
    host.run(1);
    assert.equal(host.sent("hops").length, 1);
    host.move({ laterEpochAfter: 5000 });
    host.run(100);
    assert.deepEqual([host.sent("offer").length, host.sent("batches").length], [1, 0]);
  });

  test("not if the host has its state, and then the offer does not delay the batches", () => {
    const { host, snapshot } = behind(9000);
    host.advance({ commit: 5000 });
    const old = replyWith({ kind: "offer", snapshot: { ...snapshot, commit: 5000 } });
    host.respond = ({ item }) => (item.kind === "offer" ? old : empty);
    host.run(100);
    const counts = (["offer", "list", "batches"] as const).map((kind) => host.sent(kind).length);
    assert.deepEqual(counts, [1, 0, 1]);
  });

  test("after 10 s if no source supplies the batches before a near epoch", () => {
    const { host } = behind(5);
    host.run(9900);
    assert.equal(host.sent("offer").length, 0);
    host.run(10_000);
    assert.deepEqual([host.sent("install").length, host.position.executed], [1, 5]);
  });

  test("after 10 s if the host has the batches, but cannot execute them", () => {
    const { host, serve } = behind(5);
    host.move({ progress: { ...host.position.progress, commit: 5 } });
    host.respond = (request) => (request.item.kind === "batches" ? empty : serve(request));
    host.run(20_000);
    assert.equal(host.sent("install").length, 1);
  });

  test("not while every source supplies the batches before a near epoch", () => {
    const { host, serve } = behind(1000);
    host.respond = (request) =>
      request.item.kind === "batches"
        ? host.batchesUpTo(1000, { count: 10, endMs: 400 })
        : serve(request);
    host.run(60_000);
    assert.deepEqual([host.position.executed, host.sent("offer").length], [1000, 0]);
  });

  test("although one source supplies a trickle of batches", () => {
    const { host, serve } = behind(1000);
    host.respond = (request) =>
      request.item.kind === "batches" && request.source === "w0"
        ? host.batchesUpTo(1000, { count: 1, endMs: 400 })
        : serve(request);
    host.run(30_000);
    assert.equal(host.sent("install").length, 1);
  });

  test("no longer once replay has reached it", () => {
    const { host } = behind(5000);
    host.run(300);
    assert.equal(host.loop.transfer?.total, 60);
    host.advance({ commit: 5000 });
    const before = host.sent("pieces").length;
    host.run(60_000);
    assert.deepEqual(
      [host.loop.transfer, host.sent("pieces").length, host.sent("install").length],
      [undefined, before, 0],
    );
  });
});

describe("the pieces of a snapshot", () => {
  const all = pieces.map(({ digest }) => digest);

  test("each is requested once, and the snapshot is installed after the last", () => {
    const { host } = behind(5000);
    host.run(60_000);
    assert.deepEqual(piecesOf(host.requests), all);
    assert.deepEqual([host.sent("list").length, host.sent("install").length], [1, 1]);
  });

  test("a source that holds pieces back gets one request, which another repeats only at the end", () => {
    for (const seed of [1, 2, 3, 4]) {
      const { host, serve } = behind(5000, seed);
      host.respond = (request) =>
        request.item.kind === "pieces" && request.source === "w0" ? trickling : serve(request);
      host.run(60_000);
      const held = piecesOf(host.sent("pieces", "w0"));
      const others = piecesOf(host.requests.filter(({ source }) => source !== "w0"));
      assert.deepEqual([host.sent("pieces", "w0").length, host.sent("install").length], [1, 1]);
      assert.deepEqual(others, [...all.filter((digest) => !held.includes(digest)), ...held]);
    }
  });

  test("a piece is requested again only by a later visit, after the hedge delay", () => {
    const { host, serve } = behind(5000);
    const list = { kind: "list", missing: pieces.slice(0, 1), total: 60 } as const;
    host.respond = (request) => {
      const { kind } = request.item;
      if (kind === "list") return replyWith(list);
      return kind === "pieces" ? trickling : serve(request);
    };
    host.run(990);
    assert.equal(host.sent("pieces").length, 1);
    host.run(100);
    assert.equal(host.sent("pieces").length, 2);
  });

  test("a source cannot keep the last piece from others, however it times its responses", () => {
    const list = { kind: "list", missing: pieces.slice(0, 1), total: 60 } as const;
    const timesMs = [10, 500, 900, 1100, 2000, 5000];
    const timings = timesMs.flatMap((offerMs) =>
      timesMs.map((piecesMs) => ({ offerMs, piecesMs })),
    );
    for (const [seed, { offerMs, piecesMs }] of [...timings, ...timings].entries()) {
      const { host, serve } = behind(5000, seed);
      Object.assign(host.sources, { committee: [], configured: ["faulty", "honest"] });
      host.respond = (request) => {
        const { kind } = request.item;
        if (kind === "list") return replyWith(list);
        if (request.source === "honest" || kind === "hops") return serve(request);
        return kind === "offer"
          ? { ...serve(request), endMs: offerMs }
          : { ...gone, endMs: piecesMs };
      };
      host.run(10_000);
      assert.equal(host.sent("offer", "honest").length, 1, `${offerMs} ms, ${piecesMs} ms`);
      assert.equal(host.position.executed, 5000);
    }
  });

  test("those that a source has refused are requested from the next one", () => {
    const { host, serve } = behind(5000);
    const refusal = replyWith({ kind: "refused", code: "NOT_FOUND" });
    host.respond = (request) =>
      request.item.kind === "pieces" && request.source !== "w2" ? refusal : serve(request);
    host.run(120_000);
    assert.deepEqual(piecesOf(host.sent("pieces", "w2")), all);
  });

  test("a transfer continues after stored pieces, however long it took to verify them", () => {
    const { host, serve } = behind(5000);
    const list = { kind: "list", missing: pieces.slice(0, 1), total: 60 } as const;
    host.respond = (request) =>
      request.item.kind === "list" ? replyWith(list, 3_600_000) : serve(request);
    host.run(3_610_000);
    assert.deepEqual([piecesOf(host.requests), host.position.executed], [all.slice(0, 1), 5000]);
  });

  test("a source cannot commit the host to a snapshot that only it offers", () => {
    const { host, snapshot, serve } = behind(5000);
    const rare = { ...snapshot, digest: sha256Text("rare"), epoch: 2, commit: 6000 };
    const missing = [{ digest: sha256Text("withheld"), bytes: 1 }];
    host.move({ laterEpochAfter: 6000 });
    host.respond = (request) => {
      if (request.source !== "w0") return serve(request);
      if (request.item.kind === "offer") return replyWith({ kind: "offer", snapshot: rare });
      return request.item.kind === "list" ? replyWith({ kind: "list", missing, total: 1 }) : gone;
    };
    host.run(120_000);
    assert.equal(host.position.executed, 5000);
  });

  test("after a failed installation, the list is read again", () => {
    const { host, serve } = behind(5000);
    host.respond = (request) =>
      request.item.kind === "install" && host.sent("install").length === 1 ? empty : serve(request);
    host.run(60_000);
    assert.deepEqual([host.sent("list").length, host.position.executed], [2, 5000]);
  });
});
