// The recordings in test/frozen. Each is named `VERSION/NAME`, after the newest protocol version in its history.

import { mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { fileURLToPath } from "node:url";
import { brotliCompressSync, brotliDecompressSync } from "node:zlib";
import type { Recording } from "./history.ts";

const directory = fileURLToPath(new URL("../../../../test/frozen/", import.meta.url));
const indexFile = `${directory}index.txt`;
const extension = ".json.br";
const fileOf = (name: string): string => `${directory}${name}${extension}`;

/** For each recording, the release that computed its fingerprints, and then those that computed the same. */
export type RecordingIndex = ReadonlyMap<string, readonly string[]>;

export function readIndex(): RecordingIndex {
  const lines = readFileSync(indexFile, "utf8").split("\n").filter(Boolean);
  return new Map(lines.map((line) => line.split(" ")).map(([name = "", ...by]) => [name, by]));
}

export function writeIndex(index: RecordingIndex): void {
  const lines = [...index].map(([name, releases]) => `${name} ${releases.join(" ")}\n`);
  writeFileSync(indexFile, lines.sort().join(""));
}

/** The names of the recordings that have a file, whether or not the index lists them. */
export function storedRecordings(): readonly string[] {
  return readdirSync(directory, { recursive: true, encoding: "utf8" })
    .filter((path) => path.endsWith(extension))
    .map((path) => path.slice(0, -extension.length));
}

/** The newest protocol version in the history of a recording. */
export const versionOf = (name: string): number => Number.parseInt(name, 10);

/** JSON, with bytes as `{"hex": …}`. */
export function encodeRecording(recording: Partial<Recording>): string {
  return JSON.stringify(recording, function (this: Record<string, unknown>, key, value) {
    // `value` is what a Buffer has made of itself.
    const original = this[key];
    return original instanceof Uint8Array ? { hex: Buffer.from(original).toString("hex") } : value;
  });
}

export function decodeRecording(json: string): Recording {
  return JSON.parse(json, (_, value) =>
    typeof value?.hex === "string" ? new Uint8Array(Buffer.from(value.hex, "hex")) : value,
  );
}

export function readRecording(name: string): Recording {
  return decodeRecording(brotliDecompressSync(readFileSync(fileOf(name))).toString());
}

/** Throws EEXIST: a recording never changes. */
export function writeRecording(name: string, recording: Recording): void {
  mkdirSync(dirname(fileOf(name)), { recursive: true });
  writeFileSync(fileOf(name), brotliCompressSync(encodeRecording(recording)), { flag: "wx" });
}

/** Whether a recording takes too long for `npm test`. That of `checkedWrites` needs a committee of 64. */
export const isLong = (name: string): boolean => /-long$|\/checkedWrites$/.test(name);
