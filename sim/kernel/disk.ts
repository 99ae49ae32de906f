import { constants } from "node:fs";
import { dirname, normalize } from "node:path";
import type { Prng } from "../../src/core/base/index.ts";
import type { FileSystem, OpenFile } from "../../src/io/ports/index.ts";

const sectorBytes = 512;

/** A file as the running program sees it, and the part of it that is durable. */
interface Content {
  bytes: Buffer;
  size: number;
  durable: Buffer;
  durableSize: number;
  /** Smallest size since the last sync. If a truncation survives a power cut, only this many durable bytes remain. */
  minSize: number;
  /** Sectors written since the last sync. */
  readonly dirty: Set<number>;
}

/** Faults of one disk operation. A misdirected write lands elsewhere in its file and reports success. */
export const diskFaults = [
  "crash-before",
  "crash-after",
  "eio",
  "enospc",
  "short",
  "misdirected",
] as const;

export interface DiskPlan {
  /** Which operation fails, counted from now on: 1 is the next. */
  readonly step: number;
  readonly what: (typeof diskFaults)[number];
}

/** How an operation proceeds. */
type Outcome = "go" | "short" | "misdirected" | "then-crash" | "dead";

function ioError(code: string, path: string): Error {
  return Object.assign(new Error(`${code}: ${path}`), { code, syscall: "sim" });
}

function grow(bytes: Buffer, size: number): Buffer {
  if (size <= bytes.length) return bytes;
  const larger = Buffer.alloc(Math.max(size, 2 * bytes.length, 4096));
  bytes.copy(larger);
  return larger;
}

function createContent(bytes: Buffer): Content {
  return {
    bytes: Buffer.from(bytes),
    size: bytes.length,
    durable: Buffer.from(bytes),
    durableSize: bytes.length,
    minSize: bytes.length,
    dirty: new Set(),
  };
}

/**
 * A promise that never settles, for a crashed process. Every call creates one: a shared one would keep finished worlds
 * in memory.
 */
function never(): Promise<never> {
  return new Promise(() => undefined);
}

/**
 * A disk that distinguishes written from durable data. A power cut keeps an arbitrary subset of the unsynced sectors
 * and names. Reads and writes take no time, syncs do.
 */
export class SimDisk implements FileSystem {
  readonly #files = new Map<string, Content>();
  /** Durable names and their files. */
  readonly #durableNames = new Map<string, Content>();
  readonly #directories = new Set<string>();
  readonly #syncDelay: () => Promise<void>;
  #generation = 0;
  #steps = 0;
  #plan: DiskPlan | undefined;
  /** Syncs of files report success and do nothing. */
  isLying = false;
  /** Called when the planned fault happens. */
  onFault: () => void = () => undefined;
  /** Called when a planned crash is due. The process must die at once. */
  onCrash: () => void = () => undefined;
  onOutside: (path: string) => void = () => undefined;

  constructor(syncDelay: () => Promise<void>) {
    this.#syncDelay = syncDelay;
  }

  /** Operations so far that wrote or synced something. A crash matrix plans a fault for each of them. */
  get steps(): number {
    return this.#steps;
  }

  plan(plan: DiskPlan | undefined): void {
    this.#plan = plan && { ...plan, step: this.#steps + plan.step };
  }

  /** Ends all faults. Lost data stays lost. */
  heal(): void {
    this.#plan = undefined;
    this.isLying = false;
  }

  /** Counts an operation and returns how it proceeds. Throws if the planned fault is an I/O error. */
  #step(path: string, generation: number): Outcome {
    if (generation !== this.#generation) return "dead";
    const plan = this.#plan;
    if (plan === undefined || ++this.#steps !== plan.step) {
      if (plan === undefined) this.#steps++;
      return "go";
    }
    this.#plan = undefined;
    this.onFault();
    switch (plan.what) {
      case "crash-before":
        this.onCrash();
        return "dead";
      case "crash-after":
        return "then-crash";
      case "short":
      case "misdirected":
        return plan.what;
      default:
        throw ioError(plan.what.toUpperCase(), path);
    }
  }

  async #runStep<T>(path: string, generation: number, work: (outcome: Outcome) => T): Promise<T> {
    const outcome = this.#step(path, generation);
    if (outcome === "dead") return never();
    const result = work(outcome);
    if (outcome !== "then-crash") return result;
    this.onCrash();
    return never();
  }

  // ── file system ──

  /** Throws for a path outside the data and key directories. The host may catch that, so its world is told too. */
  #checkPath(path: string): void {
    if (/^\/(data|keys)(\/|$)/.test(normalize(path))) return;
    this.onOutside(path);
    throw new Error(`${path} is outside the data and key directories of a host`);
  }

  async open(path: string, flags: number): Promise<OpenFile> {
    this.#checkPath(path);
    const generation = this.#generation;
    let content = this.#files.get(path);
    if (content === undefined && (flags & constants.O_CREAT) === 0) throw ioError("ENOENT", path);
    if (content !== undefined && (flags & constants.O_EXCL) !== 0) throw ioError("EEXIST", path);
    if (content === undefined) {
      content = createContent(Buffer.alloc(0));
      const fresh = content;
      await this.#runStep(path, generation, () => this.#files.set(path, fresh));
    }
    const file = this.#handle(path, content, generation);
    if ((flags & constants.O_TRUNC) !== 0 && content.size > 0) await file.truncate(0);
    return file;
  }

  #handle(path: string, content: Content, generation: number): OpenFile {
    const write = (parts: readonly Uint8Array[], position: number): Promise<number> =>
      this.#runStep(path, generation, (outcome) => writeAt(content, parts, { position, outcome }));
    return {
      read: async (into, offset, length, position) => {
        if (generation !== this.#generation) return never();
        const available = Math.max(0, Math.min(length, content.size - position));
        content.bytes.copy(into, offset, position, position + available);
        return { bytesRead: available };
      },
      write: async (bytes, offset, length, position) => ({
        bytesWritten: await write([bytes.subarray(offset, offset + length)], position),
      }),
      writev: async (parts, position) => ({ bytesWritten: await write(parts, position) }),
      truncate: (length) =>
        this.#runStep(path, generation, () => {
          content.bytes.fill(0, length, content.size);
          for (let i = Math.floor(length / sectorBytes); i * sectorBytes < content.size; i++)
            content.dirty.add(i);
          content.size = length;
          content.minSize = Math.min(content.minSize, length);
        }),
      stat: async () => ({ size: content.size }),
      verifyPath: () => undefined,
      datasync: async () => {
        const image = captureUnsynced(content);
        await this.#syncDelay();
        await this.#runStep(path, generation, () => {
          if (!this.isLying) completeSync(content, image);
        });
      },
      close: async () => undefined,
    };
  }

  async mkdir(path: string): Promise<void> {
    this.#checkPath(path);
    this.#directories.add(path);
  }

  async readdir(path: string): Promise<readonly string[]> {
    if (path !== "/") this.#checkPath(path);
    if (path !== "/" && !this.#directories.has(path)) throw ioError("ENOENT", path);
    const names = [...this.#files.keys(), ...this.#directories].filter(
      (name) => dirname(name) === path && name !== path,
    );
    return names.map((name) => name.slice(path.length + 1)).sort();
  }

  async unlink(path: string): Promise<void> {
    this.#checkPath(path);
    if (!this.#files.has(path)) throw ioError("ENOENT", path);
    await this.#runStep(path, this.#generation, () => this.#files.delete(path));
  }

  async rename(from: string, to: string): Promise<void> {
    this.#checkPath(to);
    const content = this.#files.get(from);
    if (content === undefined) throw ioError("ENOENT", from);
    await this.#runStep(to, this.#generation, () => {
      this.#files.delete(from);
      // A power cut may undo the replacement, but never leaves one file under both names.
      this.#durableNames.delete(from);
      this.#files.set(to, content);
    });
  }

  async syncDirectory(path: string): Promise<void> {
    const generation = this.#generation;
    const current = new Map([...this.#files].filter(([name]) => dirname(name) === path));
    await this.#syncDelay();
    await this.#runStep(path, generation, () => {
      for (const name of this.#durableNames.keys())
        if (dirname(name) === path && !current.has(name)) this.#durableNames.delete(name);
      for (const [name, content] of current) this.#durableNames.set(name, content);
    });
  }

  // ── crashes, damage and backups ──

  /** Ends the process. Its pending operations never complete. */
  kill(): void {
    this.#generation++;
    this.#plan = undefined;
  }

  /** Cuts the power. Unsynced sectors, truncations and names survive or not, at random. */
  powerCut(random: Prng): void {
    this.kill();
    for (const [name, content] of this.#files) {
      if (!this.#durableNames.has(name) && random.chance(0.5))
        this.#durableNames.set(name, content);
    }
    for (const name of [...this.#durableNames.keys()])
      if (!this.#files.has(name) && random.chance(0.5)) this.#durableNames.delete(name);
    this.#files.clear();
    for (const [name, content] of this.#durableNames) {
      applyPowerCut(content, random);
      this.#files.set(name, content);
    }
  }

  /** Permanently removes `path` and everything below it. */
  remove(path: string): void {
    this.#directories.delete(path);
    for (const name of [...this.#files.keys()]) {
      if (name !== path && !name.startsWith(`${path}/`)) continue;
      this.#files.delete(name);
      this.#durableNames.delete(name);
    }
  }

  /** Flips a random bit in one of the files whose names contain `part`. Returns false if there is none. */
  rot(part: string, random: Prng): boolean {
    const files = [...this.#files].filter(([name, { size }]) => name.includes(part) && size > 0);
    const content = files[random.below(Math.max(1, files.length))]?.[1];
    if (content === undefined) return false;
    const offset = random.below(content.size);
    content.bytes[offset] = (content.bytes[offset] ?? 0) ^ (1 << random.below(8));
    content.durable = Buffer.from(content.bytes.subarray(0, content.size));
    content.durableSize = content.size;
    content.minSize = content.size;
    return true;
  }

  /** The size of all files in a directory. */
  bytesIn(directory: string): number {
    const files = [...this.#files].filter(([path]) => path.startsWith(`${directory}/`));
    return files.reduce((sum, [, { size }]) => sum + size, 0);
  }

  /** Copies everything that is durable. */
  backup(): ReadonlyMap<string, Buffer> {
    return new Map(
      [...this.#durableNames].map(([name, { durable, durableSize }]) => [
        name,
        Buffer.from(durable.subarray(0, durableSize)),
      ]),
    );
  }

  restore(backup: ReadonlyMap<string, Buffer>): void {
    this.kill();
    this.#files.clear();
    this.#durableNames.clear();
    for (const [name, bytes] of backup) {
      const content = createContent(bytes);
      this.#files.set(name, content);
      this.#durableNames.set(name, content);
    }
  }
}

function writeAt(
  content: Content,
  parts: readonly Uint8Array[],
  { position, outcome }: { readonly position: number; readonly outcome: Outcome },
): number {
  const requested = Buffer.concat(parts);
  const bytes =
    outcome === "short" ? requested.subarray(0, Math.max(0, requested.length - 5)) : requested;
  const offset = outcome === "misdirected" ? Math.max(0, position - sectorBytes) : position;
  content.bytes = grow(content.bytes, Math.max(position, offset) + bytes.length);
  bytes.copy(content.bytes, offset);
  content.size = Math.max(content.size, position + bytes.length);
  const end = offset + bytes.length;
  for (let i = Math.floor(offset / sectorBytes); i * sectorBytes < end; i++) content.dirty.add(i);
  return bytes.length;
}

/** What a sync makes durable: the size when it began, and the sectors written until then. */
interface SyncImage {
  readonly size: number;
  readonly sectors: ReadonlyMap<number, Buffer>;
}

function sectorOf({ bytes, size }: { bytes: Buffer; size: number }, i: number): Buffer {
  return bytes.subarray(i * sectorBytes, Math.min((i + 1) * sectorBytes, size));
}

function captureUnsynced(content: Content): SyncImage {
  const sectors = new Map<number, Buffer>();
  for (const i of content.dirty) sectors.set(i, Buffer.from(sectorOf(content, i)));
  return { size: content.size, sectors };
}

/** Completes a sync. Sectors that changed in the meantime stay unsynced. */
function completeSync(content: Content, { size, sectors }: SyncImage): void {
  content.durable = grow(content.durable, size).fill(0, size, content.durableSize);
  content.durableSize = size;
  content.minSize = Math.min(size, content.size);
  for (const [i, sector] of sectors) {
    sector.copy(content.durable, i * sectorBytes);
    if (sectorOf(content, i).equals(sector)) content.dirty.delete(i);
  }
}

/**
 * Applies a power cut to a file: all unsynced sectors survive, none, the first ones, or a random subset. A truncation
 * survives or not, independently of the sectors: a file that was rewritten may be empty.
 */
function applyPowerCut(content: Content, random: Prng): void {
  const { dirty, size, durableSize, minSize } = content;
  const isTruncated = minSize < durableSize && random.chance(0.5);
  const durable = content.durable.subarray(0, isTruncated ? minSize : durableSize);
  const fate = random.below(4);
  const sectors = [...dirty].sort((a, b) => a - b);
  const tornAt = random.below(sectors.length + 1);
  const survives = (i: number): boolean => {
    if (fate === 0) return false;
    if (fate === 1) return true;
    return fate === 2 ? i < tornAt : random.chance(0.5);
  };
  const surviving = sectors.filter((_, i) => survives(i));
  const newSize = Math.max(
    durable.length,
    ...surviving.map((i) => Math.min(size, (i + 1) * sectorBytes)),
  );
  const remaining = Buffer.alloc(newSize);
  durable.copy(remaining);
  for (const i of surviving)
    content.bytes.copy(
      remaining,
      i * sectorBytes,
      i * sectorBytes,
      Math.min(size, (i + 1) * sectorBytes),
    );
  content.bytes = remaining;
  content.size = remaining.length;
  content.durable = Buffer.from(remaining);
  content.durableSize = remaining.length;
  content.minSize = remaining.length;
  dirty.clear();
}
