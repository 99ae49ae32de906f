import { BlockList, isIP, type LookupFunction } from "node:net";
import { type Resolve, toLookupFunction } from "../../../io/dial/index.ts";

/**
 * The ranges that the guard against server-side request forgery (SSRF) blocks: addresses that are not globally
 * reachable (RFC 6890), and IPv6 ranges that embed IPv4 addresses. Bound: a constant list of 17 networks.
 */
const privateRanges = new BlockList();
for (const [network, bits] of [
  ["0.0.0.0", 8],
  ["10.0.0.0", 8],
  ["100.64.0.0", 10],
  ["127.0.0.0", 8],
  ["169.254.0.0", 16],
  ["172.16.0.0", 12],
  ["192.0.0.0", 24],
  ["192.168.0.0", 16],
  ["198.18.0.0", 15],
  ["224.0.0.0", 3],
] as const)
  privateRanges.addSubnet(network, bits, "ipv4");
for (const [network, bits] of [
  ["::", 96],
  ["64:ff9b::", 96],
  ["64:ff9b:1::", 48],
  ["2002::", 16],
  ["fc00::", 7],
  ["fe80::", 10],
  ["ff00::", 8],
] as const)
  privateRanges.addSubnet(network, bits, "ipv6");

/** Whether an address belongs to a private network or to this machine. IPv4-mapped addresses count as IPv4. */
export function isPrivateAddress(address: string): boolean {
  const family = isIP(address);
  return family !== 0 && privateRanges.check(address, family === 6 ? "ipv6" : "ipv4");
}

/** Returns the host in a URL: a name, or an address without brackets. Empty if the URL is invalid. */
export function hostOf(url: string): string {
  if (!URL.canParse(url)) return "";
  return new URL(url).hostname.replace(/^\[(.*)\]$/, "$1");
}

/**
 * Returns a DNS lookup for new connections that fails if a name resolves to a private address (SSRF guard). A check
 * before the request would resolve the name a second time, and its owner could return another address then (DNS
 * rebinding). Connections to an IP address need no lookup: check these with {@link isPrivateAddress}.
 */
export function publicOnlyLookup(
  resolve: Resolve,
  createError: (target: string) => Error,
): LookupFunction {
  return toLookupFunction(async (host) => {
    const addresses = await resolve(host);
    const blocked = addresses.find(({ address }) => isPrivateAddress(address));
    if (blocked !== undefined) throw createError(`${host} (${blocked.address})`);
    return addresses;
  });
}
