import * as v from "valibot";
import { askAny, certifiedPolicy, type EpochTrust } from "../../app/client/trees/index.ts";
import { askJson, ServerError } from "../../app/shared/http/index.ts";
import { CodedError, isPublicKey, type PublicKey } from "../../core/base/index.ts";
import { noRule } from "../../core/mirror/index.ts";
import { type CommonOptions, serversOf } from "../lib/context.ts";

/** A joint key as the certified policy and the servers name it. */
export interface Found {
  readonly name: string;
  readonly publicKey: PublicKey;
  readonly patterns: readonly string[];
}

/** The joint keys that the certified policy names. */
export async function keysOf(options: CommonOptions, trust: EpochTrust): Promise<readonly Found[]> {
  const policy = await certifiedPolicy(trust, serversOf(options, trust));
  return (policy?.publishers ?? [])
    .filter(({ trees }) => trees.some((pattern) => pattern.startsWith(noRule)))
    .map(({ key, name, trees }) => ({ name, publicKey: key, patterns: trees }));
}

/** The joint key of this name. Throws NOT_FOUND. */
export async function keyNamed(
  name: string,
  options: CommonOptions,
  trust: EpochTrust,
): Promise<Found> {
  const keys = await keysOf(options, trust);
  const found = keys.find((one) => one.name === name);
  if (found !== undefined) return found;
  if ((await rowsOf(options, trust)).some((row) => row.name === name))
    throw new CodedError("NOT_FOUND", `the writers are still making ${name}; see: smalti key ls`);
  const known =
    keys.length === 0 ? "there is none" : `there are ${keys.map((one) => one.name).join(", ")}`;
  throw new CodedError(
    "NOT_FOUND",
    `the writers hold no key ${name} (${known}); make it with: smalti key create ${name}`,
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

/** What a server says about joint keys. Nothing of it is verified. */
export async function rowsOf(options: CommonOptions, trust: EpochTrust): Promise<readonly Row[]> {
  const { answer } = await askAny(serversOf(options, trust), async (server, signal) => {
    const json = await askJson<unknown>(`${server}/.smalti/v1/joint-keys`, { signal });
    const read = v.safeParse(rowsSchema, json);
    if (read.success) return read.output.keys;
    throw new ServerError(server, 200, "MALFORMED", "the answer is not a list of keys");
  });
  return answer;
}
