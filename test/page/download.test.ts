// Tier: quick
import assert from "node:assert/strict";
import { createHash, randomBytes } from "node:crypto";
import { test } from "node:test";
import { ed25519 } from "@noble/curves/ed25519.js";
import { limits } from "../../src/core/base/index.ts";
import { sha256 } from "../../src/core/crypto/index.ts";
import { runCheck, verify } from "../../src/page/download/ed25519.ts";
import { transfer } from "../../src/page/download/transfer.ts";
import { serve } from "../support/http/download-site.ts";

const size = limits.blobChunkBytes + 7;
const [right, wrong] = [randomBytes(size), randomBytes(size)];
const listOf = (bytes: Buffer): Buffer =>
  Buffer.concat(
    [bytes.subarray(0, -7), bytes.subarray(-7)].map((chunk) =>
      createHash("sha256").update(chunk).digest(),
    ),
  );

/** Downloads from one mirror for each body. Returns the digest of what would be saved. */
async function saved(
  chunks: Buffer | undefined,
  bodies: readonly (Buffer | "trickles")[],
): Promise<string> {
  const servers = await Promise.all(
    bodies.map((body) =>
      serve((_, response) =>
        body === "trickles" ? response.write(right.subarray(0, -1)) : response.end(body),
      ),
    ),
  );
  const sources = servers.map(({ url }) => ({ mirror: url, url }));
  try {
    const { staging } = await transfer(
      { digest: sha256(right), size, chunks, sources },
      {
        signal: new AbortController().signal,
        onProgress: () => undefined,
        open: async () => {
          const hash = createHash("sha256");
          return {
            write: async (chunk) => hash.update(chunk),
            finish: async () => hash.digest("hex"),
            discard: async () => undefined,
          };
        },
      },
    );
    return await staging.finish();
  } finally {
    for (const server of servers) server.close();
  }
}

test("the digest decides a download, whether its chunk list is right, false or missing", async () => {
  const lies = [wrong, right.subarray(0, -7), Buffer.concat([right, wrong])];
  for (const chunks of [listOf(right), listOf(wrong), undefined]) {
    assert.equal(await saved(chunks, [right]), sha256(right));
    assert.equal(await saved(chunks, [...lies, right]), sha256(right));
    await assert.rejects(saved(chunks, lies), { code: "NO_SERVER" });
  }
});

test("a mirror that holds back the end of a file is overtaken before it times out", {
  timeout: 20_000,
}, async () => {
  assert.equal(await saved(listOf(right), ["trickles", right]), sha256(right));
});

test("the download script accepts a signature, and none with a changed bit", async () => {
  for (let i = 0; i < 32; i++) {
    const [secret, message] = [Buffer.alloc(32, i), Buffer.alloc(32, i + 1)];
    const all = Buffer.concat([
      message,
      ed25519.getPublicKey(secret),
      ed25519.sign(message, secret),
    ]);
    const isValid = (): boolean =>
      verify(null, all.subarray(0, 32), { raw: all.subarray(32, 64) }, all.subarray(64));
    assert.ok(await runCheck(isValid));
    all.writeUInt8(all.readUInt8(4 * i + 3) ^ (1 << (i % 8)), 4 * i + 3);
    assert.ok(!(await runCheck(isValid)));
    assert.throws(isValid, /a running check/);
  }
});

test("a check that keeps using new signatures fails", async () => {
  const check = (): boolean =>
    verify(null, randomBytes(32), { raw: randomBytes(32) }, randomBytes(64));
  await assert.rejects(runCheck(check), { code: "WRONG_PROOF" });
});
