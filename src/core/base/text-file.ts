import { CodedError } from "./coded-error.ts";

/** Byte-order marks, and the encodings that they announce. */
const byteOrderMarks = [
  { mark: [0xef, 0xbb, 0xbf], encoding: "utf-8" },
  { mark: [0xff, 0xfe], encoding: "utf-16le" },
  { mark: [0xfe, 0xff], encoding: "utf-16be" },
] as const;

/**
 * Decodes a text file as editors save it: UTF-8, or UTF-16 with a byte-order mark. Throws BAD_ENCODING for other
 * encodings, whose characters would be corrupted silently.
 *
 * @param source - The name for the error message, such as the path of the file.
 */
export function decodeTextFile(bytes: Uint8Array, source: string): string {
  const bom = byteOrderMarks.find(({ mark }) => mark.every((byte, i) => bytes[i] === byte));
  try {
    const text = new TextDecoder(bom?.encoding ?? "utf-8", {
      fatal: true,
      ignoreBOM: false,
    }).decode(bytes);
    if (bom !== undefined || !text.includes("\0")) return text;
  } catch {
    // Reported below, like UTF-16 without a byte-order mark, which has a NUL byte in each Latin letter.
  }
  throw new CodedError("BAD_ENCODING", `${source} is not UTF-8 text; save it with encoding UTF-8`);
}

/** Longest text that is searched for a JSON object. Untrusted input could make the search slow. */
const searchedMax = 65_536;

/**
 * Returns the first JSON object in a text that may surround it with other lines, or quote it like an email. Returns the
 * text itself if there is none.
 */
export function extractJsonObject(text: string): string {
  if (text.length > searchedMax) return text;
  const unquoted = text.replace(/^(> ?)+/gm, "");
  return [...unquoted.matchAll(/^\{.*\}\r?$|^\{[\s\S]*?^\}/gm)].map(String).find(isJson) ?? text;
}

function isJson(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}
