import { BlockList, isIP } from "node:net";

/** Environment variables, as curl reads them. For HTTP it ignores the upper-case name, because CGI sets that. */
const variables: Readonly<Record<string, readonly string[]>> = {
  "http:": ["http_proxy", "all_proxy", "ALL_PROXY"],
  "https:": ["https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY"],
};

/** Returns the proxy for a URL from `http_proxy`, `https_proxy`, `all_proxy` and `no_proxy`, as curl does. */
export function proxyOf(
  url: URL,
  environment: Readonly<Record<string, string | undefined>> = process.env,
): string | undefined {
  const names = variables[url.protocol] ?? [];
  const proxy = names.map((name) => environment[name]?.trim()).find((value) => value);
  if (proxy === undefined) return undefined;
  const noProxy = environment["no_proxy"] || environment["NO_PROXY"] || "";
  if (noProxy.split(/[\s,]+/).some((entry) => entry !== "" && matchesNoProxy(url, entry)))
    return undefined;
  // Our SOCKS client always lets the proxy resolve names, which curl calls socks5h.
  return /^[a-z0-9]+:\/\//i.test(proxy)
    ? proxy.replace(/^socks5h:/i, "socks5:")
    : `http://${proxy}`;
}

/** Whether an entry of `no_proxy` names the host: `*`, a domain, an address, or a network such as `10.0.0.0/8`. */
function matchesNoProxy({ hostname }: URL, entry: string): boolean {
  if (entry === "*") return true;
  const host = hostname.replace(/^\[(.*)\]$/, "$1").replace(/\.$/, "");
  const [network = "", bits] = entry.replace(/^\[(.*)\]$/, "$1").split("/");
  const family = isIP(host);
  if (family === 0) {
    const domain = network
      .replace(/^\*?\./, "")
      .replace(/\.$/, "")
      .toLowerCase();
    return domain !== "" && (host === domain || host.endsWith(`.${domain}`));
  }
  if (isIP(network) !== family) return false;
  const bitsMax = family === 4 ? 32 : 128;
  const length = bits === undefined ? bitsMax : Number(bits);
  if (!Number.isInteger(length) || length < 0 || length > bitsMax) return false;
  const type = family === 4 ? "ipv4" : "ipv6";
  const block = new BlockList();
  block.addSubnet(network, length, type);
  return block.check(host, type);
}
