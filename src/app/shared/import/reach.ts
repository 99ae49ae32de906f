import { lookup } from "node:dns/promises";
import { isIP } from "node:net";
import { buildConnector } from "undici";
import { isPrivateAddress, outsideOnly } from "../http/index.ts";
import { authorizationOf, type Login } from "./login.ts";
import { SourceError } from "./source.ts";

/** Returns `host:port` as used for connections. */
function placeOf({ hostname, port, protocol }: URL | buildConnector.Options): string {
  const bare = hostname.replace(/^\[(.*)\]$/, "$1").toLowerCase();
  return `${bare}:${port === "" ? (protocol === "https:" ? 443 : 80) : port}`;
}

/**
 * Limits where an import may connect. The operator chooses the source, which may be anywhere. But a redirect or an
 * index of the source must not lead into the operator's network, because the import would publish the answer.
 */
export class Reach {
  readonly url: string;
  readonly #login: Login | undefined;
  /** Bound: one call: the places in one `[[import]]` setting; constant. */
  readonly #named: ReadonlySet<string>;

  /** `also`: other places within this network to which the source may lead. */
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
    this.#named = new Set([url, ...also].map((one) => placeOf(new URL(one))));
  }

  /** Headers that only the source itself gets, not the places to which it leads. */
  headersFor(url: string): Readonly<Record<string, string>> {
    const isSource = new URL(url).origin === new URL(this.url).origin;
    return isSource && this.#login !== undefined
      ? { authorization: authorizationOf(this.#login) }
      : {};
  }

  /**
   * Checks the host of a request that goes through a proxy. The proxy resolves names itself, so this finds only what is
   * known here: an address, or a name that leads into this network. Throws {@link SourceError}.
   */
  async checkName(url: URL): Promise<void> {
    if (this.#named.has(placeOf(url))) return;
    const host = url.hostname.replace(/^\[(.*)\]$/, "$1");
    const found = isIP(host) === 0 ? await lookup(host, { all: true }).catch(() => []) : [];
    const inside = [host, ...found.map(({ address }) => address)].find(isPrivateAddress);
    if (inside !== undefined) throw refused(host);
  }

  /** Connector for an HTTP client. It checks every connection after name resolution. */
  get connector(): buildConnector.connector {
    const named = buildConnector({});
    const other = buildConnector({ lookup: outsideOnly(refused) });
    return (options, done) => {
      if (this.#named.has(placeOf(options))) return named(options, done);
      const address = options.hostname.replace(/^\[(.*)\]$/, "$1");
      if (isPrivateAddress(address)) return void done(refused(address), null);
      return other(options, done);
    };
  }
}

function refused(place: string): SourceError {
  return new SourceError(
    `the source leads to ${place}, within this network; to allow it: --also URL, or also in [[import]]`,
  );
}
