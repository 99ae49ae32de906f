// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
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

/** Returns the bytes that a host gets in ten minutes from sources that send 10 MB/s, unless `fault` responds for them. */
function downloaded(
  neighbours: readonly string[],
  fault: (source: string, kind: string) => Reply | "crawl" | undefined,
): number {
  const host = new LoopHost({ position: { isBehind: true }, sources: { neighbours } });
  let total = 0;
  const deliver = (bytes: number, endMs: number): Reply => ({
    endMs,
    outcome: () => {
      total += bytes;
      host.advance({ commit: host.position.progress.commit + 1 });
      return { kind: "new", bytes };
    },
  });
  host.respond = ({ source, item }) => {
    const reply = fault(source, item.kind);
    if (reply === "crawl") return deliver(1000, 900);
    if (reply !== undefined) return reply;
    return item.kind === "batches" ? deliver(item.bytesMax, 10 + item.bytesMax / 10_000) : empty;
  };
  host.run(600_000);
  return total;
}

test("sources that make a little progress slowly cost a host less than four fifths of its rate", () => {
  const whole = downloaded([], () => undefined);
  for (const faulty of [["w0"], ["n0", "n1"], ["w0", "n0", "n1"]]) {
    const got = downloaded(
      faulty.filter((source) => source.startsWith("n")),
      (source, kind) => (faulty.includes(source) && kind === "batches" ? "crawl" : undefined),
    );
    assert.ok(got > whole / 5, `${faulty}: ${got} of ${whole} bytes`);
  }
});

test("one neighbour that trickles costs a host without writers at most a minute in each turn", () => {
  const got = downloaded(namesOf("n", 4), (source) => {
    if (source.startsWith("w")) return { ...silent, endMs: 10 };
    return source === "n0" ? trickling : undefined;
  });
  assert.ok(got > 9 * 3 * 2 ** 23, `${got} bytes`);
});

test("a writer that never ends a response counts as tried for old batches", () => {
  const host = new LoopHost();
  host.respond = ({ source, item }) => {
    if (source === "w0") return trickling;
    return item.kind === "history" ? replyWith({ kind: "refused", code: "HISTORY_GONE" }) : empty;
  };
  host.run(20_000);
  host.move({ wantsHistory: true });
  host.run(190_000);
  assert.ok(host.loop.isHistoryGone);
});

test("a source that trickles old batches does not undo the claims of the others", () => {
  const host = new LoopHost({ position: { wantsHistory: true } });
  host.respond = ({ source, item }) => {
    if (item.kind !== "history") return empty;
    if (source === "w0") return replyWith({ kind: "new", bytes: 300 }, 14_000);
    return replyWith({ kind: "refused", code: "HISTORY_GONE" });
  };
  host.run(240_000);
  assert.ok(host.loop.isHistoryGone);
});

test("one writer that delivers slowly does not delay a current host's visits to the others", () => {
  const host = new LoopHost();
  host.respond = ({ source, item }) =>
    source === "w0" && item.kind === "batches"
      ? replyWith({ kind: "new", bytes: 300 }, 15_000)
      : empty;
  host.run(140_000);
  const times = host
    .sent("hops")
    .flatMap(({ source, sentMs }) => (source === "w0" ? [] : [sentMs]));
  assert.ok(
    times.every((ms, i) => ms - (times[i - 1] ?? 0) < 5000) && times.length > 30,
    `${times}`,
  );
});

test("checkpoints without their batches do not keep a reader from the writers", () => {
  const [bootstrapPeers, neighbours] = [namesOf("w", 3), namesOf("n", 3)];
  const options = { bootstrapPeers, neighbours: () => neighbours, followedMax: 2 };
  const broadcast = new PlumtreeBroadcast({ ...options, random: new Prng(1) });
  const host = new LoopHost({ broadcast, position: { isWriter: false }, sources: { neighbours } });
  const sendCheckpoint = () => {
    host.move({ progress: { ...host.position.progress, leaseS: Math.floor(host.nowMs / 1000) } });
    return { kind: "checkpoint" } as const;
  };
  host.respond = ({ source, item }) => {
    if (item.kind !== "poll") return empty;
    if (source.startsWith("w")) return replyWith({ kind: "refused", code: "NO_PLACE" });
    return { endMs: 19_000, outcome: sendCheckpoint };
  };
  host.step({ type: "enter" });
  host.run(200_000);
  for (const writer of bootstrapPeers) assert.ok(host.sent("batches", writer).length > 0, writer);
});
