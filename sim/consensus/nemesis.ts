import type { Prng } from "../../src/core/base/index.ts";
import { DiskNemesis } from "./disk-nemesis.ts";
import { clockErrorMax } from "./invariant-checker.ts";
import type { FaultKind } from "./plan.ts";
import type { SimWriter } from "./sim-writer.ts";
import type { World } from "./world.ts";

/**
 * The fault injector (Jepsen's term): causes the faults that the plan enables, within the fault budget, until the fault
 * phase ends.
 */
export class Nemesis {
  readonly #world: World;
  readonly #random: Prng;
  readonly #untilMs: number;
  readonly #disks: DiskNemesis;

  constructor(world: World, random: Prng, untilMs: number) {
    this.#world = world;
    this.#random = random;
    this.#untilMs = untilMs;
    this.#disks = new DiskNemesis(world, random);
  }

  start(): void {
    for (const kind of this.#world.plan.faultKinds) this.#repeat(kind);
  }

  #repeat(kind: FaultKind): void {
    const meanMs = meanIntervalsMs[kind];
    if (meanMs === undefined) return;
    this.#world.scheduler.after(meanMs * (0.3 + this.#random.below(1400) / 1000), () => {
      if (this.#world.scheduler.nowMs > this.#untilMs) return;
      this.#inject(kind);
      this.#repeat(kind);
    });
  }

  #note(text: string, host?: string): void {
    this.#world.note("trouble", host, text);
  }

  #pick<T>(items: readonly T[]): T | undefined {
    return items[this.#random.below(Math.max(1, items.length))];
  }

  #actions(): Readonly<Partial<Record<FaultKind, () => void>>> {
    const { honest, honestWriters } = this.#world;
    return {
      crashes: () => this.#crashAndRestart(this.#pick(honest), "kill"),
      "power-cuts": () => this.#crashAndRestart(this.#pick(honest), "power"),
      blackouts: () => this.#blackout(),
      pauses: () => this.#pause(this.#pick(honest)),
      partitions: () => this.#partition(),
      "one-way": () => this.#blockPairs(false),
      flapping: () => this.#blockPairs(true),
      swizzles: () => this.#swizzle(),
      storms: () => this.#changeDelays(),
      skew: () => this.#skew(this.#pick(honestWriters)),
    };
  }

  #inject(kind: FaultKind): void {
    const action = this.#actions()[kind];
    if (action === undefined) this.#disks.inject(kind);
    else action();
  }

  #blackout(): void {
    this.#note("power cut everywhere");
    for (const host of this.#world.honest) this.#crashAndRestart(host, "power", 500);
  }

  #changeDelays(): void {
    const { links } = this.#world;
    links.conditions = {
      ...links.conditions,
      delayMs: this.#pick([1, 20, 100, 300]) ?? 10,
      tail: this.#random.chance(0.5) ? 0.01 : 0,
    };
    this.#note(`delay ${links.conditions.delayMs} ms`);
  }

  #pause(host: World["honest"][number] | undefined): void {
    if (host === undefined) return;
    this.#note("paused", host.id);
    host.pause(100 + this.#random.below(8000));
  }

  /** Swizzle-clogging (FoundationDB): cuts hosts off one by one, and reconnects them one by one in another order. */
  #swizzle(): void {
    const { links, scheduler } = this.#world;
    const ids = this.#world.hosts.filter((host) => !host.id.endsWith("'")).map(({ id }) => id);
    const victims = this.#random.shuffled(ids).slice(0, 1 + this.#random.below(ids.length));
    this.#note(`clogged one by one: ${victims.join(" ")}`);
    const applyToLinks = (action: "block" | "unblock", id: string): void => {
      for (const other of ids) {
        if (other === id) continue;
        links[action](id, other);
        links[action](other, id);
      }
    };
    let atMs = 0;
    const scheduleEach = (action: "block" | "unblock", delayMaxMs: number): void => {
      for (const id of this.#random.shuffled(victims)) {
        atMs += this.#random.below(delayMaxMs);
        scheduler.after(atMs, () => applyToLinks(action, id));
      }
    };
    scheduleEach("block", 400);
    scheduleEach("unblock", 1500);
  }

  #crashAndRestart(
    host: World["honest"][number] | undefined,
    cause: "kill" | "power",
    delayMaxMs = 6000,
  ): void {
    if (host === undefined) return;
    this.#note(cause === "kill" ? "killed" : "power cut", host.id);
    host.crash(cause);
    const bootMs = 50 + this.#random.below(delayMaxMs);
    this.#world.scheduler.after(bootMs, () => void host.boot());
    if (cause === "power" && this.#world.plan.isPowerUnstable) this.#cutAgain(host, bootMs);
  }

  /** Cuts the power again at one of the first writes of the host, which repair the damage of the first cut. */
  #cutAgain(host: World["honest"][number], bootMs: number): void {
    host.disk.plan({ step: 1 + host.random.below(4), what: "crash-after" });
    this.#world.scheduler.after(bootMs + 1000, () => {
      if (!host.isUp) this.#world.sometimes("the power failed again during a start");
      void host.boot();
    });
  }

  #partition(): void {
    const { links, hosts } = this.#world;
    const ids = this.#random.shuffled(
      hosts.filter((host) => !host.id.endsWith("'")).map(({ id }) => id),
    );
    const shape = this.#random.below(4);
    const half = Math.ceil(ids.length / 2);
    const isSeparated = (a: number, b: number): boolean => {
      if (shape === 0) return a < half !== b < half;
      if (shape === 1) return a === 0 || b === 0;
      // A ring: only neighbours reach one another. A bridge: one host reaches both halves.
      if (shape === 2) return Math.abs(a - b) !== 1 && Math.abs(a - b) !== ids.length - 1;
      return a !== half && b !== half && a < half !== b < half;
    };
    this.#note(`partition: ${["halves", "one alone", "ring", "bridge"][shape]}`);
    const pairs: [string, string][] = [];
    for (const [i, a] of ids.entries())
      for (const [j, b] of ids.entries()) if (i !== j && isSeparated(i, j)) pairs.push([a, b]);
    for (const [a, b] of pairs) links.block(a, b);
    this.#world.scheduler.after(1000 + this.#random.below(9000), () => {
      for (const [a, b] of pairs) links.unblock(a, b);
    });
  }

  #blockPairs(isFlapping: boolean): void {
    const { links, writers } = this.#world;
    const [a, b] = this.#random.shuffled(writers.map(({ id }) => id));
    if (a === undefined || b === undefined) return;
    this.#note(isFlapping ? `the link to ${b} flaps` : `nothing goes to ${b}`, a);
    const flap = (times: number): void => {
      links.block(a, b);
      if (isFlapping) links.block(b, a);
      this.#world.scheduler.after(
        isFlapping ? 100 + this.#random.below(600) : 2000 + this.#random.below(6000),
        () => {
          links.unblock(a, b);
          links.unblock(b, a);
          if (isFlapping && times > 0)
            this.#world.scheduler.after(100 + this.#random.below(300), () => flap(times - 1));
        },
      );
    };
    flap(8);
  }

  /** Makes a writer's clock jump: it is then off by up to a minute and drifts by up to a tenth. */
  #skew(host: SimWriter | undefined): void {
    if (host === undefined) return;
    host.skewMs = this.#random.below(2 * clockErrorMax.skewMs + 1) - clockErrorMax.skewMs;
    host.drift = clockErrorMax.drift * ((this.#random.below(201) - 100) / 100);
    this.#note(`clock off by ${(host.skewMs / 1000).toFixed(0)} s`, host.id);
  }
}

/** Mean milliseconds between two faults of a kind. Clogs and cuts are missing: the network conditions cause them. */
const meanIntervalsMs: Readonly<Partial<Record<FaultKind, number>>> = {
  crashes: 4000,
  "power-cuts": 5000,
  blackouts: 12_000,
  partitions: 10_000,
  "one-way": 7000,
  flapping: 9000,
  storms: 8000,
  "disk-errors": 9000,
  wipes: 14_000,
  rot: 12_000,
  backups: 9000,
  skew: 4000,
  pauses: 6000,
  swizzles: 9000,
  "lying-syncs": 11_000,
  misdirections: 11_000,
  doubles: 20_000,
};
