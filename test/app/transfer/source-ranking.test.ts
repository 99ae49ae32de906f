// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { clientPolicy, hostPolicy, SourceRanking } from "../../../src/app/shared/transfer/index.ts";
import type { Attempt, Outcome } from "../../../src/app/shared/transfer/source-ranking.ts";

const policies = { client: clientPolicy(), host: hostPolicy };

/** Plays events such as "a slow", "wait 1000" and "lower" on a fake clock. */
function play(receiver: keyof typeof policies, events: string): SourceRanking {
  let nowMs = 0;
  const ranking = new SourceRanking(policies[receiver], () => nowMs);
  for (const event of events.split(", ").filter(Boolean)) {
    const [subject = "", value] = event.split(" ");
    if (subject === "wait") nowMs += Number(value);
    else if (subject === "lower") ranking.lowerMinimumRate(ranking.minBytesPerMs);
    else ranking.record(subject, value as Outcome);
  }
  return ranking;
}

// The section "Slow sources" of docs/spec/replication.md: the limits of source a.
const limits: readonly [keyof typeof policies, string, Attempt, kBps: number, lagMs: number][] = [
  ["client", "", {}, 64, 1000],
  ["client", "b slow", {}, 64, 1000],
  ["client", "a slow", {}, 64, 15_000],
  ["client", "a slow", { isSmall: true }, 1, 15_000],
  ["client", "b slow, c slow, wait 599999", {}, 64, 15_000],
  ["client", "b slow, c slow, wait 600000", {}, 64, 1000],
  ["client", "lower", {}, 16, 15_000],
  ["client", "lower, lower, lower, lower", {}, 1, 15_000],
  ["client", "lower, wait 600000", {}, 64, 1000],
  ["host", "", {}, 64, 700],
  ["host", "", { isSmall: true }, 64, 700],
  ["host", "", { firstTryMs: 3000 }, 64, 3000],
  ["host", "a slow, a slow", {}, 64, 700],
  ["host", "a slow", { isRetry: true }, 64, 15_000],
  ["host", "a slow", { isRetry: true, isSmall: true }, 1, 15_000],
  ["host", "b slow, c slow, wait 599999", {}, 64, 15_000],
  ["host", "b slow, c slow, wait 600000", {}, 64, 700],
  ["host", "b failed, c failed", {}, 64, 700],
  ["host", "lower", {}, 64, 700],
];
for (const [receiver, events, attempt, bytesPerMs, lagMs] of limits)
  test(`${receiver} after "${events}", ${JSON.stringify(attempt)}: ${lagMs} ms behind ${bytesPerMs} kB/s`, () => {
    const { minimumRate, deadlineMs } = play(receiver, events).limitsFor("a", attempt);
    assert.deepEqual(minimumRate, { bytesPerMs, lagMs });
    assert.equal(deadlineMs !== undefined, attempt.isSmall === true && bytesPerMs === 1);
  });

const orders: readonly [keyof typeof policies, string, order: string][] = [
  ["client", "a invalid, b failed, c missing", "dcba"],
  ["client", "a invalid, b failed, c late, wait 30000", "bcda"],
  ["client", "a failed, a ok", "bcda"],
  ["client", "a slow, wait 30000", "abcd"],
  ["client", "a slow, a slow, wait 599999", "bcda"],
  ["host", "a failed, b slow, c missing", "cdab"],
  ["host", "a failed, wait 1000", "abcd"],
  ["host", "a failed, a failed, wait 1000", "bcda"],
  ["host", "a failed, a ok", "abcd"],
];
for (const [receiver, events, order] of orders)
  test(`${receiver} after "${events}" tries ${order}`, () => {
    assert.equal(play(receiver, events).order(["a", "b", "c", "d"]).join(""), order);
  });

const windows: readonly [bytesPerMs: number, roundTripMs: number, mebibytes: number][] = [
  [100, 150, 1],
  [6250, 150, 5],
  [6250, 600, 16],
  [1_000_000, 150, 32],
];
for (const [bytesPerMs, roundTripMs, mebibytes] of windows)
  test(`the window for ${bytesPerMs} kB/s and ${roundTripMs} ms is ${mebibytes} MiB`, () => {
    let nowMs = 0;
    const meter = new SourceRanking(hostPolicy, () => nowMs).meterOf("a");
    const requests = [meter.begin(), meter.begin()];
    nowMs += roundTripMs;
    for (let i = 0; i < 1000; i++, nowMs += 10)
      for (const request of requests) request.onProgress(5 * bytesPerMs);
    for (const request of requests) request.end();
    // Idle time does not lower the rate.
    nowMs += 60_000;
    meter.begin();
    assert.equal(meter.roundTripMs, roundTripMs);
    assert.equal(Math.round(meter.windowBytes / 2 ** 20), mebibytes);
  });
