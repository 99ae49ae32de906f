// Tier: quick
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { encodeHostMessage } from "../../../src/core/replica/messages.ts";
import { Heartbeats, type Liveness, Probes } from "../../../src/io/transport/liveness.ts";

const probe = encodeHostMessage({ type: "probe" });
const probed = encodeHostMessage({ type: "probed" });

/** Runs up to `ticks` ticks. Returns the tick that dropped the link, if any, and the keep-alive frames sent. */
function run(
  liveness: Liveness,
  ticks: number,
  {
    afterTick,
    isReading = true,
  }: { afterTick?: (hasSent: boolean) => void; isReading?: boolean } = {},
): { readonly droppedAt: number | undefined; readonly sent: number } {
  let sent = 0;
  for (let tick = 1; tick <= ticks; tick++) {
    const action = liveness.tick(isReading);
    if (action === "drop") return { droppedAt: tick, sent };
    if (action === "send") {
      sent++;
      liveness.onSent(liveness.keepAliveFrame);
    }
    afterTick?.(action === "send");
  }
  return { droppedAt: undefined, sent };
}

function greeted<T extends Liveness>(liveness: T): T {
  liveness.onSent(new Uint8Array(50));
  return liveness;
}

function receive(liveness: Liveness, frame: Uint8Array): void {
  liveness.onBytes();
  liveness.onFrame(frame);
}

for (const Kind of [Heartbeats, Probes])
  describe(Kind.name, () => {
    test("a silent link is dropped, however much this host writes", () => {
      const liveness = greeted(new Kind());
      const afterTick = (): void => liveness.onSent(new Uint8Array(100));
      assert.equal(run(liveness, 100, { afterTick }).droppedAt, 16);
    });

    test("a link that delivers parts of a frame stays", () => {
      const liveness = greeted(new Kind());
      const afterTick = (): void => liveness.onBytes();
      assert.equal(run(liveness, 1000, { afterTick }).droppedAt, undefined);
    });

    test("a link that this host does not read stays", () => {
      assert.equal(run(greeted(new Kind()), 1000, { isReading: false }).droppedAt, undefined);
    });

    test("an idle link stays, with one small frame in five ticks", () => {
      const liveness = greeted(new Kind());
      const afterTick = (hasSent: boolean): void => void (hasSent && receive(liveness, probed));
      assert.deepEqual(run(liveness, 1000, { afterTick }), { droppedAt: undefined, sent: 200 });
    });
  });

test("heartbeats do not reach the host, unless they are a flood", () => {
  const liveness = new Heartbeats();
  const passed = Array.from({ length: 1030 }, () => liveness.onFrame(new Uint8Array(0)));
  assert.equal(passed.indexOf(true), 1024);
});

test("a release without heartbeats gets the message probe, and only after the hello", () => {
  assert.deepEqual([...new Probes().keepAliveFrame], [...probe]);
  assert.deepEqual(run(new Probes(), 100), { droppedAt: undefined, sent: 0 });
});

test("a probe gets the time that the bytes ahead of it need on a slow link", () => {
  const liveness = greeted(new Probes());
  liveness.onSent(probe);
  liveness.onSent(new Uint8Array(4_000_000));
  // The response to the earlier probe confirms nothing that was sent after it.
  receive(liveness, probed);
  assert.equal(run(liveness, 2000).droppedAt, 1016);
});

test("bytes that the peer has confirmed do not prolong the timeout", () => {
  const liveness = greeted(new Probes());
  liveness.onSent(new Uint8Array(4_000_000));
  assert.equal(run(liveness, 1).sent, 1);
  receive(liveness, probed);
  assert.equal(run(liveness, 2000).droppedAt, 16);
});
