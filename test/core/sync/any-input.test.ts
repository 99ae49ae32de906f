// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { Prng } from "../../../src/core/base/index.ts";
import { noProgress, PlumtreeBroadcast } from "../../../src/core/broadcast/index.ts";
import { sha256Text } from "../../../src/core/crypto/index.ts";
import type { Outcome, SyncPosition } from "../../../src/core/sync/index.ts";
import { draws } from "../../support/scope.ts";
import { empty, LoopHost, namesOf } from "../../support/sync/loop-host.ts";

const [committee, configured, strangers] = [namesOf("w", 6), namesOf("c", 2), namesOf("n", 9)];
const f = 2;
const pieces = namesOf("piece", 4).map((name) => ({ digest: sha256Text(name), bytes: 100_000 }));

const progress = fc.record({ epoch: fc.nat(2), commit: fc.nat(3000), leaseS: fc.nat(3) });
const claimed = progress.map((some) => ({ ...noProgress, ...some }));

const outcome: fc.Arbitrary<Outcome> = fc.oneof(
  fc
    .constantFrom("checkpoint", "overtaken", "discarded", "empty", "invalid", "silent")
    .map((kind) => ({ kind })),
  fc.nat(10_000_000).map((bytes) => ({ kind: "new", bytes }) as const),
  fc.constantFrom("NO_PLACE", "HISTORY_GONE").map((code) => ({ kind: "refused", code }) as const),
  claimed.map((some) => ({ kind: "announced", progress: some }) as const),
);

/** What a gate reports for an item that has a result of its own. */
function successOf(kind: string, epoch: number): Outcome {
  const snapshot = { digest: sha256Text(`list ${epoch}`), bytes: 9, epoch, commit: 2000 * epoch };
  if (kind === "offer") return { kind, snapshot };
  return kind === "list" ? { kind, missing: pieces, total: 4 } : { kind: "empty" };
}

const position: fc.Arbitrary<Partial<SyncPosition>> = fc.record(
  {
    isHalted: fc.constantFrom(false, false, false, true),
    isBehind: fc.boolean(),
    leaseAgeMs: fc.constantFrom(-1e9, 0, 1e9),
    laterEpochAfter: fc.constantFrom(undefined, 5, 4000),
    awaitsSplit: fc.boolean(),
    wantsHistory: fc.boolean(),
  },
  { requiredKeys: [] },
);

const command = <Kind extends string, T>(kind: Kind, value: fc.Arbitrary<T>, weight = 1) => ({
  weight,
  arbitrary: fc.record({ kind: fc.constant(kind), pick: fc.nat(20), value }),
});
const commands = fc.array(
  fc.oneof(
    command("outcome", outcome, 3),
    command("success", fc.integer({ min: 1, max: 2 }), 6),
    command("arriving", fc.constant(undefined)),
    command("stored", fc.constantFrom(...pieces)),
    command("input", fc.constantFrom("hint", "enter")),
    command("wait", fc.constantFrom(1, 300, 1000, 4000, 40_000, 160_000), 3),
    command("move", position),
    command("advance", progress),
    command("neighbours", fc.subarray([...strangers])),
  ),
  { maxLength: 150, size: "max" },
);
type Command = typeof commands extends fc.Arbitrary<(infer T)[]> ? T : never;

function apply(host: LoopHost, { kind, pick, value }: Command): void {
  if (kind === "wait") return host.run(value);
  if (kind === "input") return host.step({ type: value });
  if (kind === "move") return host.move(value);
  if (kind === "advance") return host.advance(value);
  if (kind === "stored") return host.step({ type: "piece-stored", digest: value.digest });
  if (kind === "neighbours") return void Object.assign(host.sources, { neighbours: value });
  const request = [...host.open.values()][pick % host.open.size];
  if (request === undefined) return;
  const { id, item } = request;
  if (kind === "arriving") return host.step({ type: "arriving", id });
  const result = kind === "outcome" ? value : successOf(item.kind, value);
  host.step({ type: "outcome", id, outcome: result });
}

function assertBounded({ open, requests }: LoopHost): void {
  const sourcesOf = (isPoll: boolean): readonly string[] =>
    [...open.values()].flatMap(({ source, item }) =>
      (item.kind === "poll") === isPoll ? [source] : [],
    );
  const [visited, polled] = [sourcesOf(false), sourcesOf(true)];
  for (const sources of [visited, polled]) assert.equal(new Set(sources).size, sources.length);
  assert.ok(visited.filter((source) => committee.includes(source)).length <= f + 1);
  assert.ok(visited.filter((source) => strangers.includes(source)).length <= 1);
  for (const { source, item, cancelledMs } of requests)
    assert.ok(cancelledMs === undefined || item.kind === "poll" || strangers.includes(source));
}

// `LoopHost.step` asserts that every step ends with a wake in the next three seconds.
test("after any inputs, the loop wakes soon, has few open requests, and visits every writer again", async () => {
  const check = (isWriter: boolean, hasConfigured: boolean, script: readonly Command[]): void => {
    const sources = { committee, faults: { f, c: 0 }, configured: hasConfigured ? configured : [] };
    const host = new LoopHost({ position: { isWriter }, sources });
    const options = { bootstrapPeers: committee, random: new Prng(1), followedMax: f + 1 };
    const neighbours = (): readonly string[] => host.sources.neighbours;
    if (!isWriter) host.broadcast = new PlumtreeBroadcast({ ...options, neighbours });
    host.respond = () => ({});
    for (const one of script) {
      apply(host, one);
      assertBounded(host);
    }
    host.respond = () => empty;
    host.move({ isHalted: false, isBehind: true });
    for (const id of [...host.open.keys()])
      if (host.open.has(id)) host.step({ type: "outcome", id, outcome: { kind: "silent" } });
    const before = host.sent("batches").length;
    host.run(60_000);
    const visited = host.sent("batches").slice(before);
    assert.ok(committee.every((writer) => visited.some(({ source }) => source === writer)));
  };
  await fc.assert(fc.property(fc.boolean(), fc.boolean(), commands, check), {
    numRuns: draws(60, 600, 6000),
  });
});
