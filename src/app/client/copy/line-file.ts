// Sequential access to large files of text lines.

import { readSync, writeFileSync } from "node:fs";

const pieceBytes = 262_144;
const newline = 10;

/** Yields the bytes of an open file from `start` to before `end`, or to its end, in pieces. */
export function* readPieces(fd: number, start: number, end: number): Generator<Buffer> {
  for (let at = start; at < end;) {
    const piece = Buffer.allocUnsafe(Math.min(pieceBytes, end - at));
    const length = readSync(fd, piece, 0, piece.length, at);
    if (length === 0) return;
    at += length;
    yield piece.subarray(0, length);
  }
}

/** Longer than any line that is written: a damaged file need not have line ends. */
const lineBytesMax = 64 * 1024 * 1024;

/** Yields the complete lines of an open file, without their ends. */
export function* readLines(fd: number): Generator<Buffer, undefined> {
  let rest: Buffer = Buffer.of();
  for (const piece of readPieces(fd, 0, Number.POSITIVE_INFINITY)) {
    let start = 0;
    for (let end = piece.indexOf(newline); end >= 0; end = piece.indexOf(newline, start)) {
      const line = piece.subarray(start, end);
      yield start === 0 ? Buffer.concat([rest, line]) : line;
      start = end + 1;
    }
    rest = start === 0 ? Buffer.concat([rest, piece]) : piece.subarray(start);
    if (rest.length > lineBytesMax) return;
  }
}

/** Appends to an open file in large writes. */
export class LineWriter {
  readonly #fd: number;
  #text = "";

  constructor(fd: number) {
    this.#fd = fd;
  }

  /** Appends a line and its end. */
  add(line: string): void {
    this.#text += `${line}\n`;
    if (this.#text.length >= pieceBytes) this.flush();
  }

  /** Appends bytes from another file of lines. */
  addBytes(bytes: Uint8Array): void {
    this.flush();
    writeFileSync(this.#fd, bytes);
  }

  flush(): void {
    if (this.#text !== "") writeFileSync(this.#fd, this.#text);
    this.#text = "";
  }
}
