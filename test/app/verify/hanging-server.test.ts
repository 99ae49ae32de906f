// Tier: quick
import assert from "node:assert/strict";
import { createServer, type Server } from "node:http";
import type { AddressInfo, Socket } from "node:net";
import { afterEach, beforeEach, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { sortByResponsiveness } from "../../../src/app/client/verify/read/any-server.ts";

describe("ordering servers when some hang", () => {
  const servers: Server[] = [];
  /** Open connections to hanging servers. */
  const held = new Set<Socket>();

  async function serve(isHung: boolean): Promise<string> {
    const server = createServer((request, response) => {
      if (!isHung) return void response.end("{}");
      held.add(request.socket);
      request.socket.once("close", () => held.delete(request.socket));
    });
    servers.push(server);
    await new Promise<void>((done) => server.listen(0, "127.0.0.1", done));
    return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  }

  beforeEach(() => {
    held.clear();
  });
  afterEach(() => {
    for (const server of servers.splice(0)) {
      server.closeAllConnections();
      server.close();
    }
  });

  for (const at of [0, 3])
    test(`hanging server ${at} of four is ordered last, and its request cancelled`, async () => {
      const urls = await Promise.all([0, 1, 2, 3].map((i) => serve(i === at)));
      const order = await sortByResponsiveness(urls);
      assert.deepEqual(order, [...urls.filter((_, i) => i !== at), urls[at]]);
      for (let i = 0; i < 50 && held.size > 0; i++) await sleep(10);
      assert.equal(held.size, 0, "the request to the hanging server is still open");
    });

  test("if all servers hang, their order stays", async () => {
    const urls = await Promise.all([0, 1].map(() => serve(true)));
    assert.deepEqual(await sortByResponsiveness(urls), urls);
  });
});
