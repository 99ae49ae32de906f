import { CodedError, type Digest } from "../../../core/base/index.ts";
import { lineageOf, type Network } from "../../../core/committee/index.ts";
import { ConfigError, formatLink } from "../../shared/genesis/index.ts";
import { hostOf, isPrivateAddress, ServerError } from "../../shared/http/index.ts";
import { fetchGenesis, type MirrorGenesis } from "./mirror-genesis.ts";
import type { Link, Mount } from "./parse-link.ts";

/** The mirror of a link, and its network. */
export interface LinkedMirror extends Mount, MirrorGenesis {}

/**
 * Finds the mirror in the URL of a link: the shortest prefix that serves a genesis with the link's identity. Without an
 * identity any genesis will do, and the caller must decide whether to trust it. Longer prefixes come later, because a
 * publisher can put a genesis into a tree. Throws IDENTITY_MISMATCH, NETWORK_SPLIT, NO_SERVER.
 */
export async function findMirror({ origin, identity, mounts }: Link): Promise<LinkedMirror> {
  const reasons: string[] = [];
  let mismatch: CodedError | undefined;
  for (const mount of mounts) {
    try {
      const found = { ...mount, ...(await fetchGenesis(mount.mirror)) };
      if (identity === undefined || found.network.group === identity) return found;
      mismatch ??= mismatchError(found, identity);
    } catch (error) {
      reasons.push(describeFailure(mount, error));
      const hasResponded = error instanceof ServerError || error instanceof ConfigError;
      if (!hasResponded) break;
    }
  }
  throw (
    mismatch ??
    new CodedError(
      "NO_SERVER",
      `found no smalti mirror at ${origin}; check the link, or try another mirror\n  ${reasons.join("\n  ")}`,
    )
  );
}

function describeFailure({ mirror }: Mount, error: unknown): string {
  const { message, code } = error as NodeJS.ErrnoException;
  const named = code === undefined || message.includes(code) ? "" : ` (${code})`;
  if (!(error instanceof ServerError)) return `${mirror}: ${message.slice(0, 300)}${named}`;
  const isRedirect = error.status >= 300 && error.status < 400;
  return isRedirect ? `${message}; put the address that it redirects to into the link` : message;
}

function mismatchError({ mirror, names, network }: LinkedMirror, identity: Digest): CodedError {
  if (!lineageOf(network).some(({ group }) => group === identity))
    return new CodedError(
      "IDENTITY_MISMATCH",
      `${mirror} serves the network ${network.group}, not ${identity}; ask the publisher for the current link, or try another mirror`,
    );
  // A minority of the writers can found a group, so only the user may choose one.
  const link = formatLink({ mirror, identity: network.group, target: names.join("/") });
  const writers = network.writers.map(({ name }) => name).join(", ");
  return new CodedError(
    "NETWORK_SPLIT",
    `the network ${identity} has split, and ${mirror} follows the group of ${writers}; if the publisher confirms that group, use the link '${link}'`,
  );
}

/**
 * Returns the servers to query for a link: its mirror, and then the writers. The private addresses of a public mirror's
 * writers are left out, because here they would reach other machines.
 */
export function serversFor(
  mirror: string,
  { writers }: Pick<Network, "writers">,
): readonly string[] {
  const urls = writers.map(({ http }) => http.replace(/\/+$/, ""));
  const reachable = urls.filter((url) => /^https?:/.test(url) && scopeOf(url) >= scopeOf(mirror));
  return [...new Set([mirror, ...reachable])];
}

/** 0 for this machine, 1 for a private network, 2 for all others. Names are not resolved. */
function scopeOf(url: string): number {
  const host = hostOf(url);
  if (/^(|(127|0)(\.\d+){3}|::1?|(.*\.)?localhost\.?)$/.test(host)) return 0;
  return isPrivateAddress(host) ? 1 : 2;
}
