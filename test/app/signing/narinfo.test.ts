import assert from "node:assert/strict";
import { test } from "node:test";
import { signatureFormats } from "../../../src/app/host/signing/signature-formats.ts";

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
