import { randomBytes } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import {
  CodedError,
  type Digest,
  limits,
  type PublicKey,
  toHex,
} from "../../../core/base/index.ts";
import type { CommitteeChange } from "../../../core/committee/index.ts";
import { firstEpochOf } from "../../../core/committee/index.ts";
import { dealImportedKey, isPlainTreeName } from "../../../core/mirror/index.ts";
import { call, thresholdKeysEndpoint } from "../../shared/api/index.ts";
import { ConfigError } from "../../shared/genesis/index.ts";
import { certifiedPolicy, fetchLeafIndex, shareRecipients } from "../publish/index.ts";
import { requestQuorum } from "../verify/index.ts";
import { type KeyRequest, refuseRepeat, waitingText } from "./new-key.ts";
import type { Sources } from "./sources.ts";
import { fetchKeyRows, fetchPolicyKeys, isDropped } from "./threshold-keys.ts";

/** Timeout of key generation (DKG), delay before the missing writers are named, and poll interval, milliseconds. */
const timeoutMs = 720_000;
const progressDelayMs = 5000;
const pollMs = 300;

/** Throws USAGE unless a key can have this name. */
export function checkKeyName(name: string): void {
  if (!isPlainTreeName(name))
    throw new ConfigError(
      "USAGE",
      `${JSON.stringify(name)} is not a valid key name: use at most 64 ASCII letters, digits and . _ + -`,
    );
}

/** Refuses the name of an existing key. `create --allow-absent` also applies to a key that is not finished yet. */
export async function refuseKnownName(request: KeyRequest, sources: Sources): Promise<void> {
  const { name } = request;
  const { network } = sources.trust;
  const lists = await requestQuorum(sources.servers, (server, signal) =>
    call(server, thresholdKeysEndpoint, {}, { signal }),
  );
  const rows = lists.flatMap(({ keys }) => keys.find((row) => row.name === name) ?? []);
  // Execution decides if the servers disagree.
  if (rows.length > Math.min(network.faults.f, lists.length - 1) && rows.length > 0)
    refuseRepeat(
      request,
      rows.every(({ publicKey }) => publicKey !== undefined),
    );
  // A split keeps the policy, and loses the shares.
  if (firstEpochOf(network).parent === undefined) return;
  const lost = (await fetchPolicyKeys(sources)).find((key) => key.name === name);
  if (lost !== undefined)
    throw new ConfigError(
      "USAGE",
      `key ${name} already exists. If smalti key ls shows it as lost, first run: smalti publisher revoke ${lost.publicKey}`,
    );
}

/** An existing Ed25519 key. */
interface ExistingKey {
  readonly seed: Uint8Array;
  readonly publicKey: Uint8Array;
  /** POSIX seconds. */
  readonly createdS?: number;
  readonly number?: Uint8Array;
}

/** Throws USAGE if the writers cannot sign with an existing key. */
export async function checkImportable(
  key: ExistingKey,
  { trust, servers }: Sources,
): Promise<void> {
  const policy = await certifiedPolicy(trust, servers);
  const other = policy?.publishers.find((publisher) => publisher.key === toHex(key.publicKey));
  if (other !== undefined)
    throw new ConfigError("USAGE", `this key is already a publisher, named ${other.name}`);
  if (1000 * (key.createdS ?? 0) > Date.now() + limits.clockAheadMs)
    throw new ConfigError(
      "USAGE",
      "this key is dated in the future, so verifiers would refuse its signatures; check the clocks",
    );
}

/** Returns the change that makes the writers generate a key. */
export function generationChange({
  name,
  allowsAbsent,
}: KeyRequest): Extract<CommitteeChange, { kind: "joint-key" }> {
  return { kind: "joint-key", name, ...(allowsAbsent && { allowsAbsent }) };
}

/** Returns the change that deals shares of an existing key to the writers. */
export async function importChange(
  request: KeyRequest,
  key: ExistingKey,
  { trust, servers }: Sources,
): Promise<CommitteeChange> {
  const recipients = await shareRecipients(trust, servers, "dkg");
  const to = trust.network.configuration;
  const brought = {
    createdS: key.createdS ?? Math.floor(Date.now() / 1000),
    dealt: dealImportedKey(request.name, key.seed, { to, recipients, random: randomBytes }),
    ...(key.number === undefined ? {} : { number: key.number }),
  };
  return { ...generationChange(request), brought };
}

/** A request, and the id of the change that the administrators made of it. */
export type DecidedRequest = KeyRequest & { readonly changeId: Digest };

/** Waits until the writers have generated or received a key. Throws REFUSED if they drop it, or NO_QUORUM. */
export async function awaitKey(
  request: DecidedRequest,
  sources: Sources,
  warn: (text: string) => void,
): Promise<PublicKey> {
  // A state from before the change may have a revoked key of the same name.
  const logSizeMin = (await fetchLeafIndex(sources.trust, sources.servers, request.changeId)) + 1;
  const startedMs = performance.now();
  let missing: readonly string[] = [];
  for (let ms = 0; ms < timeoutMs; await sleep(pollMs), ms = performance.now() - startedMs) {
    const keys = await fetchPolicyKeys(sources, logSizeMin);
    const ready = keys.find(({ name }) => name === request.name);
    if (ready !== undefined) return ready.publicKey;
    if (ms <= progressDelayMs) continue;
    const waitsFor = await fetchMissingWriters(request, sources);
    if (missing.length > 0 || waitsFor.length === 0) continue;
    missing = waitsFor;
    warn(waitingText(request, missing));
  }
  throw new CodedError(
    "NO_QUORUM",
    `key generation has not finished yet${missing.length === 0 ? "" : `: waiting for ${missing.join(", ")}`}. It continues in the background; see: smalti key ls`,
  );
}

/** Returns the writers that have not confirmed their shares. Throws REFUSED if the writers have dropped the key. */
async function fetchMissingWriters(
  request: DecidedRequest,
  sources: Sources,
): Promise<readonly string[]> {
  const { name, command } = request;
  const row = (await fetchKeyRows(sources)).find((one) => one.name === name);
  if (row === undefined && (await isDropped(request, sources)))
    throw new CodedError(
      "REFUSED",
      `the writers have dropped key ${name}, perhaps because it was revoked or the epoch ended; ${command === "import" ? "keep its file, and " : ""}see: smalti key ls`,
    );
  return row?.waitsFor ?? [];
}
