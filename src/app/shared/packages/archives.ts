// Unpacks parts of untrusted archives, within a `ReadBudget`. Each library is loaded when a file needs it.

import { createReadStream } from "node:fs";
import type { FileHandle } from "node:fs/promises";
import { Readable, type Transform } from "node:stream";
import { buffer } from "node:stream/consumers";
import { crc32, createGunzip, createZstdDecompress } from "node:zlib";
import { demand, metadataBytesMax, type PackageFile } from "./package-format.ts";
import { ReadBudget } from "./read-budget.ts";

/** The control archive of a Debian package, packed and unpacked, bytes. */
const controlBytesMax = 32 * 1024 * 1024;
const gzipMagic = "1f8b";

/** Reads exactly these bytes of a file. */
export async function readRange(file: FileHandle, offset: number, length: number): Promise<Buffer> {
  const { buffer: bytes, bytesRead } = await file.read(Buffer.alloc(length), 0, length, offset);
  demand(bytesRead === length, "it is cut off");
  return bytes;
}

/** The names of an archive's files, and the content of the last one that was wanted. */
interface Members {
  readonly names: readonly string[];
  readonly content: Buffer | undefined;
}

/** Uses the parser that npm itself has. It runs synchronously, since every entry is read at once. */
async function readTar(
  pieces: AsyncIterable<Uint8Array>,
  wanted: RegExp,
  budget: ReadBudget,
): Promise<Members> {
  const names: string[] = [];
  let parts: Buffer[] | undefined;
  const parser = new (await import("tar/parse")).Parser({
    zstd: false,
    onwarn: (_, fault) => demand(false, `its archive is cut off or damaged (${fault})`),
    onReadEntry(entry) {
      const { path: name } = entry;
      const isFile = /^(Old|Contiguous)?File$/.test(entry.type);
      budget.onEntry(entry.path);
      if (isFile) names.push(name);
      if (!wanted.test(name)) return void entry.resume();
      demand(isFile && entry.size <= metadataBytesMax, "its metadata is no file of at most 4 MiB");
      parts = [];
      entry.on("data", (piece) => parts?.push(piece));
    },
  });
  parser.on("ignoredEntry", () => budget.onEntry(""));
  parser.on("meta", (text: string) => budget.onEntry(text));
  let [start, hasEnded] = ["", false];
  parser.on("eof", () => {
    hasEnded = true;
  });
  for await (const piece of pieces) {
    const bytes = Buffer.from(piece);
    budget.onUnpacked(bytes.length);
    if (start.length < gzipMagic.length) start += bytes.toString("hex", 0, 2);
    // The parser would unpack it, outside the budget.
    demand(!start.startsWith(gzipMagic), "it is compressed twice");
    // It would collect what follows the end, in quadratic time.
    if (!hasEnded) parser.write(bytes);
  }
  parser.end();
  return { names, content: parts && Buffer.concat(parts) };
}

const gunzip = (packed: Readable): AsyncGenerator<Uint8Array> =>
  decompress(packed, createGunzip({ chunkSize: 256 * 1024 }));

async function* decompress(packed: Readable, stream: Transform): AsyncGenerator<Uint8Array> {
  try {
    yield* packed.on("error", (error) => stream.destroy(error)).pipe(stream);
  } finally {
    packed.destroy();
  }
}

/** Reads a `.tar.gz` to its end, so that its checksum is verified. */
export function readTarball({ file, size }: PackageFile, wanted: RegExp): Promise<Members> {
  return readTar(gunzip(createReadStream(file)), wanted, new ReadBudget(size));
}

/** Decompresses by the extension of a file name: none, `.gz`, `.xz` or `.zst`. */
export async function* unpack(extension: string, packed: Buffer): AsyncGenerator<Uint8Array> {
  if (extension === "") return yield packed;
  if (extension === ".gz") return yield* gunzip(Readable.from([packed]));
  if (extension === ".xz") {
    const { XzReadableStream } = (await import("xz-decompress")).default;
    const input = Readable.toWeb(Readable.from([packed])) as ReadableStream<Uint8Array>;
    return yield* new XzReadableStream(input) as unknown as AsyncIterable<Uint8Array>;
  }
  demand(extension === ".zst", "its control archive has an unknown compression");
  yield* decompress(Readable.from([packed]), createZstdDecompress());
}

/** Reads the `control` file from a member of a Debian package. */
export async function readControlArchive(
  file: FileHandle,
  { name, offset, size }: { readonly name: string; readonly offset: number; readonly size: number },
): Promise<Buffer | undefined> {
  demand(size <= controlBytesMax, "its control archive is too large");
  const pieces = unpack(name.slice("control.tar".length), await readRange(file, offset, size));
  return (await readTar(pieces, /^(\.\/+)*control$/, new ReadBudget(size, controlBytesMax)))
    .content;
}

/** Reads the directory of a zip file, and the only member that matches. */
export async function readZip({ file, size }: PackageFile, wanted: RegExp): Promise<Members> {
  const names: string[] = [];
  const budget = new ReadBudget(size);
  const zip = await (await import("yauzl")).default.openPromise(file, { autoClose: false });
  let content: Buffer | undefined;
  try {
    for await (const member of zip.eachEntry()) {
      budget.onEntry(member.fileName);
      names.push(member.fileName);
      if (!wanted.test(member.fileName)) continue;
      demand(
        content === undefined && member.uncompressedSize <= metadataBytesMax,
        "its metadata is not one file of at most 4 MiB",
      );
      content = await buffer(await zip.openReadStreamPromise(member));
      demand(crc32(content) === member.crc32, "its metadata is damaged");
    }
  } finally {
    zip.close();
  }
  return { names, content };
}
