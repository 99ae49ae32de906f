import * as v from "valibot";
import { fromBase64, isPublicKey, type PublicKey, toBase64 } from "../../../core/base/index.ts";
import {
  type Genesis,
  type JoinRequest,
  type Member,
  type Network,
  networkOf,
  withoutProtocolEntry,
  withProtocolEntry,
} from "../../../core/committee/index.ts";
import type { Algorithm } from "../../../core/consensus/index.ts";
import { Ed25519Verifier } from "../../../core/crypto/index.ts";
import { verifyHop } from "../../../core/proof/index.ts";
import { networkAfterSplit, readGroup } from "../../../core/split/index.ts";
import { ConfigError, issueText } from "./config-error.ts";
import { type DagGenesis, type LoadedNetwork, withDagNames } from "./dag-names.ts";

const key = v.custom<PublicKey>(isPublicKey, "64 lower-case hex digits");
const count = v.pipe(v.number(), v.integer(), v.minValue(0));

const writerSchema = v.object({
  name: v.string(),
  nodeKey: key,
  blockKey: key,
  cosignKey: key,
  address: v.string(),
  http: v.string(),
});

const faultsSchema = v.strictObject({ n: count, f: count, c: count, k: count });

const common = {
  name: v.string(),
  timeMs: count,
  writers: v.pipe(v.array(writerSchema), v.minLength(1)),
  administrators: v.array(key),
  threshold: v.optional(v.pipe(v.number(), v.integer(), v.minValue(1))),
  epochMs: v.optional(count),
  embargoes: v.optional(v.literal(true)),
  jointKeys: v.optional(v.literal(true)),
  publishers: v.array(
    v.strictObject({
      key,
      name: v.string(),
      trees: v.array(v.string()),
      perHour: v.optional(count),
    }),
  ),
  /** Founding documents of the groups followed through splits, oldest first; base64. */
  splits: v.optional(v.array(v.string()), []),
  /** The hops (epoch-change proofs) out of the epochs before those splits, in order; base64. */
  epochs: v.optional(v.array(v.string()), []),
};

/** Version 1, which supported only the DAG. */
const genesisV1 = v.pipe(
  v.strictObject({
    version: v.literal(1),
    ...common,
    rule: v.strictObject({ name: v.string(), budget: faultsSchema }),
    leadersPerRound: count,
  }),
  v.transform(({ version: _, rule, leadersPerRound, ...others }) => ({
    ...others,
    faults: rule.budget,
    consensus: { algorithm: "dag", parameters: { rule: rule.name, leadersPerRound } },
  })),
);

const genesisV2 = v.pipe(
  v.strictObject({
    version: v.literal(2),
    ...common,
    faults: faultsSchema,
    consensus: v.strictObject({ algorithm: v.string(), parameters: v.unknown() }),
  }),
  v.transform(({ version: _, ...genesis }) => genesis),
);

const genesisSchema = v.variant("version", [genesisV1, genesisV2]);

/** Parses and checks a genesis that names one of `algorithms`. Throws GENESIS_*, RULE_*. */
export function readGenesis(
  text: string,
  source: string,
  algorithms: readonly Algorithm[],
): LoadedNetwork {
  let json: unknown;
  try {
    json = JSON.parse(text);
  } catch (error) {
    throw new ConfigError("GENESIS_MALFORMED", `${source} is not JSON: ${String(error)}`);
  }
  if (v.is(v.object({ version: v.pipe(v.number(), v.minValue(3)) }), json))
    throw new ConfigError(
      "GENESIS_MALFORMED",
      `${source} is of version ${json.version}, which a later release wrote: upgrade smalti`,
    );
  const parsed = v.safeParse(genesisSchema, json);
  if (!parsed.success)
    throw new ConfigError("GENESIS_MALFORMED", `${source}: ${issueText(parsed.issues)}`);
  const { splits, epochs, ...genesis } = parsed.output;
  const network = networkOf(
    { ...genesis, ...withoutProtocolEntry(genesis.publishers) },
    algorithms,
  );
  if (!network.ok) throw new ConfigError(network.error.code, `${source}: ${network.error.detail}`);
  const hops = epochs.map((hop) => fromBase64(hop) ?? new Uint8Array(0));
  const afterSplits = splits.reduce(
    (parent, split) => followSplit(followHops(parent, hops), split, source),
    network.value,
  );
  return withDagNames(followHops(afterSplits, hops));
}

/** Follows the hops that lead out of a network's epoch, as far as they verify. */
function followHops(from: Network, hops: readonly Uint8Array[]): Network {
  const verifier = new Ed25519Verifier();
  return hops.reduce((network, wire) => {
    const next = verifyHop({ network, verifier }, wire);
    return next.ok ? next.value : network;
  }, from);
}

/** Returns the group that a founding document forms out of a network. Throws GENESIS_SPLIT. */
function followSplit(parent: Network, split: string, source: string): Network {
  const wire = fromBase64(split) ?? new Uint8Array(0);
  const group = readGroup(wire, {
    network: parent,
    verifier: new Ed25519Verifier(),
    isFollowed: true,
  });
  const fraction = group.ok ? networkAfterSplit(parent, group.value) : group;
  if (fraction.ok) return fraction.value;
  throw new ConfigError(
    "GENESIS_SPLIT",
    `${source}: a split does not verify: ${fraction.error.detail}`,
  );
}

/** Returns the founding documents in the text of a genesis. */
export function splitsIn(text: string): readonly Uint8Array[] {
  const { splits } = JSON.parse(text) as { splits?: unknown };
  if (!Array.isArray(splits)) return [];
  return splits.flatMap((split) => fromBase64(String(split)) ?? []);
}

/**
 * Adds a split to a genesis, so that it follows one of the two groups. `hops` lead out of the epochs before the split.
 */
export function withSplit(text: string, split: Uint8Array, hops: readonly Uint8Array[]): string {
  const json = JSON.parse(text) as { splits?: unknown; epochs?: unknown };
  const earlierSplits = Array.isArray(json.splits) ? json.splits : [];
  const earlierHops = Array.isArray(json.epochs) ? json.epochs : [];
  const epochs = [...new Set([...earlierHops, ...hops.map(toBase64)])];
  const updated = {
    ...json,
    ...(epochs.length === 0 ? {} : { epochs }),
    splits: [...earlierSplits, toBase64(split)],
  };
  return `${JSON.stringify(updated, null, 2)}\n`;
}

/** Parses a writer's entry, as `smalti init -o json` prints it. Throws GENESIS_MALFORMED. */
export function parseWriterEntry(text: string, source: string): Member {
  const parsed = v.safeParse(v.pipe(v.string(), v.parseJson(), writerSchema), text);
  if (!parsed.success)
    throw new ConfigError("GENESIS_MALFORMED", `${source}: ${issueText(parsed.issues)}`);
  return parsed.output;
}

const labelsSchema = v.optional(
  v.strictObject({
    operator: v.optional(v.string(), ""),
    asn: v.optional(v.string(), ""),
    country: v.optional(v.string(), ""),
    os: v.optional(v.string(), ""),
  }),
  {},
);

const signature = v.pipe(
  v.string(),
  v.transform((text) => fromBase64(text) ?? new Uint8Array(0)),
  v.check((bytes) => bytes.length === 64, "a signature is 64 bytes of base64"),
);

const joinSchema = v.strictObject({
  version: v.literal(1),
  group: v.string(),
  member: v.strictObject({ ...writerSchema.entries, labels: labelsSchema }),
  possession: v.tuple([signature, signature, signature]),
});

/** Parses a host's request to become a writer, as `smalti init --join` prints it. Throws JOIN_MALFORMED. */
export function parseJoinRequest(text: string, source: string): JoinRequest {
  const parsed = v.safeParse(v.pipe(v.string(), v.parseJson(), joinSchema), text);
  if (!parsed.success)
    throw new ConfigError("JOIN_MALFORMED", `${source}: ${issueText(parsed.issues)}`);
  const { member, possession } = parsed.output;
  return { member, possession };
}

/** Returns the text of a request to become a writer of a group. */
export function formatJoinRequest(
  group: Network["group"],
  { member, possession }: JoinRequest,
): string {
  const request = { version: 1, group, member, possession: possession.map(toBase64) };
  return `${JSON.stringify(request, null, 2)}\n`;
}

/** Returns the JSON text of a genesis. One with `rule` and `leadersPerRound` is written as version 1. */
export function formatGenesis(
  genesis: Genesis | (Omit<Genesis, "faults" | "consensus"> & DagGenesis),
): string {
  const version = "faults" in genesis ? 2 : 1;
  const { protocol: _, ...fields } = genesis;
  const publishers = withProtocolEntry(genesis);
  return `${JSON.stringify({ version, ...fields, publishers }, null, 2)}\n`;
}
