import * as v from "valibot";
import {
  type Digest,
  fail,
  fromBase64,
  isDigest,
  isPublicKey,
  limits,
  ok,
  type PublicKey,
  type Result,
} from "../../../core/base/index.ts";
import { isTreeName } from "../../../core/mirror/index.ts";
import { isNatural, type JsonObject, parseJsonObject } from "../http/index.ts";

/** The type that the schema which a function builds accepts. */
export type Parsed<Build extends () => v.GenericSchema> = v.InferOutput<ReturnType<Build>>;

/** The size limit of JSON replies, bytes. */
export const jsonBytesMax = (): number => 4 * limits.requestBytesMax;

function decodeText({ buffer, byteOffset, byteLength }: Uint8Array): string {
  return Buffer.from(buffer, byteOffset, byteLength).toString();
}

/** Decodes a reply as UTF-8. */
export function parseText(body: Uint8Array): Result<string> {
  return ok(decodeText(body));
}

/** Accepts any JSON object: an acknowledgement, or a proof that `core/proof` verifies. Error code: NOT_JSON. */
export function parseObject(body: Uint8Array): Result<JsonObject> {
  const json = parseJsonObject(decodeText(body));
  return json === undefined ? fail("NOT_JSON", "the response is not a JSON object") : ok(json);
}

/** Accepts any JSON object, and returns what `pick` can use of it. Error code: NOT_JSON. */
export function mapObject<T>(body: Uint8Array, pick: (json: JsonObject) => T): Result<T> {
  const json = parseObject(body);
  return json.ok ? ok(pick(json.value)) : json;
}

/** Returns the fields of a schema, and drops all others. Error codes: NOT_JSON, MALFORMED. */
export function parseFields<Schema extends v.GenericSchema>(
  body: Uint8Array,
  schema: Schema,
  what: string,
): Result<v.InferOutput<Schema>> {
  const json = parseObject(body);
  if (!json.ok) return json;
  const parsed = v.safeParse(schema, json.value, { abortEarly: true });
  return parsed.success ? ok(parsed.output) : malformed(what);
}

/**
 * Returns a report whole, for commands that print it as JSON. Only the fields of the schema are checked; the others may
 * be missing or of any type. Error codes: NOT_JSON, MALFORMED.
 */
export function parseReport<Report>(
  body: Uint8Array,
  schema: v.GenericSchema,
  what: string,
): Result<Report> {
  const json = parseObject(body);
  if (!json.ok) return json;
  return v.is(schema, json.value) ? ok(json.value as Report) : malformed(what);
}

/** The fault of a JSON object that is not `what` was requested. */
export function malformed(what: string): Result<never> {
  return fail("MALFORMED", `the response is not ${what}`);
}

/** Schemas of common fields. */
export const field = {
  natural: () => v.custom<number>(isNatural),
  digest: () => v.custom<Digest>(isDigest),
  key: () => v.custom<PublicKey>(isPublicKey),
  texts: () => v.array(v.string()),
  treeName: () => v.pipe(v.string(), v.check(isTreeName)),
};

/** Returns a field if it is a string. */
export function textIn(value: unknown): string | undefined {
  return typeof value === "string" ? value : undefined;
}

/** Returns a field if it is a natural number. */
export function naturalIn(value: unknown): number | undefined {
  return isNatural(value) ? value : undefined;
}

/** Decodes a field if it is base64. */
export function bytesIn(value: unknown): Uint8Array | undefined {
  return typeof value === "string" ? fromBase64(value) : undefined;
}
