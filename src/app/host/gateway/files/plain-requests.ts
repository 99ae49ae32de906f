/** The fields of a `GET` that decide which response it gets for a file. */
export interface PlainRequest {
  readonly fields: Readonly<Partial<Record<(typeof evaluatedFields)[number], string>>>;
  /** Whether it has no range and no condition, so that all such requests get the same response. */
  readonly isUnconditional: boolean;
}

const conditions = ["range", "if-range", "if-modified-since", "if-none-match"] as const;
const evaluatedFields = [...conditions, "host", "cache-control", "x-sendfile-type"] as const;

/**
 * Request headers on which the response for a file does not depend, unless the client accepts JSON. Bound: eleven
 * constant names.
 */
const ignorableFields: ReadonlySet<string> = new Set([
  "accept",
  "accept-encoding",
  "accept-language",
  "connection",
  "pragma",
  "user-agent",
  "via",
  "x-forwarded-for",
  "x-forwarded-host",
  "x-forwarded-proto",
  "x-real-ip",
]);

/**
 * Reads header fields (names and values alternating). Returns `undefined` if the request needs the framework: it has
 * an unknown field, repeats one that matters, or names no host.
 */
export function readPlainRequest(pairs: readonly string[]): PlainRequest | undefined {
  const fields: Partial<Record<(typeof evaluatedFields)[number], string>> = {};
  for (let i = 0; i < pairs.length; i += 2) {
    const [name, value = ""] = [pairs[i]?.toLowerCase() ?? "", pairs[i + 1]];
    if (isIgnorable(name, value)) continue;
    const field = evaluatedFields.find((candidate) => candidate === name);
    if (field === undefined || fields[field] !== undefined) return undefined;
    fields[field] = value.trim();
  }
  if (fields.host === undefined) return undefined;
  return { fields, isUnconditional: conditions.every((name) => fields[name] === undefined) };
}

function isIgnorable(name: string, value: string): boolean {
  return ignorableFields.has(name) && !(name === "accept" && value.includes("json"));
}
