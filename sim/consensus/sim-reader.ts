import { type DelegatedEffect, HostLoop } from "../../src/app/host/loop/index.ts";
import {
  type FollowerEffect,
  FollowerHost,
  type FollowerInput,
} from "../../src/core/replica/index.ts";
import { failOnSkip } from "../kernel/no-skips.ts";
import { SimHost } from "./sim-host.ts";

/** A reader: follows other hosts, verifies and executes their commits, and compares the roots. */
export class SimReader extends SimHost {
  #host: FollowerHost | undefined;
  #loop: HostLoop<FollowerInput, FollowerEffect> | undefined;

  get machine(): FollowerHost | undefined {
    return this.#host;
  }

  get lastIndex(): number {
    return this.#host?.lastCommit.index ?? 0;
  }

  protected async start(incarnation: number): Promise<void> {
    const { network } = this.world;
    const { store } = await this.open();
    const recovery = await store.recover(network, {
      isGuardIntact: true,
      self: undefined,
      genesisFile: "genesis.json",
    });
    if (incarnation !== this.incarnation) return;
    this.store = store;
    this.#host = new FollowerHost({
      network,
      verifier: this.verifier,
      view: this.view,
      recovery,
    });
    this.#loop = new HostLoop({
      host: this.#host,
      store,
      clock: this.clock,
      perform: (effect) => {
        if (incarnation === this.incarnation) this.#perform(effect, incarnation);
      },
      onFatal: async (error) => {
        if (incarnation === this.incarnation) this.fatal(error);
      },
    });
    this.#loop.push({ type: "start" });
    const push = (input: FollowerInput): void => this.#loop?.push(input);
    this.startSync({ store, machine: this.#host, push, isWriter: false });
  }

  protected override stopRunning(): void {
    void this.#loop?.stop();
    this.#loop = undefined;
    this.#host = undefined;
    this.store = undefined;
  }

  #perform(effect: DelegatedEffect<FollowerEffect>, incarnation: number): void {
    switch (effect.type) {
      case "changes-needed":
        return void this.fetchChanges(effect.changes).then((isFetched) => {
          if (isFetched && incarnation === this.incarnation)
            this.#loop?.push({ type: "changes-stored" });
        });
      case "execution-paused":
        return this.#loop?.push({ type: "changes-stored" });
      case "batches-needed":
        return void this.readBack(effect).then((batches) => {
          if (batches !== undefined && incarnation === this.incarnation)
            this.#loop?.push({ type: "batches", batches });
        });
      case "mirror":
        failOnSkip(effect.event);
        if (effect.event.type === "finished") this.reportFinished(effect.event);
        if (effect.event.type === "height") this.world.check.height(this, effect.event.record);
        if (effect.event.type === "convicted") this.reportConviction(effect.event.conviction);
        return;
      default:
        this.performShared(effect);
    }
  }
}
