import { CodedError } from "../../../../core/base/index.ts";
import type { Network } from "../../../../core/committee/index.ts";
import type { Trust } from "../../../../core/proof/index.ts";
import { call, statusEndpoint } from "../../../shared/api/index.ts";
import { MirrorClient } from "../read/mirror-client.ts";
import { asEpochTrust, type EpochTrust } from "./epoch-trust.ts";

/** A committee that was active this recently counts as the current one, seconds. */
const recentS = 86_400;

/**
 * Ensures that the committee of `trust` is current, before a secret is shared among it: former writers may have kept
 * their keys. Advances an {@link EpochTrust}. Throws OTHER_EPOCH, NO_QUORUM.
 */
export async function requireCurrentCommittee(
  trust: Trust,
  servers: readonly string[],
): Promise<void> {
  if (Date.now() - trust.network.startMs < 1000 * recentS) return;
  const following = asEpochTrust(trust);
  const client = new MirrorClient({ trust: following, servers, marks: "none", maxAgeS: recentS });
  const hasLease = await client.newestHead().then(
    () => true,
    () => false,
  );
  const { epoch } = trust.network;
  if (following.network.epoch !== epoch)
    throw new CodedError(
      "OTHER_EPOCH",
      `epoch ${epoch} has ended; pass an EpochTrust, which follows the network`,
    );
  // A network in which nothing was published has no checkpoint.
  if (hasLease || (await isQuorumInEpoch(trust.network))) return;
  throw new CodedError(
    "NO_QUORUM",
    `no server shows that the writers of epoch ${epoch} are still the current ones, so nothing secret was sent; name current writers with --from URL...`,
  );
}

/** Whether a quorum of the writers, each at its own address, reports this epoch. */
export async function isQuorumInEpoch({
  writers,
  group,
  epoch,
  quorum,
}: Network): Promise<boolean> {
  const statuses = await Promise.all(
    writers.map(({ http }) =>
      call(http, statusEndpoint, {}, { timeoutMs: 3000 }).catch(() => undefined),
    ),
  );
  return statuses.filter((one) => one?.group === group && one.epoch === epoch).length >= quorum;
}
