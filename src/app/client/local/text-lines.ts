// The reader of lists that people write: UTF-8, or UTF-16 with a byte order mark, and LF, CRLF or CR.

import { TextDecoder } from "node:util";
import { CodedError, decodeTextFile } from "../../../core/base/index.ts";

/** A longer line is not a path or a pattern, bytes. */
const lineBytesMax = 1024 * 1024;
const utf16: Readonly<Record<string, string>> = { fffe: "utf-16le", feff: "utf-16be" };

/** Splits a file into lines as it arrives. They are bytes, so that one that is not UTF-8 can be told from the others. */
export class LineReader {
  readonly #source: string;
  readonly #separator: RegExp | string;
  /** The first bytes, until they tell the encoding. */
  #start: Buffer | undefined = Buffer.of();
  #decoder: TextDecoder | undefined;
  /** The unfinished line in Latin-1, which keeps every byte. */
  #rest = "";

  /** `source` names the file in errors. */
  constructor(
    source: string,
    { isNulSeparated = false }: { readonly isNulSeparated?: boolean } = {},
  ) {
    this.#source = source;
    this.#separator = isNulSeparated ? "\0" : /\r\n?|\n/;
  }

  /** Returns the lines that a piece completes, or without a piece the last one. Throws BAD_ENCODING, USAGE. */
  read(piece?: Buffer): readonly Buffer[] {
    const lines = (this.#rest + this.#toUtf8(piece).toString("latin1")).split(this.#separator);
    if (lines.some((line) => line.includes("\0")))
      throw new CodedError(
        "USAGE",
        `${this.#source} has NUL bytes; if they separate its paths, add --from0, and otherwise save it as UTF-8`,
      );
    this.#rest = piece === undefined ? "" : (lines.pop() ?? "");
    if (this.#rest.length > lineBytesMax)
      throw new CodedError(
        "USAGE",
        `${this.#source} has a line of over 1 MiB; write one entry per line`,
      );
    // Concatenated files have several byte order marks.
    return lines.map((line) => Buffer.from(line.replace(/^\xef\xbb\xbf/, ""), "latin1"));
  }

  #toUtf8(piece: Buffer | undefined): Buffer {
    const stream = piece !== undefined;
    let bytes = piece ?? Buffer.of();
    if (this.#start !== undefined) {
      bytes = Buffer.concat([this.#start, bytes]);
      this.#start = stream && bytes.length < 2 ? bytes : undefined;
      if (this.#start !== undefined) return Buffer.of();
      const encoding = utf16[bytes.toString("hex", 0, 2)];
      if (encoding !== undefined) this.#decoder = new TextDecoder(encoding, { fatal: true });
    }
    try {
      return this.#decoder ? Buffer.from(this.#decoder.decode(bytes, { stream })) : bytes;
    } catch {
      throw encodingError(this.#source);
    }
  }
}

/** Returns the lines of a whole file. Throws BAD_ENCODING. */
export function textLines(bytes: Buffer, source: string): readonly string[] {
  // Unlike a path, a rule that is not text cannot be skipped.
  if (decodeTextFile(bytes, source).includes("\0")) throw encodingError(source);
  // A shell has appended a line in UTF-8.
  if (bytes.toString("hex", 0, 2) in utf16 && bytes.at(-1) === 0x0a && bytes.at(-2) !== 0)
    throw encodingError(source);
  const reader = new LineReader(source);
  return [...reader.read(bytes), ...reader.read()].map(String);
}

function encodingError(source: string): CodedError {
  return new CodedError("BAD_ENCODING", `${source} is not UTF-8 text; save it with encoding UTF-8`);
}
