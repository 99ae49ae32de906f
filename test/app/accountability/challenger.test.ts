// Tier: quick
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { Challenger } from "../../../src/app/host/accountability/index.ts";
import { signPossession } from "../../../src/core/accountability/index.ts";
import { Digest, toBase64 } from "../../../src/core/base/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { castOf } from "../../support/mirror/evidence-cast.ts";

test("a wrong answer under another key is no proof: the mirror has not answered", async (t) => {
  const { network, verifier, signer } = castOf();
  const bytes = Buffer.from("hello");
  let by = signer("mirror");
  const server = createServer(({ url = "" }, response) => {
    const nonce = Digest(url.slice(-64));
    const said = { key: by.publicKey, answer: Digest("0".repeat(64)) };
    const claim = { ...said, group: network.group, content: sha256(bytes), nonce };
    response.end(
      JSON.stringify({ ...said, signature: toBase64(signPossession(claim, by).signature) }),
    );
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  const metrics = { challenges: { inc: () => undefined } };
  const parts = { network, verifier, metrics, log: console, neighbours: {} };
  const challenger = new Challenger(
    parts as unknown as ConstructorParameters<typeof Challenger>[0],
  );
  const http = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const mirror = { name: "mirror", http, nodeKey: by.publicKey };
  const resultOf = async (): Promise<string> =>
    (await challenger.challenge(mirror, { digest: sha256(bytes), bytes })).result;
  assert.equal(await resultOf(), "wrong");
  by = signer("throwaway");
  assert.equal(await resultOf(), "unanswered");
});
