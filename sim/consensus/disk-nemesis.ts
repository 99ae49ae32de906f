import type { Prng } from "../../src/core/base/index.ts";
import type { SimWriter } from "./host.ts";
import type { Trouble } from "./plan.ts";
import type { World } from "./world.ts";

/**
 * Injects disk faults and mistakes of operators. A writer that loses data counts as one of the f faults, and their
 * number stays within f.
 */
export class DiskNemesis {
  readonly #world: World;
  readonly #random: Prng;
  /** Writers whose disks may lose synced data. Together with the cheaters they are at most f. */
  readonly #mayLose: readonly SimWriter[];
  readonly #backups = new Map<
    string,
    { files: ReadonlyMap<string, Buffer>; state: ReadonlyMap<string, Uint8Array> }
  >();

  constructor(world: World, random: Prng) {
    this.#world = world;
    this.#random = random;
    const { f } = world.network.faults;
    this.#mayLose = random
      .shuffled(world.honestWriters)
      .slice(0, Math.max(0, f - world.plan.corrupt.size));
  }

  #did(what: string, host: SimWriter): void {
    this.#world.note("trouble", host.id, what);
  }

  #one<T>(items: readonly T[]): T | undefined {
    return items[this.#random.below(Math.max(1, items.length))];
  }

  harm(trouble: Trouble): void {
    if (trouble === "disk-errors") this.#failDisk(this.#one(this.#world.honestWriters));
    else this.#harmDisk(trouble, this.#one(this.#mayLose));
  }

  /** Makes a disk operation fail, which stops the host. The operator repairs the disk and starts the host again. */
  #failDisk(host: SimWriter | undefined): void {
    if (host === undefined) return;
    const world = this.#world;
    const what = this.#one(["eio", "enospc", "short"] as const) ?? "eio";
    world.blameDisk(host, "failed");
    host.disk.plan({ step: 1 + this.#random.below(20), what });
    this.#did(`disk: ${what}`, host);
    world.scheduler.after(3000 + this.#random.below(5000), () => {
      host.disk.plan(undefined);
      if (host.halted !== undefined) world.sometimes("started again after a disk error");
      void host.boot();
    });
  }

  /** Makes a trouble that uses up one of the f faults: synced data is lost, or an identity runs twice. */
  #harmDisk(trouble: Trouble, host: SimWriter | undefined): void {
    if (host === undefined) return;
    const world = this.#world;
    switch (trouble) {
      case "backups":
        world.blameDisk(host, "forgot");
        return this.#backup(host);
      case "doubles":
        if (!host.isHonest) return;
        this.#did("started a second time elsewhere", host);
        world.sometimes("started twice");
        return world.double(host);
      case "lying-syncs":
        world.blameDisk(host, "forgot");
        this.#did("syncs do nothing", host);
        host.disk.isLying = true;
        this.#restartLater(host, 1000 + this.#random.below(4000));
        // It cannot know that its record of what it signed is gone. As with an old backup, it may sign a round twice.
        host.isHonest = false;
        return;
      case "misdirections":
        world.blameDisk(host, "lost");
        this.#did("a write lands elsewhere", host);
        host.disk.plan({ step: 1 + this.#random.below(20), what: "misdirected" });
        return this.#restartLater(host, 1000 + this.#random.below(4000));
      case "rot":
        world.blameDisk(host, "lost");
        this.#did("a bit rots", host);
        host.crash("power");
        host.disk.rot(this.#one(["log/", "guard"]) ?? "log/", this.#random);
        return this.#restartLater(host, 0);
      default:
        return this.#wipe(host);
    }
  }

  /** Erases the disk, or only the log. In that case the guard still tells the host that it may not sign. */
  #wipe(host: SimWriter): void {
    const isGuardLeft = this.#random.chance(0.5);
    this.#world.blameDisk(host, isGuardLeft ? "lost" : "forgot");
    this.#did(isGuardLeft ? "log lost" : "disk lost", host);
    host.crash("power");
    if (isGuardLeft) host.disk.remove("/data/log");
    else host.loseAll();
    this.#restartLater(host, 0);
  }

  /** Cuts the power and starts the host again. If it refuses its damaged disk, it gets an empty one. */
  #restartLater(host: SimWriter, afterMs: number): void {
    const { scheduler } = this.#world;
    scheduler.after(afterMs, () => {
      host.crash("power");
      host.disk.heal();
    });
    scheduler.after(afterMs + 200 + this.#random.below(3000), () => void host.boot());
    scheduler.after(afterMs + 4000, () => {
      if (host.halted !== undefined) this.#world.giveEmptyDisk(host);
    });
  }

  #backup(host: SimWriter): void {
    const kept = this.#backups.get(host.id);
    if (kept === undefined) {
      this.#backups.set(host.id, { files: host.disk.backup(), state: host.state.backup() });
      return this.#did("backup taken", host);
    }
    this.#backups.delete(host.id);
    host.crash("power");
    host.disk.restore(kept.files);
    host.state.restore(kept.state);
    this.#did("restored from the backup", host);
    this.#world.sometimes("restored from an old backup");
    host.isHonest = false;
    this.#world.scheduler.after(200 + this.#random.below(3000), () => void host.boot());
  }
}
