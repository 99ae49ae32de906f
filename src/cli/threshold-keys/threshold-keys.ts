import {
  agreementThreshold,
  certifiedPolicy,
  requestStatus,
} from "../../app/client/publish/index.ts";
import { type EpochTrust, requestAny, requestQuorum } from "../../app/client/verify/index.ts";
import {
  call,
  type ListedThresholdKey,
  thresholdKeysEndpoint,
} from "../../app/shared/api/index.ts";
import { CodedError, type Digest, type PublicKey, shellQuote } from "../../core/base/index.ts";
import { noRule } from "../../core/mirror/index.ts";
import { type CommonOptions, selectServers } from "../lib/context.ts";
import { repeatedFlags } from "../lib/repeated-flags.ts";

/** A threshold key as the certified policy lists it. */
export interface PolicyKey {
  readonly name: string;
  readonly publicKey: PublicKey;
  readonly patterns: readonly string[];
}

/** Fetches the threshold keys in the certified policy. An older state than `logSizeMin` has none. */
export async function fetchPolicyKeys(
  options: CommonOptions,
  trust: EpochTrust,
  logSizeMin = 0,
): Promise<readonly PolicyKey[]> {
  const policy = await certifiedPolicy(trust, selectServers(options, trust), {
    logSizeMin,
    isPatient: true,
  });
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
    `there is no threshold key ${name} (${known}); create it with: smalti key create ${shellQuote(name)}${repeatedFlags(options, "signWith")}`,
  );
}

/** Fetches one server's list of threshold keys. It is not verified. */
export async function fetchKeyRows(
  options: CommonOptions,
  trust: EpochTrust,
): Promise<readonly ListedThresholdKey[]> {
  const { response } = await requestAny(selectServers(options, trust), (server, signal) =>
    call(server, thresholdKeysEndpoint, {}, { signal }),
  );
  return response.keys;
}

/** Whether more than f servers have executed the change that began a key, and none of them lists that key any more. */
export async function isDropped(
  { name, changeId }: { readonly name: string; readonly changeId: Digest },
  options: CommonOptions,
  trust: EpochTrust,
): Promise<boolean> {
  const servers = selectServers(options, trust);
  const lists = await requestQuorum(servers, async (server, signal) => {
    const { settled } = await requestStatus(trust, server, { id: changeId, waitS: 5, signal });
    if (settled === undefined) throw new CodedError("NOT_FOUND", "it has no receipt yet");
    return call(server, thresholdKeysEndpoint, {}, { signal });
  });
  const rows = lists.flatMap(({ keys }) => keys);
  return (
    lists.length >= agreementThreshold(trust, servers) && rows.every((row) => row.name !== name)
  );
}
