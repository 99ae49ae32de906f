// What receives a response that is not saved as a file.

import { createHash } from "node:crypto";
import { Digest, PieceList } from "../../../core/base/index.ts";
import { ServerError } from "../http/index.ts";
import type { Sink } from "./resumption.ts";

const tooLong = (url: string, max: number): ServerError =>
  new ServerError(url, 200, "TOO_LONG", `the response is longer than ${max} bytes`);

/** Collects at most `max` bytes. Throws TOO_LONG. */
export function memorySink(url: string, max: number): Sink & { bytes(): Buffer } {
  let received = new PieceList();
  return {
    get length() {
      return received.length;
    },
    restart() {
      received = new PieceList();
    },
    append(piece) {
      received.push(piece);
      if (received.length > max) throw tooLong(url, max);
    },
    bytes: () => Buffer.concat(received.pieces),
  };
}

/** Computes the SHA-256 of at most `max` bytes. Throws TOO_LONG. */
export function digestSink(url: string, max: number): Sink & { digest(): Digest } {
  let [hash, length] = [createHash("sha256"), 0];
  return {
    get length() {
      return length;
    },
    restart() {
      [hash, length] = [createHash("sha256"), 0];
    },
    append(piece) {
      hash.update(piece);
      length += piece.length;
      if (length > max) throw tooLong(url, max);
    },
    digest: () => Digest(hash.digest("hex")),
  };
}
