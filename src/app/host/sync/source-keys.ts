import { isPublicKey, type PublicKey } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import { RecentActions } from "../../shared/async/index.ts";
import { askFields, type Reach } from "../../shared/http/index.ts";

/** Time after which a source whose key is still unknown is asked again, milliseconds. */
const learnAgainMs = 10_000;
/** Keys to remember, and sources to ask within that time. Strangers can name any number of sources. */
const sourcesMax = 1024;

/** Maps the URL of a source to the key of its host. */
export class SourceKeys {
  readonly #network: Network;
  readonly #reach: Reach | undefined;
  /**
   * Keys that sources outside the committee claim. A source that lies about its key gains no more than a stranger has.
   * Bound: `sourcesMax` (1024); the oldest makes room.
   */
  readonly #keys = new Map<string, PublicKey>();
  readonly #asked = new RecentActions(learnAgainMs, sourcesMax);

  /** `reach` says which sources may be in a private network: strangers chose the addresses of most. */
  constructor(network: Network, reach: Reach | undefined) {
    this.#network = network;
    this.#reach = reach;
  }

  /** Returns the key of a source. If it is not known, returns `undefined` and asks the source for it. */
  keyOf(source: string): PublicKey | undefined {
    const writer = this.#network.writers.find(({ http }) => http === source);
    const key = writer?.nodeKey ?? this.#keys.get(source);
    if (key === undefined) this.#learn(source);
    return key;
  }

  #learn(source: string): void {
    if (this.#asked.begin(source) !== "new") return;
    const asked = { timeoutMs: 5000, reach: this.#reach };
    void askFields(`${source}/.smalti/status.json`, asked).then(
      ({ nodeKey }) => {
        if (isPublicKey(nodeKey)) this.#keep(source, nodeKey);
      },
      // Until a later call of `keyOf` asks again, the source counts as unconvicted.
      () => undefined,
    );
  }

  #keep(source: string, key: PublicKey): void {
    this.#keys.set(source, key);
    for (const oldest of this.#keys.keys())
      if (this.#keys.size > sourcesMax) this.#keys.delete(oldest);
  }
}
