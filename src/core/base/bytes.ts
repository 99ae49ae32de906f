import { assert } from "./assert.ts";

const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** The UTF-8 bytes of a text. */
export function utf8(text: string): Uint8Array {
  return encoder.encode(text);
}

/** Whether a text takes more than `bytesMax` bytes in UTF-8. A UTF-16 code unit takes at most three. */
export function isLongerThan(text: string, bytesMax: number): boolean {
  return text.length > bytesMax || (3 * text.length > bytesMax && utf8(text).length > bytesMax);
}

/** Decodes strict UTF-8. Returns `undefined` if the bytes are not valid UTF-8. */
export function fromUtf8(bytes: Uint8Array): string | undefined {
  try {
    return decoder.decode(bytes);
  } catch {
    return undefined;
  }
}

const hexCodes = Uint8Array.from("0123456789abcdef", (digit) => digit.charCodeAt(0));
/** Character code → value of the hexadecimal digit, or −1. */
const hexValues = new Int8Array(128).fill(-1);
for (const [value, code] of hexCodes.entries()) hexValues[code] = value;

/** Buffer for up to 64 bytes as hex. Decoding it yields a flat string; appending characters would yield a rope. */
const hexBuffer = new Uint8Array(128);

/** Lower-case hexadecimal. */
export function toHex(bytes: Uint8Array): string {
  const { length } = bytes;
  const buffer = 2 * length <= hexBuffer.length ? hexBuffer : new Uint8Array(2 * length);
  for (let i = 0; i < length; i++) {
    const byte = bytes[i] as number;
    buffer[2 * i] = hexCodes[byte >> 4] as number;
    buffer[2 * i + 1] = hexCodes[byte & 15] as number;
  }
  return decoder.decode(buffer.subarray(0, 2 * length));
}

/** Inverse of {@link toHex}. The caller has checked that the text is lower-case hex of even length. */
export function fromHex(text: string): Uint8Array {
  assert(text.length % 2 === 0, "hex text is even");
  const bytes = new Uint8Array(text.length / 2);
  let signBits = 0;
  for (let i = 0; i < bytes.length; i++) {
    const high = hexValues[text.charCodeAt(2 * i)] ?? -1;
    const low = hexValues[text.charCodeAt(2 * i + 1)] ?? -1;
    signBits |= high | low;
    bytes[i] = (high << 4) | low;
  }
  assert(signBits >= 0, "hex text is lower-case");
  return bytes;
}

/** Whether the bytes are the same. Not in constant time. */
export function equalBytes(a: Uint8Array, b: Uint8Array): boolean {
  if (a.length !== b.length) return false;
  for (let i = 0; i < a.length; i++) if (a[i] !== b[i]) return false;
  return true;
}

/** Concatenates the parts in a new array. */
export function concatBytes(parts: readonly Uint8Array[]): Uint8Array {
  let length = 0;
  for (const part of parts) length += part.length;
  const bytes = new Uint8Array(length);
  let offset = 0;
  for (const part of parts) {
    bytes.set(part, offset);
    offset += part.length;
  }
  return bytes;
}

/** Compares strings by code units, the only string order in the core. */
export function compareText(a: string, b: string): number {
  return a < b ? -1 : a > b ? 1 : 0;
}

const alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

/** RFC 4648 §4 base64 with padding. */
export function toBase64(bytes: Uint8Array): string {
  let text = "";
  for (let i = 0; i < bytes.length; i += 3) {
    const group = ((bytes[i] ?? 0) << 16) | ((bytes[i + 1] ?? 0) << 8) | (bytes[i + 2] ?? 0);
    text += alphabet.charAt(group >> 18) + alphabet.charAt((group >> 12) & 63);
    text += i + 1 < bytes.length ? alphabet.charAt((group >> 6) & 63) : "=";
    text += i + 2 < bytes.length ? alphabet.charAt(group & 63) : "=";
  }
  return text;
}

/** Decodes canonical base64. Returns `undefined` for anything that {@link toBase64} would not have written. */
export function fromBase64(text: string): Uint8Array | undefined {
  if (text.length % 4 !== 0 || !/^[A-Za-z0-9+/]*={0,2}$/.test(text)) return undefined;
  const body = text.replace(/=+$/, "");
  const bytes = new Uint8Array(Math.floor((body.length * 3) / 4));
  let group = 0;
  let bits = 0;
  let offset = 0;
  for (const character of body) {
    group = ((group << 6) | alphabet.indexOf(character)) & 0xffffff;
    bits += 6;
    if (bits >= 8) {
      bits -= 8;
      bytes[offset++] = (group >> bits) & 255;
    }
  }
  assert(offset === bytes.length, "every byte is decoded");
  return toBase64(bytes) === text ? bytes : undefined;
}

/** Encodes an unsigned number in `width` bytes (≤ 6), big-endian, so that the encodings sort like the numbers. */
export function bigEndian(value: number, width: number): Uint8Array {
  assert(
    Number.isSafeInteger(value) && value >= 0 && value < 256 ** width,
    "the number fits its width",
  );
  const bytes = new Uint8Array(width);
  let rest = value;
  for (let i = width - 1; i >= 0; i--) {
    bytes[i] = rest % 256;
    rest = Math.floor(rest / 256);
  }
  return bytes;
}

/** Decodes an unsigned big-endian number. With more than six bytes, the result may not be a safe integer. */
export function readBigEndian(bytes: Uint8Array, start = 0, end: number = bytes.length): number {
  let value = 0;
  for (let i = start; i < Math.min(end, bytes.length); i++)
    value = value * 256 + (bytes[i] as number);
  return value;
}

/** Removes any of `characters` from the end of a text. Unlike a regular expression, it always takes linear time. */
export function trimEndChars(text: string, characters: string): string {
  let end = text.length;
  while (end > 0 && characters.includes(text[end - 1] ?? "")) end--;
  return text.slice(0, end);
}

/** Copies a small view of a large buffer, since the view would keep the whole buffer in memory. */
export function detachView(bytes: Uint8Array): Uint8Array {
  return bytes.buffer.byteLength > 2 * bytes.length ? new Uint8Array(bytes) : bytes;
}
