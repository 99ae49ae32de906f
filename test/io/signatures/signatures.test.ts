// Tier: quick
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";
import { ED25519_TORSION_SUBGROUP, ed25519 } from "@noble/curves/ed25519.js";
import { bytesToNumberLE, numberToBytesLE } from "@noble/curves/utils.js";
import sodium from "sodium-native";
import * as browser from "../../../src/app/client/browser/crypto.ts";
import { fromHex, type PublicKey, toHex } from "../../../src/core/base/index.ts";
import { Ed25519Verifier, isSoundKey } from "../../../src/core/crypto/index.ts";
import { newKey } from "../../../src/io/files/index.ts";
import { SodiumVerifier, sodiumSigner } from "../../../src/io/signatures/index.ts";
import { tier } from "../../support/scope.ts";

const { BASE, Fn } = ed25519.Point;
const torsion = ED25519_TORSION_SUBGROUP.map((hex) => ed25519.Point.fromHex(hex));
const [openssl, fast] = [new Ed25519Verifier(), new SodiumVerifier()];

type Case = readonly [key: PublicKey, message: Uint8Array, signature: Uint8Array];

/** What the holder of a key can make: key and R with a part of small order, or with nothing else. */
function* crooked(): Iterable<Case> {
  const secrets = [
    [0n, 0n],
    [0n, 99n],
    [77n, 0n],
    [77n, 99n],
  ] as const;
  for (const [a, r] of secrets)
    for (const ofKey of torsion)
      for (const ofR of torsion) {
        const key = BASE.multiplyUnsafe(a).add(ofKey).toBytes();
        const point = BASE.multiplyUnsafe(r).add(ofR).toBytes();
        const message = Buffer.from("a block");
        const hash = createHash("sha512").update(point).update(key).update(message).digest();
        const s = Fn.create(r + bytesToNumberLE(hash) * a);
        for (const written of [s, s + Fn.ORDER])
          yield [
            toHex(key) as PublicKey,
            message,
            Buffer.concat([point, numberToBytesLE(written, 32)]),
          ];
      }
}

test(
  "hosts with and without libsodium, and browsers, agree on crooked signatures",
  tier("ci"),
  () => {
    const seen = new Set<string>();
    for (const one of crooked()) {
      const [key, message, signature] = one;
      const raw = fromHex(key);
      const verdict = openssl.verify(...one);
      assert.equal(fast.verify(...one), verdict, `libsodium, ${key} ${toHex(signature)}`);
      // The page has the same checks of key and R before it.
      const isSound = [key, toHex(signature.subarray(0, 32)) as PublicKey].every(isSoundKey);
      const inPage = isSound && browser.verify(null, message, { raw }, signature);
      assert.equal(inPage, verdict, `a browser, ${key} ${toHex(signature)}`);
      const strict = sodium.crypto_sign_verify_detached(signature, message, raw);
      const lax = ed25519.verify(signature, message, raw, { zip215: false });
      seen.add([strict, verdict, lax].map(Number).join(""));
    }
    assert.deepEqual(
      [...seen].sort(),
      ["000", "001", "111"],
      "the libraries differ on these cases",
    );
  },
);

test("a browser refuses a key that is no point", () => {
  const raw = numberToBytesLE(2n, 32);
  assert.equal(browser.verify(null, new Uint8Array(1), { raw }, new Uint8Array(64)), false);
});

test("libsodium makes the same signatures, of messages of any length and in any memory", () => {
  const key = newKey();
  const signer = sodiumSigner(key);
  const messages = [0, 1, 1024, 1025, 100_000].flatMap((length) => [
    new Uint8Array(length).fill(7),
    new Uint8Array(new SharedArrayBuffer(length + 3), 3).fill(8),
  ]);
  const signatures = messages.map((message) => signer.sign(message));
  for (const [i, message] of messages.entries()) {
    const signature = key.signer.sign(message);
    assert.deepEqual(signatures[i], signature);
    assert.equal(fast.verify(key.publicKey, message, signature), true);
  }
  assert.throws(() => sodiumSigner({ signer, seed: newKey().seed }), /belongs to the seed/);
});

test("what was verified before does not complete a short key, message or signature", () => {
  const { publicKey, signer } = newKey();
  const message = Buffer.from("a block");
  const signature = signer.sign(message);
  const wrong: readonly Case[] = [
    [publicKey, message, signature.subarray(0, 63)],
    [publicKey, message, Buffer.concat([signature, Buffer.alloc(1)])],
    [publicKey, message.subarray(0, 6), signature],
    [publicKey.slice(0, 62) as PublicKey, message, signature],
    [newKey().publicKey, message, signature],
  ];
  for (const one of wrong) {
    assert.equal(fast.verify(publicKey, message, signature), true);
    assert.equal(fast.verify(...one), false);
  }
});
