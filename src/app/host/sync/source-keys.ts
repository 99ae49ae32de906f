import { BoundedMap, type PublicKey } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import { call, statusEndpoint } from "../../shared/api/index.ts";
import { RecentActions } from "../../shared/async/index.ts";
import type { SsrfGuard } from "../../shared/http/index.ts";

/** Time after which a source whose key is still unknown is asked again, milliseconds. */
const lookupRetryMs = 10_000;
/** Limit on the cached keys, and on the lookups within that time. Untrusted hosts can name any number of sources. */
const sourcesMax = 1024;

/** Maps the URL of a source to the key of its host. */
export class SourceKeys {
  readonly #network: Network;
  readonly #ssrfGuard: SsrfGuard | undefined;
  /**
   * Keys that sources outside the committee claim. A source that lies about its key gains no more than an unknown host
   * has.
   */
  readonly #keys = new BoundedMap<string, PublicKey>(sourcesMax, "oldest");
  readonly #recentLookups = new RecentActions(lookupRetryMs, sourcesMax);

  /** `ssrfGuard` decides which sources may be in a private network: untrusted hosts chose most of the addresses. */
  constructor(network: Network, ssrfGuard: SsrfGuard | undefined) {
    this.#network = network;
    this.#ssrfGuard = ssrfGuard;
  }

  /** Returns the key of a source. If it is not known, returns `undefined` and asks the source for it. */
  keyOf(source: string): PublicKey | undefined {
    const writer = this.#network.writers.find(({ http }) => http === source);
    const key = writer?.nodeKey ?? this.#keys.get(source);
    if (key === undefined) this.#lookUp(source);
    return key;
  }

  #lookUp(source: string): void {
    if (this.#recentLookups.begin(source) !== "new") return;
    const options = { timeoutMs: 5000, ssrfGuard: this.#ssrfGuard };
    void call(source, statusEndpoint, {}, options).then(
      ({ nodeKey }) => {
        if (nodeKey !== undefined) this.#keys.set(source, nodeKey);
      },
      // Until a later call of `keyOf` asks again, the source counts as unconvicted.
      () => undefined,
    );
  }
}
