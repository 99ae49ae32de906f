// Unpacks parts of untrusted archives, in bounded memory and time. Each library is loaded when a file needs it.

import { createReadStream } from "node:fs";
import type { FileHandle } from "node:fs/promises";
import { Readable } from "node:stream";
import { buffer } from "node:stream/consumers";
import { crc32, createGunzip } from "node:zlib";
import { demand, metadataBytesMax, type PackageFile } from "./package-format.ts";

const mebibyte = 1024 * 1024;
/** The control archive of a Debian package, packed and unpacked, bytes. */
const controlBytesMax = 32 * mebibyte;
/** A tarball may unpack to this many bytes, or to this multiple of its size. */
const expansionMax = { bytes: 256 * mebibyte, factor: 40 };
/** The members of an archive, and the characters of all their names. */
const membersMax = { count: 200_000, characters: 24 * mebibyte };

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

async function* bounded(
  pieces: AsyncIterable<Uint8Array>,
  bytesMax: number,
): AsyncGenerator<Uint8Array> {
  let bytes = 0;
  for await (const piece of pieces) {
    bytes += piece.length;
    demand(bytes <= bytesMax, `it unpacks to more than ${Math.floor(bytesMax / mebibyte)} MiB`);
    yield piece;
  }
}

/** Old packages have archives without the `ustar` magic. The library's types lack this option. */
const tarOptions: object = { allowUnknownFormat: true };

async function readTar(pieces: AsyncIterable<Uint8Array>, wanted: RegExp): Promise<Members> {
  const tar = (await import("tar-stream")).default.extract(tarOptions);
  const source = Readable.from(pieces, { objectMode: false }).on("error", (error) =>
    tar.destroy(error),
  );
  source.pipe(tar as unknown as NodeJS.WritableStream);
  const names: string[] = [];
  let content: Buffer | undefined;
  let [count, characters] = [0, 0];
  try {
    for await (const member of tar) {
      const { type, size = 0, name: written } = member.header;
      const name = written.replace(/^(\.\/)+/, "");
      characters += written.length;
      demand(
        ++count <= membersMax.count && characters <= membersMax.characters,
        "it has too many files",
      );
      demand(Number.isSafeInteger(size) && size >= 0, "a file in it has no valid size");
      if (type === "file") names.push(name);
      if (!wanted.test(name)) member.resume();
      else {
        demand(
          type === "file" && size <= metadataBytesMax,
          "its metadata is no file of at most 4 MiB",
        );
        content = await buffer(member as AsyncIterable<Uint8Array>);
      }
    }
  } finally {
    source.destroy();
  }
  return { names, content };
}

async function* gunzip(packed: Readable): AsyncGenerator<Uint8Array> {
  const stream = createGunzip({ chunkSize: 256 * 1024 });
  try {
    yield* packed.on("error", (error) => stream.destroy(error)).pipe(stream);
  } finally {
    packed.destroy();
  }
}

/** Reads a `.tar.gz` to its end, so that its checksum is verified. */
export function readTarball({ file, size }: PackageFile, wanted: RegExp): Promise<Members> {
  const bytesMax = Math.max(expansionMax.bytes, expansionMax.factor * size);
  return readTar(bounded(gunzip(createReadStream(file)), bytesMax), wanted);
}

async function* unpack(extension: string, packed: Buffer): AsyncGenerator<Uint8Array> {
  if (extension === "") return yield packed;
  if (extension === ".gz") return yield* gunzip(Readable.from([packed]));
  if (extension === ".xz") {
    const { XzReadableStream } = (await import("xz-decompress")).default;
    const input = Readable.toWeb(Readable.from([packed])) as ReadableStream<Uint8Array>;
    return yield* new XzReadableStream(input) as unknown as AsyncIterable<Uint8Array>;
  }
  demand(extension === ".zst", "its control archive has an unknown compression");
  const decoder = new (await import("zstddec")).ZSTDDecoder();
  await decoder.init();
  const bytes = decoder.decode(packed, controlBytesMax);
  demand(bytes.length > 0, "its control archive is damaged, or too large");
  yield bytes;
}

/** Reads the `control` file from a member of a Debian package. */
export async function readControlArchive(
  file: FileHandle,
  { name, offset, size }: { readonly name: string; readonly offset: number; readonly size: number },
): Promise<Buffer | undefined> {
  demand(size <= controlBytesMax, "its control archive is too large");
  const pieces = unpack(name.slice("control.tar".length), await readRange(file, offset, size));
  return (await readTar(bounded(pieces, controlBytesMax), /^control$/)).content;
}

/** Reads the directory of a zip file, and the only member that matches. */
export async function readZipMember(file: string, wanted: RegExp): Promise<Buffer | undefined> {
  const zip = await (await import("yauzl")).default.openPromise(file, { autoClose: false });
  let content: Buffer | undefined;
  try {
    demand(zip.entryCount <= membersMax.count, "it has too many files");
    for await (const member of zip.eachEntry()) {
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
  return content;
}
