// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { findMirror, parseLink, serversFor } from "../../../src/app/client/links/index.ts";
import { formatGenesis, formatLink, parseGenesis } from "../../../src/app/shared/genesis/index.ts";
import { toBase64 } from "../../../src/core/base/index.ts";
import { serveFor } from "../../support/http/local-server.ts";
import { hopChain } from "../../support/mirror/hop-chain.ts";

const { trust, hops } = hopChain(2);
const { genesis, group: identity } = trust.network;

test("a link survives any name, and states its mirror's prefix", () => {
  const names = ["t", "it's 100% #1?", "é+&$(x)\\"];
  const mirror = "https://mirror.example/pub/a%20b";
  const text = formatLink({ mirror, identity, target: names.join("/"), height: 7 });
  assert.doesNotMatch(text, /['\s]/);
  assert.deepEqual(parseLink(text).mounts, [
    { mirror, prefix: ["pub", "a b"], names: ["@7", ...names] },
  ]);
});

test("a link works after a mail program has encoded its fragment", () => {
  const link = `http://mirror.example/t/#smalti=${identity}`;
  assert.deepEqual(parseLink(link.replace("#", "%23")), parseLink(link));
});

test("the search for a prefix is bounded, and ends at a pinned height", () => {
  assert.equal(parseLink("http://mirror.example/pub/@7/t/a").mounts.length, 2);
  assert.equal(parseLink(`http://mirror.example${"/a".repeat(50)}`).mounts.length, 9);
});

test("a damaged link is refused without repeating its password", () => {
  for (const rest of [
    "t#smalti=",
    `t#smalti=${identity.slice(1)}`,
    `t#smalty=${identity}`,
    "t/100%",
    "t/a?b",
    "t/..%2Fa",
    `t#smalti=${identity}&base=/u`,
  ])
    assert.throws(
      () => parseLink(`http://me:secret@mirror.example/${rest}`),
      { code: "USAGE", message: /^(?!.*secret)/ },
      rest,
    );
});

test("a mirror can change nothing in the genesis that the client uses", async (t) => {
  let served = "";
  const mirror = await serveFor(t, (_, response) => response.end(served));
  const find = (id: string) => findMirror(parseLink(formatLink({ mirror, identity: id })));
  const moved = genesis.writers.map((writer) => ({ ...writer, http: `${mirror}/elsewhere` }));
  for (const change of [
    { name: "other" },
    { timeMs: 2 },
    { epochMs: 0 },
    { protocol: 2 },
    { writers: moved },
    { writers: [...genesis.writers].reverse() },
    { administrators: moved.map(({ nodeKey }) => nodeKey) },
  ]) {
    served = formatGenesis({ ...genesis, ...change });
    await assert.rejects(find(identity), { code: "IDENTITY_MISMATCH" }, Object.keys(change)[0]);
  }
  served = JSON.stringify({ ...JSON.parse(formatGenesis(genesis)), epochs: hops.map(toBase64) });
  assert.equal((await find(identity)).network.epoch, 0, "stored hops count from the genesis");

  const early = { ...genesis, threshold: undefined };
  served = formatGenesis({ ...early, writers: moved });
  const { network } = await find(parseGenesis(formatGenesis(early), "").group);
  assert.deepEqual(serversFor(mirror, network), [mirror], "these addresses are only hints");
});

test("a public mirror's link does not list the private addresses of its writers", () => {
  const urls = ["http://localhost:1", "http://[::1]:1", "http://10.0.0.1", "https://w.example"];
  const writers = trust.network.writers.map((writer, i) => ({ ...writer, http: urls[i] ?? "" }));
  assert.deepEqual(serversFor("https://m.example", { writers }).slice(1), urls.slice(3));
  assert.deepEqual(serversFor("http://10.0.0.2", { writers }).slice(1), urls.slice(2));
});
