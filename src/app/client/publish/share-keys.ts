import { setTimeout as sleep } from "node:timers/promises";
import { CodedError, hasRule, type PublicKey } from "../../../core/base/index.ts";
import {
  announcedRecipients,
  isRegistryComplete,
  readShareKeys,
  type ShareKeys,
} from "../../../core/mirror/index.ts";
import type { Trust } from "../../../core/proof/index.ts";
import { call, shareKeysEndpoint } from "../../shared/api/index.ts";
import { ServerError } from "../../shared/http/index.ts";
import { EpochTrust, requestQuorum, requireCurrentCommittee } from "../verify/index.ts";

/** Milliseconds to wait for the announcements of all writers, for those of a quorum, and between two requests. */
const completeMs = 2000;
const quorumMs = 30_000;
const pollMs = 250;

type Purpose = Parameters<typeof announcedRecipients>[1];

/**
 * Returns the keys to which a client encrypts the writers' shares; `undefined` in protocol version 1, which uses the block
 * keys. Each key is signed by its writer. Writers announce them at the start of an epoch, so this may wait briefly.
 * Throws NO_QUORUM, OTHER_EPOCH.
 */
export async function shareRecipients(
  trust: Trust,
  servers: readonly string[],
  purpose: Purpose,
): Promise<readonly PublicKey[] | undefined> {
  const startedMs = performance.now();
  for (;;) {
    await requireCurrentCommittee(trust, servers);
    const registry = await fetchRegistry(trust, servers);
    if (registry === undefined) return undefined;
    const recipients = announcedRecipients(registry, purpose);
    const waitedMs = performance.now() - startedMs;
    if (recipients && (isRegistryComplete(registry) || waitedMs >= completeMs)) return recipients;
    if (waitedMs >= quorumMs)
      throw new CodedError(
        "NO_QUORUM",
        `fewer than a quorum of the writers of epoch ${trust.network.epoch} have announced their share encryption keys; run smalti status to see which are down, and try again`,
      );
    await sleep(pollMs);
    // The epoch may have ended, and with it the keys.
    if (trust instanceof EpochTrust)
      await requestQuorum(servers, (server, signal) => trust.advance(server, { signal }));
  }
}

/** Returns the announcements that have been ordered; `undefined` in protocol version 1. */
async function fetchRegistry(
  trust: Trust,
  servers: readonly string[],
): Promise<Parameters<typeof announcedRecipients>[0] | undefined> {
  const { configuration, faults, genesis } = trust.network;
  const responses = await requestQuorum(servers, (server, signal) =>
    fetchRegistryFrom(server, trust, signal),
  );
  // One of this many servers is honest. The others cannot make the client use keys that execution would reject.
  const needed = Math.max(1, Math.min(faults.f + 1, responses.length));
  const upgraded = responses.filter((response) => hasRule("shareKeys", response)).length;
  const isUpgraded =
    hasRule("shareKeys", { protocol: genesis.protocol ?? 1 }) || upgraded >= needed;
  return isUpgraded ? { configuration, shareKeys: agreedKeys(responses, needed) } : undefined;
}

interface RegistryResponse {
  readonly protocol: number;
  readonly keys: readonly ShareKeys[];
}

async function fetchRegistryFrom(
  server: string,
  { network, verifier }: Trust,
  signal: AbortSignal,
): Promise<RegistryResponse> {
  try {
    const { protocol, keys } = await call(server, shareKeysEndpoint, {}, { signal });
    const verified = keys.flatMap((wire) => {
      const parsed = readShareKeys(wire, { group: network.group, verifier });
      return parsed.ok ? [parsed.value] : [];
    });
    return { protocol, keys: verified };
  } catch (error) {
    // Released hosts lack the route.
    if (error instanceof ServerError && error.status === 404) return { protocol: 1, keys: [] };
    throw error;
  }
}

/** The announcements that enough servers list. A faulty writer may sign several, but only one is ordered. */
function agreedKeys(
  responses: readonly RegistryResponse[],
  needed: number,
): ReadonlyMap<PublicKey, ShareKeys> {
  const fingerprint = ({ blockKey, dkg, embargo }: ShareKeys): string => blockKey + dkg + embargo;
  const listed = responses.map(({ keys }) => new Set(keys.map(fingerprint)));
  const isAgreed = (announcement: ShareKeys): boolean =>
    listed.filter((names) => names.has(fingerprint(announcement))).length >= needed;
  const agreed = responses.flatMap(({ keys }) => keys).filter(isAgreed);
  return new Map(agreed.map((announcement) => [announcement.blockKey, announcement]));
}
