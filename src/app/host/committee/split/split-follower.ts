import type { Network } from "../../../../core/committee/index.ts";
import type { SplitGroup } from "../../../../core/split/index.ts";
import { type LoadedKey, replaceFile } from "../../../../io/files/index.ts";
import type { Notifier } from "../../../shared/async/index.ts";
import { withSplit } from "../../../shared/genesis/index.ts";
import { type HostStore, readHops, storeSplit } from "../../store/index.ts";
import { SplitReachedError } from "./split-reached-error.ts";

interface SplitFollowerDeps {
  readonly network: Network;
  readonly nodeKey: LoadedKey;
  readonly genesisFile: string;
  readonly genesisText: string;
  readonly store: HostStore;
  readonly notifier: Notifier;
  readonly fatal: (error: unknown) => void;
}

/** Moves a writer into the group that it joined, once all members of the group have founded it. */
export class SplitFollower {
  readonly #deps: SplitFollowerDeps;
  #isMoving = false;

  constructor(deps: SplitFollowerDeps) {
    this.#deps = deps;
  }

  /** Takes the groups that another host knows. This host follows the one that it has joined. */
  onGroups(groups: readonly SplitGroup[]): void {
    const { network, nodeKey } = this.#deps;
    const own = groups.find(({ members }) =>
      members.some((member) => network.writers[member]?.nodeKey === nodeKey.publicKey),
    );
    if (own !== undefined) void this.follow(own.wire, true);
  }

  /**
   * Stores the founding document of a group. If this host is a member, its genesis names the group from now on, and the
   * host must restart.
   */
  async follow(wire: Uint8Array, isMine: boolean): Promise<void> {
    const { network, store, notifier, genesisFile, genesisText, fatal } = this.#deps;
    try {
      if (storeSplit(store.state, wire)) notifier.notify();
      if (!isMine || this.#isMoving) return;
      this.#isMoving = true;
      const hops = [...readHops(store.state, network)];
      await replaceFile(genesisFile, withSplit(genesisText, wire, hops), { mode: 0o644 });
      await store.state.flushed();
      fatal(new SplitReachedError());
    } catch (error) {
      fatal(error);
    }
  }
}
