// Tier: quick
import assert from "node:assert/strict";
import { sign } from "node:crypto";
import { test } from "node:test";
import {
  isSignedBy,
  signatureFormats,
} from "../../../src/app/shared/signatures/signature-formats.ts";
import { newKeyPair } from "../../support/key-pair.ts";

test("a narinfo whose references multiply its store directory yields no message", async () => {
  const firstStep = (references: number) => {
    const names = Array.from({ length: references }, (_, i) => i).join(" ");
    const text = `StorePath: /${"s".repeat(1000)}/a\nNarHash: sha256:${"0".repeat(52)}\nNarSize: 1\nReferences: ${names}\n`;
    const file = { path: "a.narinfo", text: async () => Buffer.from(text) };
    return signatureFormats.nix(file as never, { name: "k" } as never).next();
  };
  assert.equal((await firstStep(10)).done, false);
  await assert.rejects(firstStep(1000), /too many references/);
});

test("a signed narinfo with a name outside ASCII counts as signed", async () => {
  const pair = newKeyPair();
  const publicKey = pair.publicKey.export({ format: "der", type: "spki" }).subarray(-32);
  const key = { name: "k", publicKey } as never;
  const text = `StorePath: /nix/store/café\nNarHash: sha256:${"0".repeat(52)}\nNarSize: 1\n`;
  const job = signatureFormats.nix(
    { path: "a", text: async () => Buffer.from(text) } as never,
    key,
  );
  const messages = (await job.next()).value as Uint8Array[];
  const signed = await job.next(messages.map((message) => sign(null, message, pair.privateKey)));
  assert.ok(isSignedBy("nix", (signed.value as Map<string, never>).get("a") as never, key));
});
