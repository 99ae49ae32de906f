// Tier: quick
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { Waiters } from "../../../src/app/host/gateway/limits/waiters.ts";
import { Notifier } from "../../../src/app/shared/async/notifier.ts";
import { originOf } from "../../../src/io/dial/index.ts";

describe("waiting requests", () => {
  test("if all slots are taken, the busiest address loses its oldest request", () => {
    const waiters = new Waiters(10);
    const ended: string[] = [];
    const enter = (ip: string, name: string) => waiters.enter(ip, () => ended.push(name));
    for (let i = 0; i < 10; i++) enter("192.0.2.1", `greedy ${i}`);
    const leave = enter("198.51.100.7", "honest");
    assert.deepEqual(ended, ["greedy 0"]);
    for (let i = 10; i < 30; i++) enter("192.0.2.1", `greedy ${i}`);
    assert.deepEqual(
      ended,
      Array.from({ length: 21 }, (_, i) => `greedy ${i}`),
    );
    leave();
    leave();
    enter("192.0.2.1", "one more");
    assert.equal(ended.length, 21, "a released place is free exactly once");
  });

  test("addresses in one IPv6 /64 network count as one origin", () => {
    assert.equal(originOf("2001:db8:1:2:3:4:5:6"), originOf("2001:db8:1:2::9"));
    assert.notEqual(originOf("2001:db8:1:2::9"), originOf("2001:db8:1:3::9"));
    assert.equal(originOf("::1"), "0:0:0:0");
    assert.equal(originOf("::ffff:192.0.2.1"), "::ffff:192.0.2.1");
    assert.equal(originOf("192.0.2.1"), "192.0.2.1");
  });

  test("an aborted request stops waiting", async () => {
    const [news, stop] = [new Notifier(), new AbortController()];
    const waiting = news.until(() => false, { ms: 600_000, signal: stop.signal });
    stop.abort();
    assert.equal(await waiting, false);
  });
});
