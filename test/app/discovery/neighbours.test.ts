// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { Neighbours } from "../../../src/app/host/discovery/index.ts";
import type { Digest } from "../../../src/core/base/index.ts";
import { encodeExchange } from "../../../src/core/broadcast/exchange.ts";
import { noProgress, signRecord } from "../../../src/core/broadcast/index.ts";
import type { Network } from "../../../src/core/committee/index.ts";
import { Ed25519Verifier, type Signer } from "../../../src/core/crypto/index.ts";
import { castOf } from "../../support/mirror/evidence-cast.ts";

const group = "ab".repeat(32) as Digest;
const silent = (): void => undefined;

/** Returns the gossip of the first writer of a network. */
function firstWriterOf(
  writers: readonly string[],
  { allowPrivate = false, warn = silent } = {},
): Neighbours {
  const network = {
    group,
    writers: writers.map((http, i) => ({ http, nodeKey: `writer ${i}` })),
  } as unknown as Network;
  const neighbours = new Neighbours({
    network,
    signer: { publicKey: "writer 0" } as unknown as Signer,
    verifier: new Ed25519Verifier(),
    log: { debug: silent, info: silent, warn, error: silent },
    offer: { offer: true, places: 1, labels: [] as never },
    allowPrivate,
    auditEveryS: undefined,
  });
  const holds = () => ({ height: 0, from: 1, trees: [] });
  neighbours.enterEpoch({ network, progress: () => noProgress, holds, heard: silent });
  return neighbours;
}

/** Returns which private URLs the first writer of a network accepts from strangers. */
const reachOf = (...writers: readonly string[]): Neighbours["ssrfGuard"] =>
  firstWriterOf(writers).ssrfGuard;

test("strangers may name private addresses only if all writers have such ones", () => {
  const stranger = "http://10.0.0.9/.smalti/v1/exchange";
  const mixed = reachOf("https://writer.example", "http://10.0.0.1");
  assert.equal(mixed("http://10.0.0.1/.smalti/head"), true, "a writer");
  assert.equal(mixed("http://10.0.0.11/.smalti/head"), false);
  assert.equal(mixed(stranger), false);
  assert.equal(reachOf("https://alone.example")(stranger), false);
  assert.equal(reachOf("http://10.0.0.1", "http://10.0.0.2")(stranger), true);
});

test("an operator can allow private addresses where the writers have names", () => {
  const { ssrfGuard } = firstWriterOf(["http://w0.internal"], { allowPrivate: true });
  assert.equal(ssrfGuard("http://10.0.0.9/.smalti/v1/exchange"), true);
});

test("a host warns once that it ignores a private address, but not of its own", (t) => {
  const warn = t.mock.fn(silent);
  const neighbours = firstWriterOf(["http://10.0.0.1", "http://w1.internal"], { warn });
  assert.equal(neighbours.report([]).url, null);
  assert.equal(warn.mock.callCount(), 0);
  const fields = {
    url: "http://10.0.0.9",
    height: 0,
    from: 1,
    trees: [],
    spareBytes: 0,
    followerSlots: 1,
    labels: {},
    madeS: Math.floor(Date.now() / 1000),
  };
  const { wire } = signRecord(group, fields, castOf().signer("reader"));
  const message = encodeExchange({ progress: noProgress, from: null, records: [wire] });
  for (let i = 0; i < 3; i++) assert.ok(neighbours.respond(message).ok);
  assert.deepEqual(neighbours.report([]).neighbours, []);
  assert.equal(warn.mock.callCount(), 1);
});
