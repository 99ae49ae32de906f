// Tier: quick
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { afterEach, beforeEach, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import {
  call,
  getBulk,
  submitUpdateEndpoint,
  uploadBlobsEndpoint,
} from "../../../src/app/shared/api/index.ts";
import {
  borrowPieces,
  discardBody,
  getBytes,
  linkedAbort,
  ServerError,
  sendRequest,
} from "../../../src/app/shared/http/index.ts";

const timeoutMs = 500;

async function collected(body: AsyncIterable<Uint8Array>): Promise<string> {
  const pieces: Uint8Array[] = [];
  for await (const piece of body) pieces.push(piece);
  return Buffer.concat(pieces).toString();
}

describe("one HTTP exchange", () => {
  let server: Server;
  let answer: (request: IncomingMessage, response: ServerResponse) => unknown;
  let connections: number;
  const url = (): string => `http://127.0.0.1:${(server.address() as AddressInfo).port}/`;

  beforeEach(async () => {
    connections = 0;
    server = createServer((request, response) => void answer(request, response));
    server.on("connection", () => connections++);
    server.listen(0, "127.0.0.1");
    await once(server, "listening");
  });
  afterEach(async () => {
    server.closeAllConnections();
    server.close();
    await once(server, "close");
  });

  /** The headers must arrive in time, even if other tests block this process. */
  const patient = { timeoutMs: 3000 };

  test("an error whose text never ends is an error with its status", { timeout: 20_000 }, () => {
    answer = (_, response) => {
      response.writeHead(500);
      const dripping = setInterval(() => response.write("x"), 20);
      response.once("close", () => clearInterval(dripping));
    };
    return assert.rejects(sendRequest(url(), patient), { name: "ServerError", status: 500 });
  });

  test("an error whose text stalls is an error with its status", () => {
    answer = (_, response) => response.writeHead(500).flushHeaders();
    return assert.rejects(sendRequest(url(), patient), { name: "ServerError", status: 500 });
  });

  test("a stream may send each piece from the same memory, and a borrowed buffer is freed", async () => {
    const sent = randomBytes(24 << 20);
    const pieces: Uint8Array[] = [];
    answer = async (request, response) => {
      const copies: Buffer[] = [];
      for await (const piece of borrowPieces(request)) {
        copies.push(Buffer.from(piece));
        pieces.push(piece);
      }
      response.end(String(Buffer.concat(copies).equals(sent)));
    };
    async function* fromOneBuffer(): AsyncGenerator<Uint8Array> {
      const buffer = Buffer.alloc(8 << 20);
      for (let at = 0; at < sent.length; at += buffer.length)
        yield buffer.fill(sent.subarray(at, at + buffer.length));
    }
    const { body } = await sendRequest(url(), { method: "PUT", body: fromOneBuffer() });
    assert.equal(await collected(body), "true");
    assert.ok(pieces.reduce((sum, { length }) => sum + length, 0) < sent.length / 2);
  });

  test("bytes, texts and streams arrive whole, and connections are reused", async () => {
    answer = async (request, response) => response.end(await collected(request));
    async function* parts(): AsyncGenerator<Uint8Array> {
      for (const part of ["a", "stream"]) yield Buffer.from(part);
    }
    for (const body of ["a text", Buffer.from("bytes"), parts()]) {
      const wanted = typeof body === "string" || Buffer.isBuffer(body) ? String(body) : "astream";
      const { statusCode, body: said } = await sendRequest(url(), { method: "POST", body });
      assert.deepEqual([statusCode, await collected(said)], [200, wanted]);
    }
    const { body } = await sendRequest(url());
    discardBody(body);
    await once(body, "end");
    await collected((await sendRequest(url())).body);
    assert.equal(connections, 1);
  });

  test("long answers that arrive together, or wait for their reader, stay what they were", async () => {
    const bodies = [1, 2, 3].map(() => randomBytes(6 * 2 ** 20));
    const left = [...bodies.keys()];
    answer = (_, response) =>
      response.setHeader("which", left[0] ?? 0).end(bodies[left.shift() ?? 0]);
    const answers = await Promise.all(bodies.map(() => sendRequest(url(), { timeoutMs: 0 })));
    for (const { headers, body } of answers.reverse()) {
      assert.ok(body.readableLength <= 2 * 2 ** 20, "what nobody reads stays with the server");
      const whole = Buffer.concat(await body.toArray());
      assert.ok(whole.equals(bodies[Number(headers["which"])] as Buffer));
    }
  });

  test("a server that sends only interim answers is given up", async () => {
    answer = (_, response) => {
      for (let i = 0; i < 100; i++) response.writeProcessing();
    };
    await assert.rejects(getBytes(url(), 10), /only interim \(1xx\)/);
  });

  test("only a body of a stated length is read in large pieces: others may take long to parse", async () => {
    const body = Buffer.alloc(8 * 2 ** 20);
    const longestOf = async (): Promise<number> => {
      let longest = 0;
      const { body: pieces } = await sendRequest(url());
      await once(
        pieces.on("data", ({ length }) => {
          longest = Math.max(longest, length);
        }),
        "end",
      );
      return longest;
    };
    answer = (_, response) => response.end(body);
    assert.ok((await longestOf()) > 65_536);
    answer = (_, response) => response.write(body, () => response.end());
    assert.ok((await longestOf()) <= 65_536);
  });

  test("a request that was given up before it began is no uncaught error", async () => {
    answer = (_, response) => response.end("ok");
    await getBytes(url(), 10);
    const signal = AbortSignal.abort();
    const refused: Promise<void>[] = [];
    // Node says that at once on a connection that is reused: before any code that waits goes on.
    await new Promise<void>((resolve) =>
      process.nextTick(() => {
        refused.push(assert.rejects(getBytes(url(), 10, { signal }), { name: "AbortError" }));
        resolve();
      }),
    );
    await Promise.all(refused);
  });

  test("a refusal becomes an error with the server's code and message", async () => {
    answer = (_, response) => {
      response.statusCode = 409;
      response.end(JSON.stringify({ code: "TAKEN", message: "somebody was first" }));
    };
    const isSaid = (error: unknown): boolean =>
      error instanceof ServerError &&
      error.status === 409 &&
      error.code === "TAKEN" &&
      /somebody was first/.test(error.message);
    await assert.rejects(sendRequest(url()), isSaid);
  });

  test("a request on a kept connection that the server closed is repeated", async () => {
    answer = (_, response) => response.end("here");
    await collected((await sendRequest(url())).body);
    // The server cuts the connection on the next request, as if it had closed it just before.
    let isCut = false;
    answer = (request, response) => {
      if (isCut) return response.end("here");
      isCut = true;
      return request.socket.destroy();
    };
    assert.equal(await collected((await sendRequest(url())).body), "here");
    assert.equal(connections, 2);
  });

  test("a request that is not idempotent is never repeated", async () => {
    answer = (_, response) => response.end("here");
    await collected((await sendRequest(url())).body);
    let asked = 0;
    answer = (request) => {
      asked++;
      return request.socket.destroy();
    };
    await assert.rejects(sendRequest(url(), { method: "POST", body: "done" }), {
      code: "ECONNRESET",
    });
    assert.equal(asked, 1);
  });

  test("a POST that only reads, or that hosts apply once, is repeated", async () => {
    const requests = [
      (base: string) => getBulk(base, "nodes", new Set()).next(),
      (base: string) => call(base, submitUpdateEndpoint, { id: "a" }),
      (base: string) =>
        call(base, uploadBlobsEndpoint, { id: "a" }, { body: randomBytes(8 << 20) }),
    ];
    for (const send of requests) {
      answer = (_, response) => response.end("here");
      await collected((await sendRequest(url())).body);
      let received = 0;
      answer = (request, response) => {
        if (++received === 1) return request.socket.destroy();
        return request
          .resume()
          .on("end", () => response.end(/nodes/.test(`${request.url}`) ? "" : "{}"));
      };
      await send(url().slice(0, -1));
      assert.equal(received, 2);
    }
  });

  test("a connection to a host name is reused, and its loss is an error with a reason", async () => {
    answer = (_, response) => response.end("here");
    const named = url().replace("127.0.0.1", "localhost");
    for (let i = 0; i < 2; i++) assert.equal(String(await getBytes(named, 4)), "here");
    assert.equal(connections, 1);
    server.closeAllConnections();
    await once(server.close(), "close");
    await assert.rejects(getBytes(named, 4), /ECONNREFUSED/);
    await once(server.listen(0, "127.0.0.1"), "listening");
  });

  test("a request that is cut twice fails", async () => {
    answer = (_, response) => response.end("here");
    await collected((await sendRequest(url())).body);
    let asked = 0;
    answer = (request) => {
      asked++;
      return request.socket.destroy();
    };
    await assert.rejects(sendRequest(url()), { code: "ECONNRESET" });
    assert.equal(asked, 2);
  });

  test("a request restricted to public addresses reaches no private one", async () => {
    answer = (_, response) => response.end("here");
    const { port } = server.address() as AddressInfo;
    await collected((await sendRequest(url())).body);
    await collected((await sendRequest(`http://localhost:${port}/`)).body);
    const urls = [url(), `http://localhost:${port}/`, `https://localhost:${port}/`];
    for (const one of urls)
      await assert.rejects(
        sendRequest(one, { ssrfGuard: () => false }),
        { code: "WITHIN_NETWORK" },
        one,
      );
    assert.equal(connections, 2);
  });

  test("a server that stalls before, in or after the response head times out", async () => {
    const silences: ((request: IncomingMessage, response: ServerResponse) => void)[] = [
      () => undefined,
      ({ socket }) => void socket.write("HTTP/1.1 200 OK\r\ncontent-le"),
      (_, response) => {
        response.writeHead(200, { "content-length": "100" });
        response.write("some");
      },
    ];
    for (const [i, silence] of silences.entries()) {
      answer = silence;
      const asked = sendRequest(url(), { timeoutMs }).then(({ body }) => collected(body));
      await assert.rejects(
        asked,
        /(no response within|no data for) 500 ms|aborted/,
        `silence ${i}`,
      );
    }
  });

  test("a response head that arrives byte by byte times out", async () => {
    answer = async ({ socket }) => {
      socket.write("HTTP/1.1 200 OK\r\nx: ");
      while (!socket.destroyed) {
        socket.write("x");
        await sleep(timeoutMs / 5);
      }
    };
    await assert.rejects(sendRequest(url(), { timeoutMs }), /no response within 500 ms/);
  });

  test("a time-out of zero means no time-out", async () => {
    answer = async (_, response) => {
      await sleep(100);
      response.write("late");
      await sleep(100);
      response.end("r");
    };
    const { body } = await sendRequest(url(), { timeoutMs: 0 });
    assert.equal(await collected(body), "later");
  });

  test("a slow reader does not cause a time-out", async () => {
    const whole = Buffer.alloc(4 * 1024 * 1024, "x");
    answer = (_, response) => response.end(whole);
    const { body } = await sendRequest(url(), { timeoutMs });
    let length = 0;
    for await (const piece of body) {
      if (length === 0) await sleep(3 * timeoutMs);
      length += (piece as Buffer).length;
    }
    assert.equal(length, whole.length);
  });

  test("a signal aborts the exchange before the response, and a deadline within it", async () => {
    answer = () => undefined;
    await assert.rejects(sendRequest(url(), { signal: AbortSignal.timeout(50) }), {
      name: /Timeout|Abort/,
    });
    answer = (_, response) => {
      response.writeHead(200);
      response.write("begun");
    };
    await assert.rejects(getBytes(url(), 100, { deadlineMs: 100 }));
  });

  test("a protocol switch is an error", async () => {
    answer = ({ socket }) => {
      socket.write("HTTP/1.1 101 Switching\r\nconnection: upgrade\r\nupgrade: x\r\n\r\n");
    };
    await assert.rejects(sendRequest(url()), /without a response/);
    await assert.rejects(sendRequest(url(), { method: "POST", body: "x" }), /without a response/);
  });

  test("the upload stops once the server has answered", async () => {
    let isLeft = false;
    async function* endless(): AsyncGenerator<Uint8Array> {
      try {
        for (;;) yield Buffer.alloc(65_536);
      } finally {
        isLeft = true;
      }
    }
    for (const status of [200, 409]) {
      answer = (_, response) => {
        response.statusCode = status;
        response.end("{}");
      };
      isLeft = false;
      const asked = sendRequest(url(), { method: "PUT", body: endless() });
      if (status === 409) await assert.rejects(asked, ServerError);
      else discardBody((await asked).body);
      for (let i = 0; !isLeft; i++) {
        assert.ok(i < 1000, `${status}: the upload continues`);
        await sleep(10);
      }
    }
  });

  test("a server that stalls after a pause of the reader times out", async () => {
    answer = (_, response) => {
      response.writeHead(200, { "content-length": String(8 * 1024 * 1024) });
      response.write(Buffer.alloc(4 * 1024 * 1024));
    };
    const { body } = await sendRequest(url(), { timeoutMs });
    await sleep(3 * timeoutMs);
    await assert.rejects(collected(body), /no data for 500 ms/);
  });

  test("a dropped endless response ends the connection", async () => {
    const cut = new Promise<void>((resolve) => {
      answer = (_, response) => {
        const more = setInterval(() => response.write(Buffer.alloc(65_536)), 1);
        response.on("close", () => {
          clearInterval(more);
          resolve();
        });
      };
    });
    discardBody((await sendRequest(url())).body);
    await cut;
  });

  test("a failing upload stream rejects with its own error", async () => {
    const ended = new Promise<boolean>((resolve) => {
      answer = (request) => {
        request.on("error", () => undefined).on("close", () => resolve(request.complete));
        request.resume();
      };
    });
    async function* broken(): AsyncGenerator<Uint8Array> {
      yield Buffer.alloc(100_000);
      throw new Error("the disk is gone");
    }
    await assert.rejects(sendRequest(url(), { method: "PUT", body: broken() }), /the disk is gone/);
    assert.equal(await ended, false);
  });
});

test("requests to 64 writers share a signal without a warning", (t) => {
  const warn = t.mock.method(process, "emitWarning", () => undefined);
  const { signal } = linkedAbort(undefined);
  for (let i = 0; i < 64; i++) linkedAbort(signal);
  assert.equal(warn.mock.callCount(), 0);
});
