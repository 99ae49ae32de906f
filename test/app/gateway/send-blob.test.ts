// Tier: quick
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { afterEach, beforeEach, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import type { FastifyInstance } from "fastify";
import { sendBlob } from "../../../src/app/host/gateway/files/send-blob.ts";
import type { TreeHost } from "../../../src/app/host/gateway/files/tree-host.ts";
import { configureServer, listenOn } from "../../../src/app/host/gateway/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";

const pieceBytes = 1 << 20;
const pieces = 24;
const digest = sha256(Buffer.from("stands for it"));

describe("sending a blob from reused buffers", () => {
  let server: FastifyInstance;
  let client: Socket;
  /** Streams that were opened and not closed. */
  let open: number;
  let begun: number;
  /** No piece is delivered before this resolves. */
  let gate: Promise<void>;

  /** Alternates between two buffers: a sender that still uses the second last piece sends wrong bytes. */
  async function* lend(): AsyncGenerator<Uint8Array> {
    const buffers = [Buffer.alloc(pieceBytes), Buffer.alloc(pieceBytes)] as const;
    open++;
    begun++;
    try {
      for (let i = 0; i < pieces; i++) {
        await gate;
        yield (buffers[i % 2] ?? buffers[0]).fill(i + 1);
      }
    } finally {
      open--;
    }
  }

  const ask = (times = 1): void =>
    void client.write("GET / HTTP/1.1\r\nhost: x\r\n\r\n".repeat(times));
  const until = async (holds: () => boolean): Promise<void> => {
    for (const endsAt = Date.now() + 20_000; !holds(); await sleep(5))
      assert.ok(Date.now() < endsAt, "the condition did not hold in time");
  };

  beforeEach(async () => {
    [open, begun, gate] = [0, 0, Promise.resolve()];
    const blobs = { has: () => true, lend, stream: lend };
    const host = { blobs, refetchBlob: () => undefined } as unknown as TreeHost;
    server = configureServer();
    server.get("/", (request, reply) =>
      sendBlob({ host, request, reply }, { digest, size: pieces * pieceBytes }),
    );
    client = connect(await listenOn(server, { host: "127.0.0.1", port: 0 }), "127.0.0.1");
    client.on("error", () => undefined);
    await once(client, "connect");
  });
  afterEach(async () => {
    client.destroy();
    await server.close();
  });

  test("a slow reader gets every piece intact", async () => {
    ask();
    let count = 0;
    const received: Buffer[] = [];
    for await (const piece of client) {
      received.push(piece as Buffer);
      count += (piece as Buffer).length;
      if (received.length % 50 === 1) await sleep(20);
      if (count > pieces * pieceBytes) break;
    }
    const answer = Buffer.concat(received);
    const body = answer.subarray(answer.indexOf("\r\n\r\n") + 4);
    assert.equal(body.length, pieces * pieceBytes);
    for (let i = 0; i < pieces; i++) {
      const piece = body.subarray(i * pieceBytes, (i + 1) * pieceBytes);
      assert.ok(piece.equals(Buffer.alloc(pieceBytes, i + 1)), `piece ${i}`);
    }
    await until(() => open === 0);
  });

  test("a client that leaves before the first piece does not keep its streams open", async () => {
    let letGo = (): void => undefined;
    gate = new Promise((resolve) => {
      letGo = resolve;
    });
    ask(3);
    await until(() => begun === 1);
    client.destroy();
    // The server notices the closed connection meanwhile.
    await sleep(50);
    letGo();
    await until(() => open === 0);
  });

  test("pipelined requests open no stream, and a client that leaves closes the current one", async () => {
    ask(3);
    await until(() => begun === 1);
    await once(client, "data");
    client.pause();
    await sleep(50);
    assert.equal(open, 1);
    client.destroy();
    await until(() => open === 0);
  });
});
