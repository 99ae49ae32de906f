import { BoundedSet, bytesText, type Digest, limits } from "../../core/base/index.ts";
import { diskSpace } from "../files/index.ts";
import { type BlobSpace, DiskFullError } from "../ports/index.ts";
import type { BlobVolumes } from "./blob-volumes.ts";
import { ioBytes } from "./checksums.ts";

/** The part of the reserve that change lists, snapshots and compaction may use. The log and the state keep the rest. */
const priorityShare = 3 / 4;
/** How long a reported shortage counts, milliseconds. A host retries more often than that. */
const shortageMs = 45_000;
/** How long a refused write counts, milliseconds: enough for an operator to react. */
const refusalMs = 86_400_000;

/** Files that are deleted when space is short. */
export interface Disposables {
  /** Bytes of all of them, also of those in use. */
  bytes(): Promise<number>;
  /** Deletes those that are not in use. It may stop after `bytes`. */
  dispose(bytes?: number): Promise<unknown>;
}

/** What a write needs. */
export interface Need {
  /** Bytes that are yet to be written. */
  readonly bytes: number;
  /** Whether it may use the reserve. */
  readonly hasPriority: boolean;
  /** Writes of the parts of one file each state what the whole file lacks, and count once. */
  readonly file?: string;
}

/** The bytes that a write may use on the disk of a directory. */
export function roomIn(directory: string, { hasPriority }: Pick<Need, "hasPriority">): number {
  const { freeBytes, reserveBytes } = diskSpace(directory);
  return freeBytes - (hasPriority ? 1 - priorityShare : 1) * reserveBytes;
}

/** Passes on the content of a write, and throws DISK_FULL once the rest no longer fits. */
export type Meter = (content: AsyncIterable<Uint8Array>) => AsyncIterable<Uint8Array>;

interface Reservation extends Omit<Need, "bytes"> {
  bytes: number;
}

/**
 * The gate for all writes of content. Each reserves what it has yet to write, and runs only while that fits beside
 * the smaller reservations. So a stalled upload blocks no smaller one, and of two that do not both fit, one finishes.
 */
export class DiskBudget implements BlobSpace {
  readonly #directory: string;
  readonly #disposables: Disposables;
  readonly #volumes: BlobVolumes | undefined;
  /** Bound: one per write in progress. */
  readonly #reservations = new Set<Reservation>();
  readonly #prioritised = new BoundedSet<Digest>(limits.pendingUpdatesMax, "oldest");
  #shortage: { readonly message: string; readonly atMs: number } | undefined;
  #failure = { code: "", atMs: Number.NEGATIVE_INFINITY };
  #refusedMs = Number.NEGATIVE_INFINITY;

  constructor(directory: string, disposables: Disposables, volumes?: BlobVolumes) {
    this.#volumes = volumes;
    this.#directory = directory;
    this.#disposables = disposables;
  }

  get availableBytes(): number {
    return this.#roomFor({ bytes: 0, hasPriority: false });
  }

  get problem(): string | undefined {
    const fault = this.#volumes?.fault;
    if (fault !== undefined) return fault.message;
    if (this.#shortage !== undefined && performance.now() < this.#shortage.atMs + shortageMs)
      return this.#shortage.message;
    const smallest = limits.packedBlobBytesMax;
    const room = this.availableBytes;
    return room < smallest ? this.#error(smallest, room).message : undefined;
  }

  get goneVolume(): string | undefined {
    return this.#volumes?.gone;
  }

  get writeError(): string | undefined {
    return performance.now() < this.#failure.atMs + shortageMs ? this.#failure.code : undefined;
  }

  get hasRefused(): boolean {
    return performance.now() < this.#refusedMs + refusalMs;
  }

  report({ message }: DiskFullError): void {
    this.#shortage = { message, atMs: performance.now() };
  }

  dispose(): Promise<unknown> {
    return this.#disposables.dispose();
  }

  prioritise(digest: Digest): void {
    this.#prioritised.add(digest);
  }

  hasPriority(digest: Digest): boolean {
    return this.#prioritised.has(digest);
  }

  async check(bytes: number): Promise<void> {
    if (bytes > 0) this.#volumes?.verify();
    if (bytes === 0 || bytes <= this.availableBytes) return;
    const room = (await this.#disposables.bytes()) + this.availableBytes;
    if (bytes > room) throw this.#error(bytes, room);
  }

  /** Runs a write under a reservation. Throws DISK_FULL. */
  async reserve<T>(need: Need, write: (meter: Meter) => Promise<T>): Promise<T> {
    this.#volumes?.verify();
    const reservation = { ...need };
    try {
      await this.#admit(reservation);
      return await write((content) => this.#meter(reservation, content));
    } catch (error) {
      // The content may come from a peer, which chooses the codes of its errors, but cannot name a system call.
      const { code = "", syscall } = (error ?? {}) as NodeJS.ErrnoException;
      if (
        syscall &&
        syscall !== "connect" &&
        /^(EIO|EROFS|EACCES|EPERM|EDQUOT|EFBIG|E[MN]FILE|ESTALE|ENOTDIR|EXDEV)$/.test(code)
      )
        this.#failure = { code, atMs: performance.now() };
      throw error;
    } finally {
      this.#reservations.delete(reservation);
    }
  }

  async *#meter(
    reservation: Reservation,
    content: AsyncIterable<Uint8Array>,
  ): AsyncGenerator<Uint8Array> {
    let uncheckedBytes = 0;
    for await (const piece of content) {
      if (uncheckedBytes >= ioBytes) {
        reservation.bytes = Math.max(0, reservation.bytes - uncheckedBytes);
        uncheckedBytes = 0;
        await this.#admit(reservation);
      }
      uncheckedBytes += piece.length;
      yield piece;
    }
  }

  async #admit(reservation: Reservation): Promise<void> {
    const { bytes } = reservation;
    if (bytes > 0 && bytes > this.#roomFor(reservation)) {
      // A write that cannot fit anyway must not cost others their progress.
      const room = (await this.#disposables.bytes()) + this.#roomFor(reservation);
      if (bytes > room) throw this.#error(bytes, room);
      await this.#disposables.dispose(bytes - this.#roomFor(reservation));
      const left = this.#roomFor(reservation);
      if (bytes > left) throw this.#error(bytes, left);
    }
    this.#reservations.add(reservation);
  }

  #roomFor(own: Reservation): number {
    let room = roomIn(this.#directory, own);
    if (own.hasPriority) return room;
    const counted = new Set([own.file ?? own]);
    for (const other of this.#reservations) {
      if (other.bytes > own.bytes || counted.has(other.file ?? other)) continue;
      counted.add(other.file ?? other);
      room -= other.bytes;
    }
    return room;
  }

  #error(neededBytes: number, room: number): DiskFullError {
    this.#refusedMs = performance.now();
    const [needed, left] = [neededBytes, Math.max(0, Math.floor(room))].map(bytesText);
    return new DiskFullError(
      `the disk is full: the content needs ${needed}, and the host has room for ${left}; its operator must add space, or free some; see: smalti check`,
    );
  }
}
