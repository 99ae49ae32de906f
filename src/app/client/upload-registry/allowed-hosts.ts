import { CodedError } from "../../../core/base/index.ts";

/** Where a request goes. `hostname` has the brackets of an IPv6 address. */
export interface Destination {
  readonly hostname: string;
  readonly port: string;
}

/** Parses `HOST[:PORT]`. A port that is left out is empty. */
export function parseDestination(text: string): Destination | undefined {
  const [, host, port = ""] = /^([\w.-]+|\[[\da-f:.]+\])(?::([1-9]\d{0,4}))?$/i.exec(text) ?? [];
  const hostname = host && URL.parse(`http://${host}:${port}`)?.hostname;
  return hostname ? { hostname, port } : undefined;
}

/** Returns a test for the destinations that some `HOST[:PORT]`s name. A name covers no subdomain. Throws USAGE. */
export function allowedHosts(names: readonly string[]): (destination: Destination) => boolean {
  const allowed = names.map((name) => {
    const parsed = parseDestination(name);
    if (parsed !== undefined) return parsed;
    throw new CodedError(
      "USAGE",
      `--allow-host takes HOST or HOST:PORT, such as github.com, and not ${JSON.stringify(name)}`,
    );
  });
  return ({ hostname, port }) =>
    allowed.some((one) => one.hostname === hostname && [port, ""].includes(one.port));
}
