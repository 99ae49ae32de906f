import { type DelegatedEffect, HostLoop } from "../../src/app/host/loop/index.ts";
import {
  type FollowerEffect,
  FollowerHost,
  type FollowerInput,
} from "../../src/core/replica/index.ts";
import { failOnSkip } from "../kernel/no-skips.ts";
import { SimHost } from "./sim-host.ts";

const pollMs = 500;

/** A reader: polls random hosts, verifies and executes what they answer, and compares the roots. */
export class SimReader extends SimHost {
  #host: FollowerHost | undefined;
  #loop: HostLoop<FollowerInput, FollowerEffect> | undefined;
  /** Called once the host has processed the current answer. */
  #taken: () => void = () => undefined;

  get machine(): FollowerHost | undefined {
    return this.#host;
  }

  get lastIndex(): number {
    return this.#host?.lastCommit.index ?? 0;
  }

  protected async start(life: number): Promise<void> {
    const { network, signatures } = this.world;
    const { store } = await this.open();
    const recovery = await store.recover(network, {
      isGuardWhole: true,
      self: undefined,
      genesisFile: "genesis.json",
    });
    if (life !== this.life) return;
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
        if (life === this.life) this.#perform(effect, life);
      },
      onFatal: async (error) => {
        if (life === this.life) this.fatal(error);
      },
    });
    this.#loop.push({ type: "start" });
    this.#pollLater(life);
  }

  protected override stopRunning(): void {
    void this.#loop?.stop();
    this.#loop = undefined;
    this.#host = undefined;
    this.store = undefined;
    this.#taken();
  }

  #perform(effect: DelegatedEffect<FollowerEffect>, life: number): void {
    switch (effect.type) {
      case "changes-needed":
        return void this.bring(effect.changes).then((isHere) => {
          if (isHere && life === this.life) this.#loop?.push({ type: "changes-here" });
        });
      case "execution-paused":
        return this.#loop?.push({ type: "changes-here" });
      case "batches-needed":
        return void this.readBack(effect).then((batches) => {
          if (batches !== undefined && life === this.life)
            this.#loop?.push({ type: "batches", batches });
        });
      case "news-taken":
        if (effect.fault !== undefined)
          this.world.sometimes(`a source refused: ${effect.fault.code}`);
        return this.#taken();
      case "mirror":
        failOnSkip(effect.event);
        if (effect.event.type === "finished") this.told(effect.event);
        if (effect.event.type === "height") this.world.check.height(this, effect.event.record);
        if (effect.event.type === "convicted") this.convicted(effect.event.conviction);
        return;
      default:
        this.performShared(effect);
    }
  }

  /** Polls again: at once after news, since there may be more. */
  #pollLater(life: number, hadNews = false): void {
    this.later(hadNews ? 0 : pollMs, () => {
      const before = this.lastIndex;
      void this.#poll(life).then(() => {
        if (life === this.life) this.#pollLater(life, this.lastIndex > before);
      });
    });
  }

  async #poll(life: number): Promise<void> {
    const bytes = await this.world.news(this, this.lastIndex, this.head?.due.size ?? 0);
    const host = this.#host;
    if (bytes === undefined || life !== this.life || host === undefined) return;
    const news = this.readNews(bytes);
    if (news === undefined) return this.world.sometimes("an unreadable answer refused");
    await new Promise<void>((done) => {
      this.#taken = done;
      this.#loop?.push({ type: "news", source: "a neighbour", ...news });
    });
  }
}
