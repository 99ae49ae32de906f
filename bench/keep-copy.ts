// keep-copy.js FROM TO: the least that a host must do with new files. It hashes, writes and syncs each, without a network.
// Prints their digests, and then the seconds that it took.
import { createHash } from "node:crypto";
import {
  closeSync,
  fsyncSync,
  mkdirSync,
  openSync,
  readdirSync,
  readSync,
  writeSync,
} from "node:fs";
import { join } from "node:path";

const [from = "", to = ""] = process.argv.slice(2);
const room = Buffer.allocUnsafe(2 ** 20);
const startedMs = performance.now();
mkdirSync(to, { recursive: true });
for (const name of readdirSync(from)) {
  const [source, copy] = [openSync(join(from, name), "r"), openSync(join(to, name), "w")];
  const hash = createHash("sha256");
  for (let bytes = readSync(source, room); bytes > 0; bytes = readSync(source, room)) {
    hash.update(room.subarray(0, bytes));
    writeSync(copy, room, 0, bytes);
  }
  fsyncSync(copy);
  for (const file of [source, copy]) closeSync(file);
  process.stdout.write(`${hash.digest("hex")}\n`);
}
process.stdout.write(`${(performance.now() - startedMs) / 1000}\n`);
