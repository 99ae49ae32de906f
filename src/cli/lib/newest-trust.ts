import type { Sources } from "../../app/client/administration/index.ts";
import { type EpochTrust, isQuorumInEpoch } from "../../app/client/verify/index.ts";
import { CodedError } from "../../core/base/index.ts";
import { advanceTrust, type CommonOptions, loadTrust, selectServers } from "./context.ts";
import { printStderr } from "./output.ts";

/**
 * Loads the genesis, and advances it to the newest epoch that a server proves: the writers of the genesis may all be
 * gone. Throws NO_SERVER if none responds, unless the result `mayBeStale`.
 */
export async function loadNewestTrust(
  options: CommonOptions,
  { mayBeStale = false }: { readonly mayBeStale?: boolean } = {},
): Promise<EpochTrust> {
  const trust = await loadTrust(options);
  if ((await advanceTrust(trust, options)) || mayBeStale) return trust;
  throw new CodedError(
    "NO_SERVER",
    `no server responded (${selectServers(options, trust).join(", ")}), and epoch ${trust.network.epoch}, the newest known here, may have ended; name any running host with --from`,
  );
}

/** Like {@link loadNewestTrust}, for a command that prints the committee. A server that responds may be cut off. */
export async function loadTrustToShow(options: CommonOptions): Promise<EpochTrust> {
  const trust = await loadNewestTrust(options);
  if (!(await isQuorumInEpoch(trust.network)))
    printStderr(
      `warning: epoch ${trust.network.epoch} may have ended, since no quorum of its writers confirms it; name a current host with --from, or see: smalti check`,
    );
  return trust;
}

/** The servers that the options select, in whatever epoch `trust` is in. */
export function sourcesOf(options: CommonOptions, trust: EpochTrust): Sources {
  return {
    trust,
    get servers(): readonly string[] {
      return selectServers(options, trust);
    },
  };
}

/** {@link loadNewestTrust}, with its servers. */
export async function loadSources(options: CommonOptions): Promise<Sources> {
  return sourcesOf(options, await loadNewestTrust(options));
}
