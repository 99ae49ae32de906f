import * as v from "valibot";
import { certifiedPolicy, type EpochTrust, requestAny } from "../../app/client/trees/index.ts";
import { askJson, ServerError } from "../../app/shared/http/index.ts";
import { CodedError, isPublicKey, type PublicKey } from "../../core/base/index.ts";
import { noRule } from "../../core/mirror/index.ts";
import { type CommonOptions, selectServers } from "../lib/context.ts";

/** A threshold key as the certified policy lists it. */
export interface PolicyKey {
  readonly name: string;
  readonly publicKey: PublicKey;
  readonly patterns: readonly string[];
}

/** Fetches the threshold keys in the certified policy. */
export async function fetchPolicyKeys(
  options: CommonOptions,
  trust: EpochTrust,
): Promise<readonly PolicyKey[]> {
  const policy = await certifiedPolicy(trust, selectServers(options, trust));
  return (policy?.publishers ?? [])
    .filter(({ trees }) => trees.some((pattern) => pattern.startsWith(noRule)))
    .map(({ key, name, trees }) => ({ name, publicKey: key, patterns: trees }));
}

/** Fetches the threshold key with this name. Throws NOT_FOUND. */
export async function fetchKeyByName(
  name: string,
  options: CommonOptions,
  trust: EpochTrust,
): Promise<PolicyKey> {
  const keys = await fetchPolicyKeys(options, trust);
  const match = keys.find((key) => key.name === name);
  if (match !== undefined) return match;
  if ((await fetchKeyRows(options, trust)).some((row) => row.name === name))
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
export async function fetchKeyRows(
  options: CommonOptions,
  trust: EpochTrust,
): Promise<readonly Row[]> {
  const { response } = await requestAny(selectServers(options, trust), async (server, signal) => {
    const json = await askJson<unknown>(`${server}/.smalti/v1/joint-keys`, { signal });
    const parsed = v.safeParse(rowsSchema, json);
    if (parsed.success) return parsed.output.keys;
    throw new ServerError(server, 200, "MALFORMED", "the response is not a list of keys");
  });
  return response;
}
