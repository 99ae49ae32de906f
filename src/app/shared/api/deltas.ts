// Deltas that reuse bytes from anywhere in a base blob.

import { type Digest, limits, ok } from "../../../core/base/index.ts";
import { type Endpoint, query, type Route } from "./endpoint.ts";

/** `length` bytes that a blob has from `at` on, and its base from `baseAt` on. */
export interface Copy {
  readonly at: number;
  readonly baseAt: number;
  readonly length: number;
}

/** Most copies in a delta. */
export const copiesMax = 1024;

/** Length limit of encoded copies. They must fit into the 8 KiB that proxies allow for a request line. */
export const copiesTextMax = 7680;

const noCopy: Copy = { at: 0, baseAt: 0, length: 0 };

/**
 * Encodes ascending copies for a URL, as LEB128 numbers in base64url. Each copy has three: its distance from the end of
 * the previous copy, the change of `baseAt - at` in zigzag encoding, and its length.
 */
export function encodeCopies(copies: readonly Copy[]): string {
  const numbers = copies.flatMap(({ at, baseAt, length }, i) => {
    const last = copies[i - 1] ?? noCopy;
    const shift = baseAt - at - (last.baseAt - last.at);
    return [at - last.at - last.length, shift < 0 ? -2 * shift - 1 : 2 * shift, length];
  });
  return Buffer.from(numbers.flatMap(leb128)).toString("base64url");
}

function leb128(number: number): readonly number[] {
  return number < 128 ? [number] : [128 + (number % 128), ...leb128(Math.floor(number / 128))];
}

/** Returns no numbers if the last one is incomplete. */
function readLeb128(bytes: Uint8Array): readonly number[] {
  const numbers: number[] = [];
  let number = 0;
  let weight = 1;
  for (const byte of bytes) {
    [number, weight] = [number + (byte % 128) * weight, 128 * weight];
    if (byte >= 128) continue;
    numbers.push(number);
    [number, weight] = [0, 1];
  }
  return weight === 1 ? numbers : [];
}

/** Returns `undefined` unless the copies are well-formed, not empty, and within the size limit of blobs. */
export function decodeCopies(text: unknown): readonly Copy[] | undefined {
  if (typeof text !== "string" || text.length > copiesTextMax || !/^[\w-]+$/.test(text))
    return undefined;
  const numbers = readLeb128(Buffer.from(text, "base64url"));
  if (numbers.length === 0 || numbers.length > 3 * copiesMax) return undefined;
  const copies: Copy[] = [];
  for (let i = 0; i < numbers.length; i += 3) {
    const [gap = 0, zigzag = 0, length = 0] = numbers.slice(i, i + 3);
    const last = copies.at(-1) ?? noCopy;
    const shift = zigzag % 2 === 0 ? zigzag / 2 : -(zigzag + 1) / 2;
    const at = last.at + last.length + gap;
    const baseAt = last.baseAt + last.length + gap + shift;
    const fits = length > 0 && baseAt >= 0 && Math.max(at, baseAt) + length <= limits.blobBytesMax;
    if (!fits) return undefined;
    copies.push({ at, baseAt, length });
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
