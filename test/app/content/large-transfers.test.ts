// Tier: quick
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { afterEach, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { downloadRemainder } from "../../../src/app/client/verify/read/large-blob.ts";
import { briefTimeouts } from "../../../src/app/host/content/fetch-options.ts";
import { LargeContent } from "../../../src/app/host/content/large-content.ts";
import { enforceMinimumRate } from "../../../src/app/shared/http/index.ts";
import { limits } from "../../../src/core/base/index.ts";
import type { BlobStore } from "../../../src/io/ports/index.ts";
import { Servers } from "../../support/http/served-heads.ts";
import { digestOf } from "../../support/mirror/evidence-cast.ts";

const servers = new Servers();
afterEach(() => servers.close());

describe("a blob of the largest size", () => {
  const blob = { digest: digestOf("large"), size: limits.blobBytesMax };
  /** Opens a server that answers after more than the shortest timer, with three bytes of the blob. */
  const open = (): Promise<string> =>
    servers.open(async (_, response) => {
      await sleep(10);
      response.end("abc");
    });

  test("is downloaded by a client", async () => {
    const written: Uint8Array[] = [];
    const hash = createHash("sha256");
    const sink = {
      offset: async () => 0,
      hash: async () => hash,
      write: async (piece: Uint8Array) => void written.push(piece),
      reset: async () => undefined,
    };
    await assert.rejects(
      downloadRemainder(await open(), blob, { sink, hash, limits: briefTimeouts(1000) }),
      {
        code: "CUT_SHORT",
      },
    );
    assert.equal(Buffer.concat(written).toString(), "abc");
  });

  test("is fetched by a host", async () => {
    let text = "";
    const blobs = {
      has: () => false,
      partialSize: async () => 0,
      putLarge: async (_: unknown, content: AsyncIterable<Uint8Array>) => {
        for await (const piece of content) text += String(piece);
      },
    } as unknown as BlobStore;
    const silent = (): void => undefined;
    const log = { debug: silent, info: silent, warn: silent, error: silent };
    const { signal } = new AbortController();
    const content = new LargeContent({ blobs, log, onBytes: silent, signal });
    await content.fetch(await open(), { ...blob, base: undefined }, briefTimeouts(1000));
    assert.equal(text, "abc");
  });
});

test("a download that is too slow is aborted, whatever is left to send", async (t) => {
  let nowMs = 0;
  t.mock.method(performance, "now", () => nowMs);
  async function* dripping(): AsyncGenerator<Uint8Array> {
    for (;;) {
      nowMs += 5000;
      yield Buffer.from("x");
    }
  }
  let bytes = 0;
  const read = async (): Promise<void> => {
    for await (const piece of enforceMinimumRate(dripping(), briefTimeouts(0).minimumRate)) {
      bytes += piece.length;
      // The time that the reader takes does not count.
      nowMs += 60_000;
    }
  };
  await assert.rejects(read(), { code: "TOO_SLOW" });
  assert.equal(bytes, 3);
});
