// Tier: quick
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import * as fc from "fast-check";
import { createSignatures } from "../../../sim/kernel/crypto.ts";
import { Prng, type PublicKey } from "../../../src/core/base/index.ts";
import {
  FollowerSlots,
  Gossip,
  isAhead,
  noProgress,
  PlumtreeBroadcast,
  type Progress,
  rarestFirst,
  type SignedRecord,
  type SourceRequest,
  SuperSeeder,
  signRecord,
} from "../../../src/core/broadcast/index.ts";
import {
  isCurrent,
  nextRecordTimeS,
  readRecord,
} from "../../../src/core/broadcast/mirror-record.ts";
import { PeerView } from "../../../src/core/broadcast/peer-view.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";

const { signer, verifier } = createSignatures(false);
const group = sha256(Buffer.from("network"));
const nowS = 1_700_000_000;

function recordOf(name: string, url = `http://${name}.example`, madeS = nowS): SignedRecord {
  const about = { url, trees: [], height: 7, from: 1, spareBytes: 0, followerSlots: 8, madeS };
  return signRecord(group, { ...about, labels: { country: "at" } }, signer(name));
}

function viewOf(seed: number): PeerView {
  const isOther = (key: PublicKey): boolean => key !== signer("self").publicKey;
  return new PeerView({ random: new Prng(seed), secret: Buffer.alloc(32, seed), isOther });
}

describe("mirror records", () => {
  test("a mirror record verifies only in its own network and unchanged", () => {
    const record = recordOf("a");
    const read = readRecord(record.wire, { group, verifier });
    assert.deepEqual(read.ok && read.value, record);
    const other = readRecord(record.wire, { group: sha256(Buffer.from("other")), verifier });
    assert.equal(!other.ok && other.error.code, "BAD_SIGNATURE");
    for (let i = 0; i < record.wire.length; i++) {
      const bent = Uint8Array.from(record.wire);
      bent[i] = (bent[i] ?? 0) ^ 1;
      assert.ok(!readRecord(bent, { group, verifier }).ok, `byte ${i}`);
    }
  });

  test("a mirror record expires after an hour, and is refused if dated ahead", () => {
    assert.ok(isCurrent({ madeS: nowS }, nowS + 3599));
    assert.ok(!isCurrent({ madeS: nowS }, nowS + 3600));
    assert.ok(!isCurrent({ madeS: nowS + 301 }, nowS));
    assert.equal(nextRecordTimeS(undefined, nowS), nowS);
    assert.equal(
      nextRecordTimeS({ madeS: nowS }, nowS),
      nowS + 1,
      "the second one of a second is news",
    );
    assert.equal(nextRecordTimeS({ madeS: nowS + 86_400 }, nowS), nowS, "the clock was put right");
  });
});

describe("the neighbours of a host", () => {
  test("a host chooses the same neighbours in whatever order records arrive", async () => {
    const records = Array.from({ length: 40 }, (_, i) => recordOf(`h${i}`));
    const all = viewOf(1);
    for (const record of records) all.offer(record, nowS);
    const expected = all.neighbours.map(({ key }) => key).sort();
    assert.ok(expected.length > 8 && expected.length <= 16);
    await fc.assert(
      fc.property(
        fc.shuffledSubarray(records, { minLength: 40 }),
        fc.array(fc.nat(39), { maxLength: 200 }),
        (order, again) => {
          const view = viewOf(1);
          for (const i of again) view.offer(records[i] as SignedRecord, nowS);
          for (const record of order) view.offer(record, nowS);
          assert.deepEqual(view.neighbours.map(({ key }) => key).sort(), expected);
          assert.ok(view.size <= 64, "few other records are stored");
        },
      ),
      { numRuns: 30 },
    );
  });

  test("a thousand hosts of one IP network become at most four neighbours", () => {
    const view = viewOf(2);
    for (let i = 0; i < 1000; i++)
      view.offer(recordOf(`s${i}`, `http://10.66.${i % 250}.${i >> 8}`), nowS);
    for (let i = 0; i < 15; i++) view.offer(recordOf(`h${i}`, `http://192.${i}.1.1`), nowS);
    const crowd = view.neighbours.filter(({ url }) => url.includes("//10.66."));
    assert.ok(crowd.length <= 4, `${crowd.length} of ${view.neighbours.length}`);
  });

  test("a dropped neighbour returns only with a newer record", () => {
    const view = viewOf(3);
    const [one, two] = [recordOf("one"), recordOf("two")];
    for (const record of [one, two]) assert.ok(view.offer(record, nowS));
    view.drop(one.key, nowS + 5);
    assert.deepEqual(view.neighbours, [two]);
    assert.ok(!view.offer(one, nowS + 6));
    assert.ok(view.offer(recordOf("one", one.url, nowS + 6), nowS + 6));
    assert.equal(view.neighbours.length, 2);
    view.expire(nowS + 3605);
    assert.deepEqual(
      view.neighbours.map(({ url }) => url),
      [one.url],
    );
    assert.ok(!view.offer(recordOf("self"), nowS), "a host is not its own neighbour");
  });
});

describe("gossip between two hosts", () => {
  const at = (commit: number): Progress => ({ epoch: 0, commit, size: commit, leaseS: nowS });
  const heard: string[] = [];
  const gossipOf = (
    name: string,
    commit: number,
    bootstrapPeers: readonly string[],
    { isReachable = true, isBootstrapPeer = false, own = () => recordOf(name) } = {},
  ): Gossip =>
    new Gossip({
      group,
      key: signer(name).publicKey,
      verifier,
      random: new Prng(1),
      secret: Buffer.alloc(32, 1),
      bootstrapPeers: () =>
        bootstrapPeers.map((one) => ({ url: `http://${one}.example`, key: signer(one).publicKey })),
      isBootstrapPeer: () => isBootstrapPeer,
      ownRecord: () => (isReachable ? own() : undefined),
      progress: () => at(commit),
      onClaim: (url, progress) => void heard.push(`${name}: ${url} is at ${progress.commit}`),
      mayContact: (url) => !url.includes("forbidden"),
    });

  test("two hosts exchange their progress and the mirrors that they know", () => {
    const [one, two] = [gossipOf("one", 5, ["two"]), gossipOf("two", 6, [])];
    two.view.offer(recordOf("three"), nowS);
    two.view.offer(recordOf("forbidden"), nowS);
    const encounter =
      one.due(nowS * 1000) ?? assert.fail("a host without neighbours exchanges at once");
    const answer = two.onRequest(encounter.message, nowS * 1000);
    assert.ok(answer.ok);
    one.onResponse(encounter, answer.value, nowS * 1000);
    assert.deepEqual(heard.splice(0), [
      "two: http://one.example is at 5",
      "one: http://two.example is at 6",
    ]);
    assert.deepEqual(
      one.view.neighbours.map(({ url }) => url),
      ["http://three.example"],
      "neither writers nor forbidden addresses become neighbours",
    );
    assert.deepEqual(one.sources, [], "a neighbour is no source before it answered at its address");
  });

  test("a writer tells another one that was away where it is", () => {
    const present = gossipOf("present", 9, ["away"], { isBootstrapPeer: true });
    const away = gossipOf("away", 5, ["gone"], { isBootstrapPeer: true });
    // It has other neighbours, which it asks most of the time.
    for (let i = 0; i < 9; i++) present.view.offer(recordOf(`reader${i}`), nowS);
    for (let at = 0; at < 6; at++) {
      const encounter = present.due((nowS + 20 * at) * 1000);
      if (encounter?.url === "http://away.example") away.onRequest(encounter.message, nowS * 1000);
    }
    const expected = "away: http://present.example is at 9";
    assert.deepEqual(heard.splice(0), [expected, expected]);
  });

  test("a host that others cannot reach still learns of neighbours", () => {
    const [one, two] = [
      gossipOf("one", 5, ["two"], { isReachable: false }),
      gossipOf("two", 5, []),
    ];
    two.view.offer(recordOf("three"), nowS);
    const encounter =
      one.due(nowS * 1000) ?? assert.fail("a host without neighbours exchanges at once");
    const answer = two.onRequest(encounter.message, nowS * 1000);
    one.onResponse(encounter, answer.ok ? answer.value : undefined, nowS * 1000);
    assert.deepEqual(
      one.view.neighbours.map(({ url }) => url),
      ["http://three.example"],
    );
    heard.length = 0;
  });

  test("a neighbour whose address another host answers is dropped", () => {
    const one = gossipOf("one", 5, []);
    const meet = (answer: Uint8Array | undefined): void => {
      one.view.offer(recordOf("two", undefined, nowS), nowS);
      const encounter = { url: "http://two.example", key: signer("two").publicKey };
      one.onResponse({ ...encounter, message: new Uint8Array(0) }, answer, nowS * 1000);
    };
    const three = gossipOf("three", 1, []).onRequest(
      gossipOf("x", 1, ["y"]).due(nowS * 1000)?.message ?? assert.fail(),
      nowS * 1000,
    );
    assert.ok(three.ok);
    meet(three.value);
    assert.deepEqual(one.view.neighbours, []);
    assert.ok(!heard.splice(0).some((line) => line.startsWith("one:")));
  });

  test("a later epoch, commit, checkpoint or lease makes a host the one ahead", () => {
    const one: Progress = { epoch: 1, commit: 5, size: 9, leaseS: 100 };
    for (const more of [{ commit: 6 }, { size: 10 }, { leaseS: 101 }, { epoch: 2, commit: 0 }]) {
      assert.ok(isAhead({ ...one, ...more }, one));
      assert.ok(!isAhead(one, { ...one, ...more }));
    }
    assert.ok(!isAhead(one, one) && isAhead(one, noProgress));
  });

  test("go on after a clock that was ahead is put right", () => {
    const one = gossipOf("one", 1_000_000, ["two"]);
    assert.ok(one.due((nowS + 30 * 86_400) * 1000));
    assert.equal(one.due(nowS * 1000), undefined);
    assert.ok(one.wakeMs <= nowS * 1000 + 60_000);
    assert.ok(one.due(one.wakeMs));
  });

  test("a host that takes on another tree soon tells every writer", () => {
    let trees: readonly string[] = ["left"];
    const writers = ["w0", "w1", "w2", "w3"];
    const one = gossipOf("one", 1, writers, { own: () => ({ ...recordOf("one"), trees }) });
    for (let i = 0; i < 9; i++) one.view.offer(recordOf(`reader${i}`), nowS);
    const metIn = (startS: number, s: number): number => {
      const met = new Set<string>();
      for (let atMs = startS * 1000; atMs < (startS + s) * 1000; atMs += 100)
        met.add(one.due(atMs)?.url.match(/w[0-9]/)?.[0] ?? "none");
      return met.size - 1;
    };
    assert.equal(metIn(nowS, 120), 0, "it has neighbours, and leaves the writers alone");
    trees = ["left", "right"];
    assert.equal(metIn(nowS + 120, 25), writers.length);
    assert.equal(metIn(nowS + 145, 120), 0);
  });

  test("exchanges without mirror records take less than 80 bytes", () => {
    const one = gossipOf("one", 1_000_000, ["two"]);
    const lengths = Array.from(
      { length: 20 },
      (_, i) => one.due((nowS + 10 * i) * 1000)?.message.length ?? 0,
    );
    assert.ok(Math.min(...lengths) < 80, `${lengths}`);
  });
});

describe("the sources that a reader follows", () => {
  const at = (commit: number, leaseS = nowS): Progress => ({
    epoch: 0,
    commit,
    size: commit,
    leaseS,
  });
  const bootstrapPeers = ["w0", "w1", "w2", "w3"];
  const begun = (
    neighbours: readonly string[] = [],
  ): { following: PlumtreeBroadcast; asks: readonly SourceRequest[] } => {
    const following = new PlumtreeBroadcast({
      bootstrapPeers,
      neighbours: () => neighbours,
      random: new Prng(4),
      followedMax: 2,
    });
    following.onProgress(at(0));
    return { following, asks: following.due(nowS * 1000) };
  };

  test("a clock that was ahead and is put right does not keep a reader from asking", () => {
    const following = new PlumtreeBroadcast({
      bootstrapPeers: ["w0"],
      random: new Prng(4),
      followedMax: 1,
    });
    const wrongMs = (nowS + 30 * 86_400) * 1000;
    const [ask = assert.fail()] = following.due(wrongMs);
    following.onResult(ask, "silent", wrongMs);
    assert.deepEqual(following.due(nowS * 1000), []);
    assert.ok(following.wakeMs(nowS * 1000) <= nowS * 1000 + 1000);
    assert.equal(following.due(nowS * 1000 + 1000).length, 1);
  });

  test("one source sends new commits, and the other only announces them", () => {
    const { following, asks } = begun();
    assert.deepEqual(
      asks.map(({ mode }) => mode),
      ["eager", "lazy"],
    );
    const [eager, lazy] = asks as [SourceRequest, SourceRequest];
    following.onResult(lazy, { ahead: at(1) }, nowS * 1000 + 10);
    assert.deepEqual(
      following.due(nowS * 1000 + 20).map(({ mode }) => mode),
      ["lazy"],
      "announced news may still arrive from the sending source",
    );
    following.onProgress(at(1));
    following.onResult(eager, "delivered", nowS * 1000 + 30);
    assert.equal(following.followed[0], eager.source);
    const later = following.due(nowS * 1000 + 400).map(({ mode }) => mode);
    assert.ok(!later.includes("now"), "news that arrived are not requested");
  });

  test("a source that delivers what the sending one withholds replaces it", () => {
    const { following, asks } = begun();
    const [mute, lazy] = asks as [SourceRequest, SourceRequest];
    following.onResult(lazy, { ahead: at(1) }, nowS * 1000);
    const late = following.due(nowS * 1000 + 301).find(({ mode }) => mode === "now");
    assert.equal(late?.source, lazy.source);
    following.onProgress(at(1));
    following.onResult(late ?? assert.fail(), "delivered", nowS * 1000 + 310);
    const next = following.due(nowS * 1000 + 311);
    assert.deepEqual(next, [{ source: lazy.source, mode: "eager" }]);
    assert.notEqual(mute.source, following.followed[0]);
  });

  test("a source whose announcement proved false is not asked again at once", () => {
    const { following, asks } = begun();
    const [, lazy] = asks as [SourceRequest, SourceRequest];
    following.onResult(lazy, { ahead: at(1_000_000) }, nowS * 1000);
    const tried = following.due(nowS * 1000 + 301).find(({ mode }) => mode === "now");
    following.onResult(tried ?? assert.fail(), "empty", nowS * 1000 + 302);
    const next = following.due(nowS * 1000 + 303).map(({ source }) => source);
    assert.ok(!next.includes(lazy.source), `${next}`);
  });

  test("sources that announce more than a reader can request are not polled without a pause", () => {
    const { following, asks } = begun(Array.from({ length: 20 }, (_, i) => `r${i}`));
    const open = [...asks];
    for (let polls = 0; open.length > 0; polls++) {
      assert.ok(polls < 24, "each source is polled once");
      following.onResult(open.pop() ?? assert.fail(), { ahead: at(1) }, nowS * 1000);
      open.push(...following.due(nowS * 1000));
    }
  });

  test("a reader turned away by a full writer follows neighbours, and asks no other writer", () => {
    const { following, asks } = begun(["r1", "r2", "r3"]);
    for (const ask of asks) following.onResult(ask, "full", nowS * 1000);
    const next = following.due(nowS * 1000 + 1).map(({ source }) => source);
    assert.ok(next.length === 2 && next.every((source) => source.startsWith("r")), `${next}`);
  });
});

describe("serving many hosts", () => {
  test("follower slots: many followers from one address cannot keep others away", () => {
    const places = new FollowerSlots(4);
    for (const name of ["a", "b", "c", "d"]) assert.ok(places.take(name, "crowd", 0));
    assert.ok(!places.take("e", "crowd", 1000));
    assert.ok(places.take("f", "elsewhere", 1000));
    assert.ok(
      !places.take("a", "crowd", 1000),
      "the oldest follower from the crowded address lost its place",
    );
    assert.ok(places.take("f", "elsewhere", 29_000) && places.take("g", "third", 29_000));
    assert.ok(places.take("h", "crowd", 60_001), "hosts that stopped following have no place");
  });

  test("pieces: each is offered to few hosts at first, and to more over time", () => {
    const random = new Prng(6);
    const ration = new SuperSeeder(Array(100).fill(10), {
      copies: 2,
      moreMs: 1000,
      bytesAtOnce: 250,
      random,
    });
    const isHere = (piece: number): boolean => piece !== 13;
    const from = (requester: string, origin = requester) => ({ requester, origin });
    const given = new Map<number, number>();
    for (let i = 0; i < 20; i++) {
      const offered = ration.offer(from(`asker ${i}`), isHere, 0);
      assert.ok(offered.size <= 25);
      for (const piece of offered) given.set(piece, (given.get(piece) ?? 0) + 1);
    }
    assert.equal(given.size, 99);
    assert.deepEqual(new Set(given.values()), new Set([2]));
    assert.equal(
      ration.offer(from("asker 0"), isHere, 1).size,
      25,
      "what was offered stays offered",
    );
    assert.equal(ration.offer(from("late"), isHere, 999).size, 0);
    assert.ok(ration.offer(from("late"), isHere, 1000).size > 0);
    // The clock may jump back.
    const back = new SuperSeeder(Array(10).fill(10), {
      copies: 2,
      moreMs: 1000,
      bytesAtOnce: 100,
      random,
    });
    back.offer(from("a"), () => true, 9000);
    assert.equal(back.offer(from("b"), () => true, 0).size, 10);
    // Many names at one address get half of the copies, and leave the rest to others.
    const other = new SuperSeeder(Array(100).fill(10), {
      copies: 2,
      moreMs: 1e9,
      bytesAtOnce: 250,
      random,
    });
    for (let i = 0; i < 50; i++) other.offer(from(`name ${i}`, "one address"), isHere, 0);
    assert.equal(other.offer(from("honest"), isHere, 0).size, 25);
  });

  test("pieces: an offer is measured in bytes, so no host is offered all parts of a large file", () => {
    const sizes = [...Array<number>(32).fill(2000), ...Array<number>(1000).fill(1)];
    const by = { copies: 1, moreMs: 1e9, bytesAtOnce: 8000, random: new Prng(6) };
    const ration = new SuperSeeder(sizes, by);
    const offers = Array.from({ length: 10 }, (_, i) => [
      ...ration.offer({ requester: `${i}`, origin: `${i}` }, () => true, 0),
    ]);
    for (const offer of offers) assert.ok(offer.filter((piece) => piece < 32).length <= 4);
    assert.equal(offers.flat().length, sizes.length);
  });

  test("piece requests: each piece once, the rarest first, no holder overloaded", async () => {
    const holding = fc.array(fc.uniqueArray(fc.nat(29)), { minLength: 1, maxLength: 6 });
    await fc.assert(
      fc.property(holding, fc.nat(), (has, seed) => {
        const holders = has.map((pieces, i) => ({
          source: `s${i}`,
          has: (piece: number) => pieces.includes(piece),
        }));
        const missing = Array.from({ length: 30 }, (_, piece) => ({ piece, size: 10 }));
        const plan = rarestFirst(missing, holders, { random: new Prng(seed), bytesPerSource: 50 });
        const asked = [...plan].flatMap(([source, pieces]) =>
          pieces.map((piece) => ({ source, piece })),
        );
        assert.equal(new Set(asked.map(({ piece }) => piece)).size, asked.length);
        for (const { source, piece } of asked)
          assert.ok(holders.find((one) => one.source === source)?.has(piece));
        for (const pieces of plan.values()) assert.ok(pieces.length * 10 <= 50);
        const reachable = new Set(has.flat()).size;
        assert.ok(
          asked.length >= Math.min(reachable, 5),
          "pieces are requested while somebody has them",
        );
      }),
    );
    const two = [
      { source: "all", has: () => true },
      { source: "rare", has: (piece: number) => piece < 2 },
    ];
    const missing = Array.from({ length: 10 }, (_, piece) => ({ piece, size: 10 }));
    const plan = rarestFirst(missing, two, { random: new Prng(1), bytesPerSource: 30 });
    assert.ok(
      (plan.get("all") ?? []).every((piece) => piece >= 2),
      "pieces with a single holder are requested from it first",
    );
  });
});
