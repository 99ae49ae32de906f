import assert from "node:assert/strict";
import { frameOf, writeItemHeader } from "../../../src/app/shared/http/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { encodeChanges, signFetchRequest } from "../../../src/core/mirror/index.ts";
import { loadKeyFile } from "../../../src/io/files/index.ts";
import type { World } from "../world.ts";

/** A host of a relay chain, which has a valid ticket, sends every host wrong bytes for a file that is new. */
export async function relayWrongBytes(world: World, tree: string, text: string): Promise<void> {
  const { signer } = await loadKeyFile(world.net.publisherKey, "publisher");
  const blob = { digest: sha256(Buffer.from(text)), size: text.length };
  const leaf = { kind: "file", ...blob, executable: false } as const;
  const changes = [{ path: "a", leaf, expect: "anything" }] as const;
  const bytes = encodeChanges({ tree, baseHeight: 0, changes });
  const list = { digest: sha256(bytes), size: bytes.length };
  const { group } = world.net.trust.network;
  const claims = { group, publisher: signer.publicKey, tree, atMs: Date.now(), from: "", ...list };
  const body = Buffer.concat([
    frameOf(signFetchRequest(claims, signer)),
    writeItemHeader({ ...list, start: 0 }),
    bytes,
    writeItemHeader({ ...blob, start: 0 }),
    Buffer.alloc(blob.size),
  ]);
  world.typed.push("# a host of a relay chain sends wrong bytes");
  const headers = { "content-type": "application/vnd.smalti.stream" };
  for (const { name, url, isRunning } of world.hosts) {
    if (!isRunning || world.model.liars.has(name)) continue;
    const options = { method: "POST", headers, body, signal: AbortSignal.timeout(10_000) };
    const reply = await fetch(`${url}/.smalti/v1/relays?via=00000000`, options).catch(
      () => undefined,
    );
    await reply?.body?.cancel();
    assert.notEqual(reply?.status, 200, `${name} accepted wrong bytes`);
  }
}
