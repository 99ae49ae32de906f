import { CodedError, type Digest, type PublicKey, shellQuote } from "../../../core/base/index.ts";
import { noRule } from "../../../core/mirror/index.ts";
import { call, type ListedThresholdKey, thresholdKeysEndpoint } from "../../shared/api/index.ts";
import { agreementThreshold, certifiedPolicy, requestStatus } from "../publish/index.ts";
import { requestAny, requestQuorum } from "../verify/index.ts";
import type { Sources } from "./sources.ts";

/** A threshold key as the certified policy lists it. */
export interface PolicyKey {
  readonly name: string;
  readonly publicKey: PublicKey;
  readonly patterns: readonly string[];
}

/** Fetches the threshold keys in the certified policy. An older state than `logSizeMin` has none. */
export async function fetchPolicyKeys(
  sources: Sources,
  logSizeMin = 0,
): Promise<readonly PolicyKey[]> {
  const policy = await certifiedPolicy(sources.trust, sources.servers, {
    logSizeMin,
    isPatient: true,
  });
  return (policy?.publishers ?? [])
    .filter(({ trees }) => trees.some((pattern) => pattern.startsWith(noRule)))
    .map(({ key, name, trees }) => ({ name, publicKey: key, patterns: trees }));
}

/** Fetches the threshold key with this name. Throws NOT_FOUND; `flags` end the command that it suggests. */
export async function fetchKeyByName(
  name: string,
  sources: Sources,
  flags = "",
): Promise<PolicyKey> {
  const keys = await fetchPolicyKeys(sources);
  const match = keys.find((key) => key.name === name);
  if (match !== undefined) return match;
  if ((await fetchKeyRows(sources)).some((row) => row.name === name))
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
    `there is no threshold key ${name} (${known}); create it with: smalti key create ${shellQuote(name)}${flags}`,
  );
}

/** Fetches one server's list of threshold keys. It is not verified. */
export async function fetchKeyRows(sources: Sources): Promise<readonly ListedThresholdKey[]> {
  const { response } = await requestAny(sources.servers, (server, signal) =>
    call(server, thresholdKeysEndpoint, {}, { signal }),
  );
  return response.keys;
}

/** Whether more than f servers have executed the change that began a key, and none of them lists that key any more. */
export async function isDropped(
  { name, changeId }: { readonly name: string; readonly changeId: Digest },
  sources: Sources,
): Promise<boolean> {
  const { servers } = sources;
  const lists = await requestQuorum(servers, async (server, signal) => {
    const { settled } = await requestStatus(sources.trust, server, {
      id: changeId,
      waitS: 5,
      signal,
    });
    if (settled === undefined) throw new CodedError("NOT_FOUND", "it has no receipt yet");
    return call(server, thresholdKeysEndpoint, {}, { signal });
  });
  const rows = lists.flatMap(({ keys }) => keys);
  return (
    lists.length >= agreementThreshold(sources.trust, servers) &&
    rows.every((row) => row.name !== name)
  );
}
