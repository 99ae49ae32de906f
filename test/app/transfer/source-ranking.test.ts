// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { clientPolicy, hostPolicy, SourceRanking } from "../../../src/app/shared/transfer/index.ts";
import type { Outcome } from "../../../src/app/shared/transfer/source-ranking.ts";

const policies = { client: clientPolicy, host: hostPolicy };

/** Plays events such as "a slow" and "wait 1000" on a fake clock. */
function play(receiver: keyof typeof policies, events: string): SourceRanking {
  let nowMs = 0;
  const ranking = new SourceRanking(policies[receiver], () => nowMs);
  for (const event of events.split(", ").filter(Boolean)) {
    const [subject = "", value] = event.split(" ");
    if (subject === "wait") nowMs += Number(value);
    else ranking.record(subject, value as Outcome);
  }
  return ranking;
}

const orders: readonly [keyof typeof policies, string, order: string][] = [
  ["client", "a invalid, b failed, c missing", "dcba"],
  ["client", "a invalid, b failed, c late, wait 30000", "bcda"],
  ["client", "a failed, a ok", "bcda"],
  ["client", "a slow, a slow, wait 60000", "abcd"],
  ["client", "a slow, wait 60000, a slow, wait 119999", "bcda"],
  ["host", "a failed, b slow, c missing", "cdba"],
  ["host", "a slow, a ok", "bcda"],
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
