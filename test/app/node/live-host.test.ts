// Tier: quick
import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { test } from "node:test";
import { openAdmin } from "../../../src/app/host/node/admin.ts";
import { openGateway } from "../../../src/app/host/node/http.ts";

const loopback = { host: "127.0.0.1", port: 0 };
const now = (): never => assert.fail("the host is asked before there is a request");

// The servers stay open while the host changes epochs, and would keep what they learnt before the first request.

test("the gateway asks nothing of its host before the first request", async () => {
  const { server } = await openGateway(now, loopback);
  await server.close();
});

test("the admin server asks nothing of its host before the first request", async () => {
  const config = { admin: { listen: "127.0.0.1:0", hosts: [] } };
  const { server } = await openAdmin({ config, metrics: {} } as never, now);
  await server.close();
});

test("a request that waits while the epoch ends is answered by the next one", async () => {
  const id = "ab".repeat(32);
  const hostOf = (heldBy: string[]) => ({
    archive: { outcome: () => undefined },
    pending: () => ({ heldBy }),
    settled: () => ended,
  });
  const over = new EventEmitter();
  const ended = once(over, "end");
  let epoch = hostOf(["in the last epoch"]);
  const { server } = await openGateway(() => epoch as never, loopback);
  try {
    const waiting = server.inject(`/.smalti/v1/updates/${id}?wait=20`);
    await new Promise(setImmediate);
    epoch = hostOf(["in this epoch"]);
    over.emit("end");
    assert.deepEqual((await waiting).json(), { state: "pending", id, heldBy: ["in this epoch"] });
  } finally {
    await server.close();
  }
});
