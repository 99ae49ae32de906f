import { isIP } from "node:net";
import { buildConnector } from "undici";
import { resolver, toLookupFunction, trustedAuthorities } from "../../../io/dial/index.ts";
import { isPrivateAddress, publicOnlyLookup } from "../http/index.ts";
import { authorizationOf, type Login } from "./login.ts";
import { SourceError } from "./source-error.ts";

/** With HTTP/2, undici takes a response that the server has cancelled for a complete one. */
export const http1Only = { allowH2: false } as const;

/** The options of a connection by a protocol, such as `https:`. */
export const connectionOptions = (protocol: string): buildConnector.BuildOptions => ({
  ...http1Only,
  ...(protocol === "https:" && { secureContext: trustedAuthorities() }),
});

/** Returns `host:port` as used for connections. */
function hostAndPort({ hostname, port, protocol }: URL | buildConnector.Options): string {
  const host = hostname.replace(/^\[(.*)\]$/, "$1").toLowerCase();
  return `${host}:${port === "" ? (protocol === "https:" ? 443 : 80) : port}`;
}

/**
 * Guards an import against server-side request forgery (SSRF). The operator chooses the source, which may be anywhere.
 * But a redirect or an index of the source must not lead into the operator's private network, because the import would
 * publish the response.
 */
export class SourceSsrfGuard {
  readonly url: string;
  readonly #login: Login | undefined;
  /** The allowed `host:port` pairs. Bound: the URLs of one `[[import]]` setting; never modified. */
  readonly #allowed: ReadonlySet<string>;

  /** `also`: other URLs in the private network to which the source may redirect or link. */
  constructor({
    url,
    login,
    also,
  }: {
    readonly url: string;
    readonly login: Login | undefined;
    readonly also: readonly string[];
  }) {
    this.url = url;
    this.#login = login;
    this.#allowed = new Set([url, ...also].map((allowed) => hostAndPort(new URL(allowed))));
  }

  /**
   * Returns the credentials for a request. Only the source's own origin gets them, not the targets of its redirects or
   * links.
   */
  headersFor(url: string): Readonly<Record<string, string>> {
    const isSource = new URL(url).origin === new URL(this.url).origin;
    return isSource && this.#login !== undefined
      ? { authorization: authorizationOf(this.#login) }
      : {};
  }

  /**
   * Checks the host of a request that goes through a proxy. The proxy resolves names itself, so this catches only what
   * can be seen locally: a private address, or a name that resolves to one. Throws {@link SourceError}.
   */
  async checkProxiedHost(url: URL): Promise<void> {
    if (this.#allowed.has(hostAndPort(url))) return;
    const host = url.hostname.replace(/^\[(.*)\]$/, "$1");
    // The proxy may reach address families that this machine lacks, and have the same hosts file.
    const resolved = isIP(host) === 0 ? await resolver.untrustedInFull(host).catch(() => []) : [];
    const privateAddress = [host, ...resolved.map(({ address }) => address)].find(isPrivateAddress);
    if (privateAddress !== undefined) throw privateAddressError(host);
  }

  /** Connector for an HTTP client. It checks every connection after name resolution. */
  get connector(): buildConnector.connector {
    const unrestricted = toLookupFunction(resolver.trusted);
    const publicOnly = publicOnlyLookup(resolver.untrusted, privateAddressError);
    return (options, done) => {
      const isAllowed = this.#allowed.has(hostAndPort(options));
      const address = options.hostname.replace(/^\[(.*)\]$/, "$1");
      if (!isAllowed && isPrivateAddress(address))
        return void done(privateAddressError(address), null);
      const lookup = isAllowed ? unrestricted : publicOnly;
      return buildConnector({ ...connectionOptions(options.protocol), lookup })(options, done);
    };
  }
}

function privateAddressError(host: string): SourceError {
  return new SourceError(
    `the source leads to ${host}, a private address; to allow it, use --also URL, or the key also in [[import]]`,
  );
}
