import * as v from "valibot";
import { askAny, certifiedPolicy, type EpochTrust } from "../../app/client/trees/index.ts";
import { askJson, ServerError } from "../../app/shared/http/index.ts";
import { CodedError, isPublicKey, type PublicKey } from "../../core/base/index.ts";
import { noRule } from "../../core/mirror/index.ts";
import { type CommonOptions, serversOf } from "../lib/context.ts";

/** A threshold key as the certified policy lists it. */
export interface Found {
  readonly name: string;
  readonly publicKey: PublicKey;
  readonly patterns: readonly string[];
}

/** Fetches the threshold keys in the certified policy. */
export async function keysOf(options: CommonOptions, trust: EpochTrust): Promise<readonly Found[]> {
  const policy = await certifiedPolicy(trust, serversOf(options, trust));
  return (policy?.publishers ?? [])
    .filter(({ trees }) => trees.some((pattern) => pattern.startsWith(noRule)))
    .map(({ key, name, trees }) => ({ name, publicKey: key, patterns: trees }));
}

/** Fetches the threshold key with this name. Throws NOT_FOUND. */
export async function keyNamed(
  name: string,
  options: CommonOptions,
  trust: EpochTrust,
): Promise<Found> {
  const keys = await keysOf(options, trust);
  const match = keys.find((key) => key.name === name);
  if (match !== undefined) return match;
  if ((await rowsOf(options, trust)).some((row) => row.name === name))
    throw new CodedError(
      "NOT_FOUND",
      `the writers are still generating key ${name}; see: smalti key ls`,
    );
  const known =
    keys.length === 0
      ? "there are none"
      : `existing keys: ${keys.map((key) => key.name).join(", ")}`;
  throw new CodedError(
    "NOT_FOUND",
    `there is no threshold key ${name} (${known}); create it with: smalti key create ${name}`,
  );
}

const rowsSchema = v.object({
  keys: v.array(
    v.object({
      name: v.string(),
      publicKey: v.optional(v.custom<PublicKey>(isPublicKey)),
      createdS: v.number(),
      epoch: v.number(),
      certificate: v.optional(v.string()),
      number: v.optional(v.string()),
      open: v.number(),
      waitsFor: v.optional(v.array(v.string())),
    }),
  ),
});

type Row = v.InferOutput<typeof rowsSchema>["keys"][number];

/** Fetches one server's list of threshold keys. It is not verified. */
export async function rowsOf(options: CommonOptions, trust: EpochTrust): Promise<readonly Row[]> {
  const { answer: response } = await askAny(serversOf(options, trust), async (server, signal) => {
    const json = await askJson<unknown>(`${server}/.smalti/v1/joint-keys`, { signal });
    const parsed = v.safeParse(rowsSchema, json);
    if (parsed.success) return parsed.output.keys;
    throw new ServerError(server, 200, "MALFORMED", "the response is not a list of keys");
  });
  return response;
}
