// Tier: quick
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { shareRecipients } from "../../../src/app/client/publish/index.ts";
import { Ed25519Verifier } from "../../../src/core/crypto/index.ts";
import { Mirror, startMs } from "../../support/mirror/embargo-mirror.ts";

test("a secret is shared with an old committee only if a quorum of it is still in that epoch", async (t) => {
  const { network: made } = new Mirror();
  let remaining = 0;
  const server = createServer(({ url = "" }, response) => {
    const [, index] = /^\/(\d)\/\.smalti\/status\.json$/.exec(url) ?? [];
    if (index === undefined) return void response.writeHead(404).end();
    response.end(JSON.stringify({ group: made.group, epoch: Number(index) < remaining ? 0 : 1 }));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => {
    server.closeAllConnections();
    server.close();
  });
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const writers = made.writers.map((writer, i) => ({ ...writer, http: `${url}/${i}` }));
  const trust = { network: { ...made, writers }, verifier: new Ed25519Verifier() };
  const share = () => shareRecipients(trust, [url], "embargo");
  const clock = t.mock.method(Date, "now", () => startMs + 86_399_000);
  await share();
  clock.mock.mockImplementation(() => startMs + 86_401_000);
  remaining = 2;
  await assert.rejects(share(), { code: "NO_QUORUM" });
  remaining = 3;
  await share();
});
