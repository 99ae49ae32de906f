// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  type KeyRequest,
  refuseRepeat,
  waitingText,
} from "../../src/app/client/administration/new-key.ts";
import { parsePrivateKey } from "../../src/cli/threshold-keys/private-key-formats.ts";
import { newKey } from "../../src/io/files/index.ts";

const create: KeyRequest = { name: "k", command: "create", allowsAbsent: false };
const repeat: KeyRequest = { ...create, allowsAbsent: true };
const imports = [create, repeat].map((request): KeyRequest => ({ ...request, command: "import" }));

test("only a waiting key create without --allow-absent advises that flag", () => {
  assert.match(waitingText(create, ["w3"]), /waiting for w3 .*--allow-absent/);
  for (const request of [repeat, ...imports])
    assert.doesNotMatch(waitingText(request, ["w3"]), /--allow-absent/);
});

test("only key create --allow-absent may name an unfinished key", () => {
  refuseRepeat(repeat, false);
  assert.throws(() => refuseRepeat(repeat, true), /key k already exists/);
  assert.throws(() => refuseRepeat(create, false), /still generating key k.*--allow-absent/);
  for (const request of imports)
    assert.throws(
      () => refuseRepeat(request, false),
      /still generating key k; see: smalti key ls$/,
    );
});

test("a key file whose halves do not belong together is refused before anything is sent", () => {
  const [own, other] = [newKey(), newKey()];
  const nixKey = (publicKey: string): Buffer =>
    Buffer.from(`k:${Buffer.concat([own.seed, Buffer.from(publicKey, "hex")]).toString("base64")}`);
  assert.equal(parsePrivateKey(nixKey(own.publicKey)).name, "k");
  assert.throws(() => parsePrivateKey(nixKey(other.publicKey)), /does not match/);
});
