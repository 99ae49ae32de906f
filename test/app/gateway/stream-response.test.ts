// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { sendDirectly } from "../../../src/app/host/gateway/files/stream-response.ts";
import { serveFor } from "../../support/http/local-server.ts";
import { until } from "../../support/until.ts";

test("a response closes its file if the connection ends between two pieces", async (t) => {
  let isClosed = false;
  const url = await serveFor(t, ({ socket }, response) => {
    void sendDirectly(response, { status: 200, headers: [] }, async function* (buffer) {
      try {
        yield buffer.subarray(0, 1);
        // Until the socket emits `close`, Node may drop a write and never call back.
        socket.destroy();
        yield buffer.subarray(0, 1);
      } finally {
        isClosed = true;
      }
    });
  });
  await assert.rejects(fetch(url).then((response) => response.text()));
  await until(async () => isClosed, 10_000, "the file is closed");
});
