// Tier: quick
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { gzipSync, zstdCompressSync } from "node:zlib";
import { openSource } from "../../../src/app/shared/import/index.ts";

const file = Buffer.alloc(2000, "x");
const half = file.subarray(0, 1000);
const head = (fields = ""): string =>
  `HTTP/1.1 200 OK\r\nETag: "1"\r\nConnection: close\r\n${fields}\r\n`;
const send = (socket: Socket, fields: string, body: Buffer | string): void =>
  void socket.end(Buffer.concat([Buffer.from(head(fields)), Buffer.from(body)]));

/** Name → how the server responds to its nth request for the file, and how many requests it must get. */
const servers: Record<string, readonly [(socket: Socket, n: number) => void, number]> = {
  "states no length": [(socket) => send(socket, "", file), 2],
  "states no length, and breaks off once": [
    (socket, n) => send(socket, "", n > 1 ? file : half),
    3,
  ],
  "states the length only at first, and breaks off three times": [
    (socket, n) => send(socket, n === 1 ? "Content-Length: 2000\r\n" : "", n > 3 ? file : half),
    5,
  ],
  "omits the last chunk once": [
    (socket, n) =>
      send(
        socket,
        "Transfer-Encoding: chunked\r\n",
        `7d0\r\n${file}\r\n${n > 1 ? "0\r\n\r\n" : ""}`,
      ),
    3,
  ],
  "compresses without a length, and breaks off once": [
    (socket, n) =>
      send(socket, "Content-Encoding: gzip\r\n", gzipSync(file).subarray(0, n > 1 ? 9999 : 20)),
    3,
  ],
  "compresses with Zstandard unasked": [
    (socket) => {
      const packed = zstdCompressSync(file);
      send(socket, `Content-Encoding: zstd\r\nContent-Length: ${packed.length}\r\n`, packed);
    },
    1,
  ],
};

for (const [name, [respond, expected]] of Object.entries(servers))
  test(`an import gets the whole file from a server that ${name}`, async (t) => {
    let requests = 0;
    const server = createServer((socket) =>
      socket.once("data", (request) => {
        if (String(request).startsWith("GET /f ")) respond(socket, ++requests);
        else send(socket, "Content-Type: text/html\r\n", '<html><a href="f">f</a></html>');
      }),
    );
    await once(server.listen(0, "127.0.0.1"), "listening");
    const staging = await mkdtemp(join(tmpdir(), "smalti-broken-"));
    t.after(() => rm(staging, { recursive: true }).finally(() => server.close()));
    const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/`;
    const tree = await (await openSource({ kind: "http", url })).fetch(staging, {});
    assert.deepEqual([String(await readFile(join(tree, "f"))), requests], [String(file), expected]);
  });
