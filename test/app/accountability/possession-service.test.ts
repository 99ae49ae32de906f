// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { PossessionService } from "../../../src/app/host/accountability/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { realSigner } from "../../support/consensus/dag-world.ts";

test("a host signs no response about stored bytes that do not match their digest", async () => {
  const content = Buffer.from("right");
  const signer = realSigner();
  const respond = (stored: Buffer) => {
    const read = async function* () {
      yield stored;
    };
    return new PossessionService({
      network: { group: sha256(content) },
      nodeKey: { publicKey: signer.publicKey, signer },
      store: {
        blobs: { size: () => stored.length, stream: read, lend: read, read: async () => stored },
      },
    } as never).respond(sha256(content), { nonce: "00".repeat(32) } as never);
  };
  const [intact, damaged] = [await respond(content), await respond(Buffer.from("wrong"))];
  assert.ok(intact.ok && intact.value.signature !== undefined);
  assert.match(damaged.ok ? "signed" : damaged.error.detail, /fsck --repair/);
});
