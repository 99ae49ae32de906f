import { type DelegatedEffect, HostLoop } from "../../src/app/host/loop/index.ts";
import {
  type FollowerEffect,
  FollowerHost,
  type FollowerInput,
} from "../../src/core/replica/index.ts";
import { failOnSkip } from "../kernel/no-skips.ts";
import { SimHost } from "./sim-host.ts";

const pollMs = 500;

/** A reader: polls random hosts, verifies and executes the commits that they return, and compares the roots. */
export class SimReader extends SimHost {
  #host: FollowerHost | undefined;
  #loop: HostLoop<FollowerInput, FollowerEffect> | undefined;
  /** Called once the host has processed the current response. */
  #onProcessed: () => void = () => undefined;

  get machine(): FollowerHost | undefined {
    return this.#host;
  }

  get lastIndex(): number {
    return this.#host?.lastCommit.index ?? 0;
  }

  protected async start(incarnation: number): Promise<void> {
    const { network, signatures } = this.world;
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
      verifier: signatures.verifier,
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
    this.#pollLater(incarnation);
  }

  protected override stopRunning(): void {
    void this.#loop?.stop();
    this.#loop = undefined;
    this.#host = undefined;
    this.store = undefined;
    this.#onProcessed();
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
      case "commits-processed":
        if (effect.fault !== undefined)
          this.world.sometimes(`a source refused: ${effect.fault.code}`);
        return this.#onProcessed();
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

  /** Schedules the next poll: at once after new commits, since there may be more. */
  #pollLater(incarnation: number, hadCommits = false): void {
    this.later(hadCommits ? 0 : pollMs, () => {
      const before = this.lastIndex;
      void this.#poll(incarnation).then(() => {
        if (incarnation === this.incarnation) this.#pollLater(incarnation, this.lastIndex > before);
      });
    });
  }

  async #poll(incarnation: number): Promise<void> {
    const bytes = await this.world.fetchCommits(this, this.lastIndex, this.head?.due.size ?? 0);
    const host = this.#host;
    if (bytes === undefined || incarnation !== this.incarnation || host === undefined) return;
    const response = this.decodeFollowResponse(bytes);
    if (response === undefined) return this.world.sometimes("an unreadable answer refused");
    await new Promise<void>((done) => {
      this.#onProcessed = done;
      this.#loop?.push({ type: "commits", source: "a neighbour", ...response });
    });
  }
}
