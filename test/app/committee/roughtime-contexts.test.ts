// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import Fastify from "fastify";
import {
  RoughtimeService,
  timeRoute,
} from "../../../src/app/host/committee/time/roughtime-service.ts";
import { timeEndpoint } from "../../../src/app/shared/api/index.ts";
import { Ed25519Verifier } from "../../../src/core/crypto/index.ts";
import { readTime, requestTime } from "../../../src/core/time/index.ts";
import { newKey } from "../../../src/io/files/index.ts";

const nodeKey = { ...newKey(), role: "node" } as const;
const service = new RoughtimeService({ nodeKey });
const request = requestTime(nodeKey.publicKey, new Uint8Array(32));

/** Asserts that a client accepts a response, and that the contexts of both signatures begin with this word. */
function assertContexts(response: Uint8Array, word: string): void {
  const contexts: string[] = [];
  class RecordingVerifier extends Ed25519Verifier {
    override verify(...args: Parameters<Ed25519Verifier["verify"]>): boolean {
      const isValid = super.verify(...args);
      if (isValid) contexts.push(Buffer.from(args[1]).toString().split("\0")[0] ?? "");
      return isValid;
    }
  }
  assert.ok(
    readTime(response, { request, key: nodeKey.publicKey, verifier: new RecordingVerifier() }).ok,
  );
  assert.deepEqual(contexts, [`${word} v1 delegation signature`, `${word} v1 response signature`]);
}

test("a host signs its time with the context strings of RFC 10049", () => {
  const response = service.respond(request);
  assert.ok(response.ok);
  assertContexts(response.value, "Roughtime");
});

test("over HTTP, clients of earlier releases still get the context strings of the drafts", async () => {
  const server = Fastify();
  server.addContentTypeParser("*", { parseAs: "buffer" }, (_request, body, done) =>
    done(null, body),
  );
  timeRoute(server, () => service);
  const post = async (url: string): Promise<Buffer> =>
    (await server.inject({ method: "POST", url, body: Buffer.from(request) })).rawPayload;
  assertContexts(await post("/.smalti/v1/time"), "RoughTime");
  assertContexts(await post(timeEndpoint.url({})), "Roughtime");
});
