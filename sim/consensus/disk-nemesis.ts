import type { Prng } from "../../src/core/base/index.ts";
import type { FaultKind } from "./plan.ts";
import type { SimWriter } from "./sim-writer.ts";
import type { World } from "./world.ts";

/**
 * Injects disk faults and operator mistakes. A writer that loses data counts as one of the f faults, and their number
 * stays within f.
 */
export class DiskNemesis {
  readonly #world: World;
  readonly #random: Prng;
  /** Writers whose disks may lose synced data. Together with the Byzantine writers they are at most f. */
  readonly #lossyWriters: readonly SimWriter[];
  readonly #backups = new Map<
    string,
    { files: ReadonlyMap<string, Buffer>; state: ReadonlyMap<string, Uint8Array> }
  >();

  constructor(world: World, random: Prng) {
    this.#world = world;
    this.#random = random;
    const { f } = world.network.faults;
    this.#lossyWriters = random
      .shuffled(world.honestWriters)
      .slice(0, Math.max(0, f - world.plan.corrupt.size));
  }

  #note(text: string, host: SimWriter): void {
    this.#world.note("trouble", host.id, text);
  }

  #pick<T>(items: readonly T[]): T | undefined {
    return items[this.#random.below(Math.max(1, items.length))];
  }

  inject(kind: FaultKind): void {
    if (kind === "disk-errors") this.#failDisk(this.#pick(this.#world.honestWriters));
    else this.#injectDataLoss(kind, this.#pick(this.#lossyWriters));
  }

  /** Makes a disk operation fail, which stops the host. The operator repairs the disk and starts the host again. */
  #failDisk(host: SimWriter | undefined): void {
    if (host === undefined) return;
    const world = this.#world;
    const what = this.#pick(["eio", "enospc", "short"] as const) ?? "eio";
    world.recordDiskFault(host, "failed");
    host.disk.plan({ step: 1 + this.#random.below(20), what });
    this.#note(`disk: ${what}`, host);
    world.scheduler.after(3000 + this.#random.below(5000), () => {
      host.disk.plan(undefined);
      if (host.halted !== undefined) world.sometimes("started again after a disk error");
      void host.boot();
    });
  }

  /** Injects a fault that uses up one of the f tolerated faults: synced data is lost, or an identity runs twice. */
  #injectDataLoss(kind: FaultKind, host: SimWriter | undefined): void {
    if (host === undefined) return;
    const world = this.#world;
    switch (kind) {
      case "backups":
        world.recordDiskFault(host, "forgot");
        return this.#backup(host);
      case "doubles":
        if (!host.isHonest) return;
        this.#note("started a second time elsewhere", host);
        world.sometimes("started twice");
        return world.startDuplicate(host);
      case "lying-syncs":
        world.recordDiskFault(host, "forgot");
        this.#note("syncs do nothing", host);
        host.disk.isLying = true;
        this.#restartLater(host, 1000 + this.#random.below(4000));
        // The host cannot know that its last-signed record is gone. As with an old backup, it may sign a round twice.
        host.isHonest = false;
        return;
      case "misdirections":
        world.recordDiskFault(host, "lost");
        this.#note("a write lands elsewhere", host);
        host.disk.plan({ step: 1 + this.#random.below(20), what: "misdirected" });
        return this.#restartLater(host, 1000 + this.#random.below(4000));
      case "rot":
        world.recordDiskFault(host, "lost");
        this.#note("a bit rots", host);
        host.crash("power");
        host.disk.rot(this.#pick(["log/", "guard"]) ?? "log/", this.#random);
        return this.#restartLater(host, 0);
      default:
        return this.#wipe(host);
    }
  }

  /**
   * Erases the disk, or only the write-ahead log. Then the guard (last-signed record) still tells the host that it may
   * not sign.
   */
  #wipe(host: SimWriter): void {
    const keepsGuard = this.#random.chance(0.5);
    this.#world.recordDiskFault(host, "lost");
    this.#note(keepsGuard ? "log lost" : "disk lost", host);
    host.crash("power");
    if (keepsGuard) host.disk.remove("/data/log");
    else host.wipeDisk();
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
      if (host.halted !== undefined) this.#world.replaceDisk(host);
    });
  }

  #backup(host: SimWriter): void {
    const backup = this.#backups.get(host.id);
    if (backup === undefined) {
      this.#backups.set(host.id, { files: host.disk.backup(), state: host.state.backup() });
      return this.#note("backup taken", host);
    }
    this.#backups.delete(host.id);
    host.crash("power");
    host.disk.restore(backup.files);
    host.state.restore(backup.state);
    this.#note("restored from the backup", host);
    this.#world.sometimes("restored from an old backup");
    host.isHonest = false;
    this.#world.scheduler.after(200 + this.#random.below(3000), () => void host.boot());
  }
}
