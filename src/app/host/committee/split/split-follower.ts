import type { Author, PublicKey } from "../../../../core/base/index.ts";
import type { Network } from "../../../../core/committee/index.ts";
import type { Verifier } from "../../../../core/crypto/index.ts";
import { type LoadedKey, replaceFile } from "../../../../io/files/index.ts";
import type { Notifier } from "../../../shared/async/index.ts";
import { every, type Service } from "../../../shared/async/index.ts";
import { withSplit } from "../../../shared/genesis/index.ts";
import type { WriterRole } from "../../loop/index.ts";
import { type HostStore, readHops, storeSplit } from "../../store/index.ts";
import { SplitReachedError } from "../hops.ts";
import { fetchSplitGroups } from "./split-groups.ts";

/** Interval at which a host that joined a new group polls for the founding document of that group, milliseconds. */
const pollEveryMs = 3000;

interface SplitFollowerDeps {
  readonly network: Network;
  readonly verifier: Verifier;
  readonly nodeKey: LoadedKey;
  readonly genesisFile: string;
  readonly genesisText: string;
  readonly store: HostStore;
  readonly notifier: Notifier;
  readonly writer: Pick<WriterRole, "hasLeft">;
  readonly fatal: (error: unknown) => void;
}

/** Moves a writer into the group that it joined, once all members of the group have founded it. */
export class SplitFollower implements Service {
  readonly #deps: SplitFollowerDeps;

  constructor(deps: SplitFollowerDeps) {
    this.#deps = deps;
  }

  start(signal: AbortSignal): void {
    void every(pollEveryMs, signal, () => this.#poll());
  }

  async #poll(): Promise<void> {
    const { network, nodeKey, writer } = this.#deps;
    if (!writer.hasLeft) return;
    for (const { http, nodeKey: key } of network.writers) {
      const document = key === nodeKey.publicKey ? undefined : await this.#fetchOwnGroup(http);
      if (document !== undefined) return this.follow(document, true);
    }
  }

  /** Fetches the founding document of this host's new group from a server. */
  async #fetchOwnGroup(http: string): Promise<Uint8Array | undefined> {
    const { network, nodeKey } = this.#deps;
    const keyOf = (author: Author): PublicKey | undefined => network.writers[author]?.nodeKey;
    const groups = await fetchSplitGroups(http, this.#deps);
    return groups.find(({ members }) =>
      members.some((member) => keyOf(member) === nodeKey.publicKey),
    )?.wire;
  }

  /**
   * Stores the founding document of a group. If this host is a member, its genesis names the group from now on, and the
   * host must restart.
   */
  async follow(wire: Uint8Array, isMine: boolean): Promise<void> {
    const { network, store, notifier, genesisFile, genesisText, fatal } = this.#deps;
    try {
      if (storeSplit(store.state, wire)) notifier.notify();
      if (!isMine) return;
      const hops = [...readHops(store.state, network)];
      await replaceFile(genesisFile, withSplit(genesisText, wire, hops), { mode: 0o644 });
      await store.state.flushed();
      fatal(new SplitReachedError());
    } catch (error) {
      fatal(error);
    }
  }
}
