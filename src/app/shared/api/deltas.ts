// Deltas that reuse bytes from anywhere in a base blob.

import { bigEndian, type Digest, ok, readBigEndian } from "../../../core/base/index.ts";
import { type Endpoint, query, type Route } from "./endpoint.ts";

/** `length` bytes that a blob has from `at` on, and its base from `baseAt` on. */
export interface Copy {
  readonly at: number;
  readonly baseAt: number;
  readonly length: number;
}

/** Most copies in a delta. Their text must fit into the 8 KiB that proxies allow for a request line. */
export const copiesMax = 256;

/** Encodes copies for a URL: `at`, `baseAt` and `length` as u48 big-endian, in base64url. */
export function encodeCopies(copies: readonly Copy[]): string {
  const numbers = copies.flatMap(({ at, baseAt, length }) => [at, baseAt, length]);
  return Buffer.concat(numbers.map((number) => bigEndian(number, 6))).toString("base64url");
}

/** Returns `undefined` unless the copies are well-formed, not empty, ascending and disjoint. */
export function decodeCopies(text: unknown): readonly Copy[] | undefined {
  if (typeof text !== "string" || text.length > 24 * copiesMax) return undefined;
  if (!/^(?:[\w-]{24})+$/.test(text)) return undefined;
  const bytes = Buffer.from(text, "base64url");
  const field = (i: number): number => readBigEndian(bytes.subarray(6 * i, 6 * i + 6));
  const copies: Copy[] = [];
  for (let i = 0, end = 0; 6 * i < bytes.length; i += 3) {
    const copy = { at: field(i), baseAt: field(i + 1), length: field(i + 2) };
    if (copy.at < end || copy.length === 0) return undefined;
    end = copy.at + copy.length;
    copies.push(copy);
  }
  return copies;
}

/** Returns the ranges of a blob of `size` bytes that no copy covers. */
export function rangesBetween(
  copies: readonly Copy[],
  size: number,
): readonly { readonly start: number; readonly end: number }[] {
  return [0, ...copies.map(({ at, length }) => at + length)]
    .map((start, i) => ({ start, end: Math.min(size, copies[i]?.at ?? size) }))
    .filter(({ start, end }) => start < end);
}

/** Size limit of a list of content-defined chunks, bytes. */
export const cutListBytesMax: number = 2 * 1024 * 1024;

/** Returns the content-defined chunks of a large blob: the length and the CRC-32 of each, as u32 big-endian. */
export const cutsEndpoint: Endpoint<{ readonly digest: Digest }, Uint8Array> = {
  method: "GET",
  route: "/.smalti/v1/blobs/:digest/cuts",
  url: ({ digest }) => `/.smalti/v1/blobs/${digest}/cuts`,
  replyBytesMax: () => cutListBytesMax,
  parse: ok,
};

/** Returns the bytes of a large blob that no copy covers, in order. See {@link encodeCopies}. */
export const restRoute: Route<{ readonly digest: Digest; readonly copies: string }> = {
  method: "GET",
  route: "/.smalti/v1/blobs/:digest/rest",
  url: ({ digest, copies }) => `/.smalti/v1/blobs/${digest}/rest${query({ copies })}`,
};
