// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { createSignatures } from "../../../sim/kernel/crypto.ts";
import { independenceFaults, type Member } from "../../../src/core/committee/index.ts";

const { signer } = createSignatures(true);

function member(name: string, labels: Readonly<Record<string, string>> = {}): Member {
  const [nodeKey, blockKey, cosignKey] = ["node", "block", "cosign"].map(
    (role) => signer(`${name} ${role}`).publicKey,
  ) as [Member["nodeKey"], Member["blockKey"], Member["cosignKey"]];
  return {
    name,
    nodeKey,
    blockKey,
    cosignKey,
    address: `${name}:1`,
    http: `http://${name}`,
    labels,
  };
}

test("hosts that may fail together and break the quorum system are reported", () => {
  const one = { operator: "acme", asn: "AS1" };
  const members = [
    member("w0", one),
    member("w1", one),
    member("w2", { operator: "b" }),
    member("w3", { operator: "c" }),
    member("w4"),
  ];
  const faults = { n: 5, f: 1, c: 0, k: 0 };
  const messages = independenceFaults({ members, faults });
  assert.deepEqual(messages.length, 3);
  assert.match(messages[0] ?? "", /one operator holds 2 of 5: acme \(w0, w1\)/);
  assert.match(messages[1] ?? "", /one network \(AS\) holds 2 of 5/);
  assert.match(messages[2] ?? "", /w4/);
  assert.deepEqual(independenceFaults({ members: members.slice(2, 4), faults }), []);
});
