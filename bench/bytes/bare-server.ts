// The least that Node can do to serve a directory with checksums. It prints its port.

import { closeSync, fstatSync, openSync, readSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join, posix } from "node:path";
import { crc32 } from "node:zlib";
import { printLine } from "../../src/cli/lib/output.ts";

const [, , root = ""] = process.argv;
const buffers: Buffer[] = [];

const server = createServer(async ({ url = "/" }, response) => {
  const fd = openSync(join(root, posix.resolve("/", url)), "r");
  const buffer = buffers.pop() ?? Buffer.allocUnsafeSlow(512 * 1024);
  let left = fstatSync(fd).size;
  response.setHeader("content-length", left);
  while (left > 0 && !response.destroyed) {
    const piece = buffer.subarray(0, readSync(fd, buffer));
    crc32(piece);
    left -= piece.length;
    await new Promise((resolve) => response.write(piece, resolve));
  }
  response.end();
  closeSync(fd);
  buffers.push(buffer);
});
server.listen(0, "127.0.0.1", () => printLine(String((server.address() as AddressInfo).port)));
