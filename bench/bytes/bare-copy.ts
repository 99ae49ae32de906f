// The least that Node can do to copy an archive as hosts must. Arguments: ROLE BYTES DIRECTORY [NUMBER].
//   hash     hashes every second file whole and in chunks, as a publisher must before it signs
//   send     prints its port, and sends all files over one connection
//   receive  hashes and writes them; it syncs each large file, and appends small ones to one pack

import { createHash } from "node:crypto";
import { close, closeSync, fsync, openSync, readSync, writeSync } from "node:fs";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { join } from "node:path";
import { printLine } from "../../src/cli/lib/output.ts";
import { limits } from "../../src/core/base/index.ts";
import { type Package, packagesOf } from "./packages.ts";

const [, , role, bytes, directory = "", number] = process.argv;
const packages = packagesOf(Number(bytes));
const buffer = Buffer.allocUnsafeSlow(2 ** 20);

function* read(files: readonly Package[]): Generator<Buffer> {
  for (const { path, size } of files) {
    const fd = openSync(join(directory, path), "r");
    for (let at = 0; at < size; at += buffer.length) yield buffer.subarray(0, readSync(fd, buffer));
    closeSync(fd);
  }
}

async function send(socket: Socket): Promise<void> {
  for (const piece of read(packages)) await new Promise((resolve) => socket.write(piece, resolve));
  socket.end();
}

function* store(): Generator<undefined, void, Buffer> {
  const pack = openSync(join(directory, "pack"), "w");
  let piece: Buffer = yield;
  for (const [i, { size }] of packages.entries()) {
    const fd = size > limits.packedBlobBytesMax ? openSync(join(directory, `${i}`), "w") : pack;
    const hash = createHash("sha256");
    for (let left = size; left > 0;) {
      if (piece.length === 0) piece = yield;
      const part = piece.subarray(0, left);
      hash.update(part);
      left -= writeSync(fd, part);
      piece = piece.subarray(part.length);
    }
    if (fd !== pack) fsync(fd, () => close(fd));
  }
}

if (role === "hash") {
  const bySize = packages.toSorted((a, b) => a.size - b.size);
  for (const piece of read(bySize.filter((_, i) => i % 2 === Number(number))))
    createHash("sha256").update(piece).update(piece);
} else if (role === "send") {
  const server = createServer((socket) => void send(socket));
  server.listen(0, "127.0.0.1", () => printLine(String((server.address() as AddressInfo).port)));
} else {
  const sink = store();
  sink.next();
  const callback = (length: number): boolean => sink.next(buffer.subarray(0, length)).done !== true;
  connect({ port: Number(number), host: "127.0.0.1", onread: { buffer, callback } });
}
