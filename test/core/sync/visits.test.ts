// Tier: quick
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { Prng } from "../../../src/core/base/index.ts";
import { PlumtreeBroadcast } from "../../../src/core/broadcast/index.ts";
import {
  empty,
  LoopHost,
  namesOf,
  type Reply,
  replyWith,
  silent,
  trickling,
} from "../../support/sync/loop-host.ts";

const seeds = [1, 2, 3, 4, 5, 6];
const sourcesOf = (requests: readonly { readonly source: string }[]): readonly string[] =>
  [...new Set(requests.map(({ source }) => source))].sort();

describe("the committee's slots", () => {
  const faults: Record<string, (host: LoopHost) => Reply> = {
    "stay silent": () => silent,
    "trickle forever": () => trickling,
    refuse: () => replyWith({ kind: "refused", code: "HISTORY_GONE" }),
    "send invalid batches": () => replyWith({ kind: "invalid" }),
    "send one batch at once": (host) => host.batchesUpTo(2000, { count: 1 }),
    "send one batch slowly": (host) => host.batchesUpTo(2000, { count: 1, endMs: 14_000 }),
  };
  for (const [name, fault] of Object.entries(faults))
    test(`f sources that ${name} do not keep a host from the honest one`, () => {
      for (const f of [1, 2, 3])
        for (const seed of seeds) {
          const sources = { committee: namesOf("w", f + 1), faults: { f, c: 0 } };
          const host = new LoopHost({ seed, sources, position: { isBehind: true } });
          host.respond = ({ source, item }) => {
            if (item.kind !== "batches") return empty;
            return source === "w0" ? host.batchesUpTo(2000) : fault(host);
          };
          host.run(60_000);
          assert.equal(host.position.progress.commit, 2000, `f ${f}, seed ${seed}`);
          assert.ok(host.sent("batches", "w0").length >= 19, "the honest one supplied them");
        }
    });

  test("a writer that gets only ticks asks every source for hops and batches, without end", () => {
    const host = new LoopHost();
    host.run(3_600_000);
    const before = host.requests.length;
    host.run(12_000);
    const recent = host.requests.slice(before);
    for (const kind of ["hops", "batches"])
      assert.deepEqual(
        sourcesOf(recent.filter(({ item }) => item.kind === kind)),
        host.sources.committee,
      );
    assert.ok(host.sent("hops").length <= 1610, "it pauses between visits that bring nothing");
  });

  test("a visit without batches is reported, also if its source did not respond at all", () => {
    const sources = { committee: namesOf("w", 5), faults: { f: 2, c: 0 } };
    const host = new LoopHost({ sources, position: { isBehind: true } });
    host.respond = ({ source, item }) => {
      if (source === "w0") return silent;
      if (source === "w1" || item.kind !== "batches") return empty;
      // Both deliver the same batches, so one is overtaken.
      return source === "w2" ? trickling : host.batchesUpTo(1e6, { endMs: 20_000 });
    };
    host.run(300_000);
    const reports = host.noRanges.map(({ source, tookMs }) => `${source} ${tookMs}`);
    assert.deepEqual([...new Set(reports)].sort(), ["w0 15000", "w1 20"]);
  });

  test("a host that is behind waits at no source that lacks the batches", () => {
    const bootstrapPeers = namesOf("w", 3);
    const broadcast = new PlumtreeBroadcast({
      bootstrapPeers,
      random: new Prng(1),
      followedMax: 1,
    });
    const host = new LoopHost({ broadcast, position: { isWriter: false, isBehind: true } });
    host.step({ type: "enter" });
    host.run(4000);
    assert.deepEqual([sourcesOf(host.sent("batches")), host.sent("poll")], [bootstrapPeers, []]);
  });

  test("a response that is arriving is never cancelled, nor repeated at its source", () => {
    const host = new LoopHost({ position: { isBehind: true } });
    host.respond = ({ item }) => (item.kind === "batches" ? trickling : empty);
    for (let i = 0; i < 60; i++) {
      host.run(60_000);
      for (const type of ["hint", "enter"] as const) host.step({ type });
    }
    const sent = host.sent("batches");
    assert.deepEqual([sent.length, sourcesOf(sent).length, host.open.size], [2, 2, 2]);
  });

  test("a fast line carries one copy of each batch, and no pause follows progress", () => {
    const host = new LoopHost({ position: { isBehind: true } });
    host.respond = ({ item }) => (item.kind === "batches" ? host.batchesUpTo(9000) : empty);
    host.run(1800);
    assert.equal(host.position.progress.commit, 9000);
    assert.equal(host.sent("batches").length, 90);
  });

  test("a writer that advances by live messages requests hops, but no batches", () => {
    const host = new LoopHost();
    for (let commit = 1; commit <= 30_000; commit++) {
      host.advance({ commit });
      host.run(2);
    }
    assert.ok(host.sent("hops").length >= 20);
    assert.equal(host.sent("batches").length, 0);
  });

  test("a convicted source is not visited, and a halted host visits none", () => {
    const host = new LoopHost({ sources: { isTrusted: (source) => source !== "w1" } });
    const halted = new LoopHost({ position: { isHalted: true } });
    for (const one of [host, halted]) one.run(60_000);
    assert.deepEqual([sourcesOf(host.requests), halted.requests], [["w0", "w2"], []]);
  });

  test("a host without a new lease also visits convicted sources, which may have been pardoned", () => {
    const sources = { committee: [], configured: ["c0"], isTrusted: () => false };
    const host = new LoopHost({ position: { isWriter: false }, sources });
    host.run(160_000);
    assert.deepEqual(sourcesOf(host.sent("batches")), ["c0"]);
  });

  test("a source that hands out old leases one by one does not keep a host from a convicted one", () => {
    const sources = {
      committee: [],
      configured: ["c0", "c1"],
      isTrusted: (url: string) => url === "c1",
    };
    const host = new LoopHost({ position: { isWriter: false, leaseAgeMs: 86_400_000 }, sources });
    for (const leaseS of [1, 2, 3]) {
      host.advance({ leaseS });
      host.run(100_000);
    }
    assert.notEqual(host.sent("batches", "c0").length, 0);
  });

  test("each configured source has a slot of its own", () => {
    const configured = namesOf("c", 5);
    const host = new LoopHost({ sources: { committee: [], configured } });
    host.respond = () => trickling;
    host.run(3_600_000);
    assert.deepEqual([sourcesOf([...host.open.values()]), host.requests.length], [configured, 5]);
  });
});

describe("the slot of former writers and neighbours", () => {
  const amongStrangers = (neighbours: readonly string[], seed = 1): LoopHost =>
    new LoopHost({ seed, position: { isBehind: true }, sources: { committee: [], neighbours } });

  test("a stranger's visit is cancelled at its deadline, which doubles until it is met", () => {
    const host = amongStrangers(["n"]);
    const deadlinesS = () =>
      host.requests.flatMap(({ sentMs, cancelledMs }) =>
        cancelledMs === undefined ? [] : [Math.round((cancelledMs - sentMs) / 1000)],
      );
    host.respond = () => trickling;
    host.run(220_000);
    assert.deepEqual(deadlinesS(), [30, 60, 120]);
    host.respond = () => empty;
    host.run(250_000);
    host.respond = () => trickling;
    host.run(35_000);
    assert.deepEqual(deadlinesS(), [30, 60, 120, 240, 30]);
  });

  test("a host whose writers are all gone reaches one honest stranger among many that trickle", () => {
    for (const seed of seeds) {
      const host = amongStrangers(namesOf("n", 8), seed);
      host.sources = { ...host.sources, committee: namesOf("w", 3), former: ["honest"] };
      host.respond = ({ source }) => (source === "honest" ? empty : trickling);
      host.run(9 * 33_000);
      assert.ok(host.sent("batches", "honest").length > 0, `seed ${seed}`);
    }
  });

  test("new sources cannot keep an older one from its turn", () => {
    const host = amongStrangers(["old"]);
    host.run(1000);
    for (let second = 0; second < 300; second++) {
      host.sources = { ...host.sources, neighbours: [...namesOf(`n${second}-`, 100), "old"] };
      host.run(1000);
    }
    assert.ok(host.sent("hops", "old").length >= host.sent("hops").length / 2);
  });
});

describe("hints", () => {
  test("a hint ends the pause for f+1 visits, but does not choose their sources", () => {
    const [hinted, other] = [new LoopHost(), new LoopHost()];
    for (const host of [hinted, other]) host.run(500);
    hinted.step({ type: "hint" });
    for (const host of [hinted, other]) host.run(500);
    assert.deepEqual([hinted.sent("hops").length, other.sent("hops").length], [3, 1]);
    assert.deepEqual(sourcesOf(hinted.requests), hinted.sources.committee);
  });

  test("a flood of false hints neither delays visits nor multiplies them", () => {
    const [flooded, other] = [new LoopHost(), new LoopHost()];
    for (let i = 0; i < 6000; i++) {
      flooded.step({ type: "hint" });
      for (const host of [flooded, other]) host.run(100);
    }
    const extra = flooded.sent("hops").length - other.sent("hops").length;
    assert.ok(extra >= 0 && extra <= 40, `${extra} more visits`);
  });

  test("a host that has advanced follows hints at once again", () => {
    const host = new LoopHost();
    for (let i = 0; i < 200; i++) {
      host.step({ type: "hint" });
      host.run(1000);
    }
    host.advance({ commit: 1 });
    const before = host.sent("hops").length;
    host.step({ type: "hint" });
    host.run(300);
    assert.ok(host.sent("hops").length >= before + 2);
  });
});

describe("readers", () => {
  /** The writers have no follower slot for this reader. Its neighbours hold each poll, and send nothing. */
  function misledReader(): LoopHost {
    const [bootstrapPeers, neighbours] = [namesOf("w", 3), ["r1", "r2"]];
    const options = { bootstrapPeers, neighbours: () => neighbours, followedMax: 2 };
    const broadcast = new PlumtreeBroadcast({ ...options, random: new Prng(5) });
    const host = new LoopHost({
      broadcast,
      position: { isWriter: false },
      sources: { neighbours },
    });
    const renewLease = () => {
      host.advance({ leaseS: Math.floor(host.nowMs / 1000) });
      return { kind: "checkpoint" } as const;
    };
    host.respond = ({ source, item }) => {
      const isPoll = item.kind === "poll";
      if (source.startsWith("r")) return replyWith({ kind: "empty" }, isPoll ? 20_000 : 10);
      if (isPoll) return replyWith({ kind: "refused", code: "NO_PLACE" });
      return item.kind === "batches" ? { endMs: 10, outcome: renewLease } : empty;
    };
    host.step({ type: "enter" });
    return host;
  }
  const writerVisits = (host: LoopHost): number =>
    host.sent("hops").filter(({ source }) => source.startsWith("w")).length;

  test("a reader asks a writer once its neighbours have delivered no lease for 150 s", () => {
    const host = misledReader();
    host.run(149_000);
    assert.deepEqual([writerVisits(host), host.withheld], [0, 0]);
    host.run(10_000);
    assert.deepEqual([writerVisits(host), host.withheld], [1, 1]);
  });

  test("readers of a halted network back off to one visit of a writer per minute", () => {
    const host = new LoopHost({ position: { isWriter: false, leaseAgeMs: 151_000 } });
    host.run(1_000_000);
    const before = writerVisits(host);
    host.run(600_000);
    const visits = writerVisits(host) - before;
    assert.ok(visits >= 10 && visits <= 14, `${visits} visits`);
  });

  test("a host asks for the documents of splits only if it does not advance, or has signed one", () => {
    const asksForSplits = (position: Partial<LoopHost["position"]>, reply: Reply): boolean => {
      const host = new LoopHost({ position });
      host.respond = ({ item }) => (item.kind === "batches" ? reply : empty);
      host.run(10_000);
      return host.sent("splits").length > 0;
    };
    const stale = { leaseAgeMs: 151_000 };
    assert.equal(asksForSplits({}, empty), false);
    assert.equal(asksForSplits(stale, replyWith({ kind: "checkpoint" })), false);
    assert.equal(asksForSplits(stale, empty), true);
    assert.equal(asksForSplits({}, replyWith({ kind: "refused", code: "OTHER_GROUP" })), true);
    assert.equal(asksForSplits({ awaitsSplit: true }, empty), true);
  });
});
