import { lookup as resolve } from "node:dns";
import { BlockList, isIP, type LookupFunction } from "node:net";

/**
 * Addresses that are not globally reachable (RFC 6890), and IPv6 ranges that embed IPv4 addresses. Bound: constant: 17
 * networks.
 */
const inside = new BlockList();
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
  inside.addSubnet(network, bits, "ipv4");
for (const [network, bits] of [
  ["::", 96],
  ["64:ff9b::", 96],
  ["64:ff9b:1::", 48],
  ["2002::", 16],
  ["fc00::", 7],
  ["fe80::", 10],
  ["ff00::", 8],
] as const)
  inside.addSubnet(network, bits, "ipv6");

/** Whether an address belongs to a private network or to this machine. IPv4-mapped addresses count as IPv4. */
export function isPrivateAddress(address: string): boolean {
  const family = isIP(address);
  return family !== 0 && inside.check(address, family === 6 ? "ipv6" : "ipv4");
}

/** Returns the host in a URL: a name, or an address without brackets. Empty if the URL is invalid. */
export function hostOf(url: string): string {
  if (!URL.canParse(url)) return "";
  return new URL(url).hostname.replace(/^\[(.*)\]$/, "$1");
}

/**
 * Returns a name resolution for new connections that fails if a name leads into a private network. A check before the
 * request would resolve the name another time, with another result if its owner wishes (DNS rebinding). Connections to
 * an address resolve no name: check these with {@link isPrivateAddress}.
 */
export function outsideOnly(refused: (place: string) => Error): LookupFunction {
  return (hostname, options, done) => {
    resolve(hostname, { ...options, all: true }, (error, addresses) => {
      if (error !== null) return done(error, []);
      const found = addresses.find(({ address }) => isPrivateAddress(address));
      if (found !== undefined) return done(refused(`${hostname} (${found.address})`), []);
      if (options.all === true) return done(null, addresses);
      return done(null, addresses[0]?.address ?? "", addresses[0]?.family);
    });
  };
}
