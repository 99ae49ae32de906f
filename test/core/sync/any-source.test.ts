// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { Prng } from "../../../src/core/base/index.ts";
import { noProgress, PlumtreeBroadcast } from "../../../src/core/broadcast/index.ts";
import { sha256Text } from "../../../src/core/crypto/index.ts";
import type { Outcome, SyncItem } from "../../../src/core/sync/index.ts";
import { draws } from "../../support/scope.ts";
import {
  empty,
  LoopHost,
  namesOf,
  type Reply,
  replyWith,
  silent,
  trickling,
} from "../../support/sync/loop-host.ts";

/** The size of a download, and the rate of an honest source in bytes per millisecond. */
const [wantedBytes, rate] = [2 ** 29, 10_000];
const pieces = namesOf("piece", 128).map((name) => ({
  digest: sha256Text(name),
  bytes: wantedBytes / 128,
}));
const snapshot = { digest: sha256Text("list"), bytes: 9, epoch: 1, commit: 2 ** 30 };
const gone = { kind: "refused", code: "HISTORY_GONE" } as const;

/** With `least`, a source sends a few true bytes, even of what honest sources no longer have. */
const tactic = fc.record({
  name: fc.constantFrom("least", "least", "honest", "silent", "trickling", "refusing", "invalid"),
  ms: fc.constantFrom(10, 900, 1100, 14_000, 25_000),
});
const seldom = fc.oneof(
  { weight: 3, arbitrary: fc.constant(undefined) },
  { weight: 1, arbitrary: tactic },
);
/** What a faulty source does with each kind of request. */
const tactics = fc.record({
  hops: seldom,
  offer: seldom,
  list: seldom,
  splits: seldom,
  batches: tactic,
  pieces: tactic,
  history: tactic,
  poll: tactic,
});
const scenario = fc.record({
  seed: fc.nat(1000),
  download: fc.constantFrom("batches", "pieces", "history"),
  isWriter: fc.boolean(),
  /** Whether the writers turn followers away. */
  areFull: fc.boolean(),
  writers: fc.array(tactics, { minLength: 1, maxLength: 3 }),
  neighbours: tactics,
});
type Scenario = typeof scenario extends fc.Arbitrary<infer T> ? T : never;

/** A host that downloads one kind of item, beside f faulty writers and faulty neighbours. */
class Download {
  readonly host: LoopHost;
  readonly #scenario: Scenario;
  readonly #missing = new Set(pieces);
  bytes = 0;

  constructor(given: Scenario) {
    const { seed, download, isWriter, writers, neighbours } = given;
    const f = writers.length;
    const committee = namesOf("w", 3 * f);
    const position = {
      isWriter,
      isBehind: download === "batches",
      laterEpochAfter: download === "pieces" ? snapshot.commit : undefined,
      wantsHistory: download === "history",
    };
    const options = { bootstrapPeers: committee, random: new Prng(seed), followedMax: f + 1 };
    const broadcast = isWriter
      ? undefined
      : new PlumtreeBroadcast({ ...options, neighbours: () => this.host.sources.neighbours });
    this.#scenario = given;
    this.host = new LoopHost({
      seed,
      position,
      broadcast,
      sources: { committee, faults: { f, c: 0 } },
    });
    this.host.respond = ({ source, item }) =>
      this.#reply(
        item,
        committee.includes(source) ? writers[committee.indexOf(source)] : neighbours,
      );
  }

  #reply(item: SyncItem, faulty: Scenario["neighbours"] | undefined): Reply {
    const chosen = item.kind === "install" ? undefined : faulty?.[item.kind];
    if (chosen === undefined || chosen.name === "honest") return this.#honest(item);
    if (item.kind === "poll" && item.mode === "lazy")
      return replyWith({ kind: "announced", progress: { ...noProgress, epoch: 9 } });
    const { name, ms } = chosen;
    const isCut = "bytesMax" in item;
    const least = {
      ...(isCut ? this.#deliver(item, 300) : this.#honest(item)),
      arrivingMs: 5,
      endMs: ms,
    };
    return {
      least,
      silent,
      trickling,
      refusing: replyWith(gone, ms),
      invalid: replyWith({ kind: "invalid" }, ms),
    }[name];
  }

  #honest(item: SyncItem): Reply {
    const { download, areFull } = this.#scenario;
    switch (item.kind) {
      case "offer":
        return replyWith({ kind: "offer", snapshot });
      case "list":
        return replyWith({ kind: "list", missing: [...this.#missing], total: pieces.length });
      case "pieces":
        return this.#deliver(
          item,
          item.pieces.reduce((sum, { bytes }) => sum + bytes, 0),
        );
      case "poll":
        return areFull
          ? replyWith({ kind: "refused", code: "NO_PLACE" })
          : { ...empty, endMs: 20_000 };
      case "batches":
      case "history":
        if (item.kind === download) return this.#deliver(item, item.bytesMax);
        return download === "pieces" ? replyWith(gone) : empty;
      default:
        return empty;
    }
  }

  #deliver(item: SyncItem, bytes: number): Reply {
    const { host } = this;
    const before = this.bytes;
    const outcome = (): Outcome => {
      if (item.kind === "pieces") this.#store(item.pieces);
      else if (item.kind === this.#scenario.download) {
        if (before + bytes <= this.bytes) return { kind: "overtaken" };
        this.bytes = before + bytes;
      }
      if (item.kind === "batches" || item.kind === "poll")
        host.advance({ commit: host.position.progress.commit + 1 });
      return { kind: "new", bytes };
    };
    return { arrivingMs: 5, endMs: 10 + bytes / rate, outcome };
  }

  #store(arrived: readonly (typeof pieces)[number][]): void {
    for (const piece of arrived) {
      if (this.#missing.delete(piece)) this.bytes += piece.bytes;
      this.host.step({ type: "piece-stored", digest: piece.digest });
    }
  }
}

test("whatever f writers and all neighbours respond, a download keeps a fifth of its rate, with few open requests", async () => {
  const check = (given: Scenario): void => {
    const download = new Download(given);
    const { host } = download;
    const { f } = host.sources.faults;
    while (download.bytes < wantedBytes) {
      // Strangers can have any number of addresses.
      Object.assign(host.sources, { neighbours: namesOf(`n${host.nowMs}-`, 16) });
      host.run(2000);
      assert.ok(host.open.size <= 4 * (f + 1) + 1, `${host.open.size} requests are open`);
      assert.ok(
        host.nowMs < (5 * wantedBytes) / rate,
        `${download.bytes} bytes in ${host.nowMs} ms`,
      );
    }
  };
  await fc.assert(fc.property(scenario, check), { numRuns: draws(30, 150, 1000) });
});
