import { isIPv6 } from "node:net";

/** Returns the origin to which limits apply: an IPv4 address, or an IPv6 /64, because one subscriber has all of it. */
export function originOf(ip: string): string {
  if (!isIPv6(ip) || ip.includes(".")) return ip;
  const [before = "", after] = ip.split("::");
  const head = before.split(":").filter((group) => group !== "");
  const tail = after?.split(":").filter((group) => group !== "") ?? [];
  const zeros = after === undefined ? 0 : 8 - head.length - tail.length;
  return [...head, ...Array<string>(Math.max(0, zeros)).fill("0"), ...tail].slice(0, 4).join(":");
}
