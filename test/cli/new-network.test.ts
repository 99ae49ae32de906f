// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { isNewNetwork, MirrorClient } from "../../src/app/client/verify/index.ts";
import { serveFor } from "../support/http/local-server.ts";
import { castOf } from "../support/mirror/evidence-cast.ts";

const { network, verifier } = castOf();
const [empty, used, behind] = [{ height: 0 }, { height: 1 }, { height: 0, isBehind: true }];

for (const [title, statuses, asked, seen, expected] of [
  ["its only server is empty", [empty], 1, 0, true],
  ["its server is about to serve a height", [behind], 1, 0, false],
  ["one of four servers objects", [used, empty, empty, empty], 4, 0, true],
  ["two of four servers object", [empty, empty, used, used], 4, 0, false],
  ["one of three servers says so, and the others fail", [empty], 3, 0, false],
  ["one of two servers says so, and other writers agree", [empty, undefined, empty], 2, 0, true],
  ["the client has seen a state", [empty], 1, 1, false],
] as const)
  test(`a network is ${expected ? "new" : "not new"} if ${title}`, async (t) => {
    const writers = await Promise.all(
      network.writers.map(async (writer, i) => {
        const http = await serveFor(t, (_, response) =>
          response.writeHead(statuses[i] ? 200 : 502).end(JSON.stringify(statuses[i])),
        );
        return { ...writer, http };
      }),
    );
    const client = new MirrorClient({
      trust: { network: { ...network, writers }, verifier },
      servers: writers.slice(0, asked).map(({ http }) => http),
      marks: { read: async () => ({ height: seen }) } as never,
    });
    assert.equal(await isNewNetwork(client), expected);
  });
