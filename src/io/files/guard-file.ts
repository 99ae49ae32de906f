import { constants } from "node:fs";
import { dirname } from "node:path";
import { messageOf } from "../../core/base/index.ts";
import {
  encode,
  exactBytes,
  fields,
  natural,
  read,
  require,
  type Shape,
} from "../../core/codec/index.ts";
import { sha256Bytes } from "../../core/crypto/index.ts";
import { type FileSystem, type OpenFile, StorageError } from "../ports/index.ts";
import { nodeFiles, writeFully } from "./durable.ts";

/**
 * The content of the guard, the last-signed record that prevents double signing: the newest round and checkpoint that
 * this host signed.
 */
export interface GuardRow {
  readonly round: number;
  /**
   * Whether the host may have signed more than this. If so, it must query other writers before it signs again (`dag.md`
   * §12).
   */
  readonly isReturning: boolean;
  readonly checkpointSize: number;
  readonly checkpointRoot: Uint8Array;
}

const slotBytes = 512;
const emptyRecord: GuardRow = {
  round: 0,
  isReturning: false,
  checkpointSize: 0,
  checkpointRoot: new Uint8Array(32),
};

interface Slot {
  readonly sequence: number;
  readonly row: GuardRow;
}

const slotShape: Shape<Slot> = (value, what) => {
  const [sequence, round, size, root, isReturning] = fields(5)(value, what);
  require(typeof isReturning === "boolean", `${what}.isReturning is a boolean`);
  const row = {
    round: natural()(round, `${what}.round`),
    checkpointSize: natural()(size, `${what}.size`),
    checkpointRoot: exactBytes(32)(root, `${what}.root`),
    isReturning,
  };
  return { sequence: natural()(sequence, `${what}.sequence`), row };
};

/** Encodes a slot: length u16, body, SHA-256 of the body, padding. */
function encodeSlot({ sequence, row }: Slot): Buffer {
  const { round, checkpointSize, checkpointRoot, isReturning } = row;
  const body = encode([sequence, round, checkpointSize, checkpointRoot, isReturning]);
  const slot = Buffer.alloc(slotBytes);
  slot.writeUInt16BE(body.length, 0);
  slot.set(body, 2);
  slot.set(sha256Bytes(body), 2 + body.length);
  return slot;
}

function decodeSlot(slot: Buffer): Slot | undefined {
  const length = slot.readUInt16BE(0);
  if (length + 34 > slotBytes) return undefined;
  const body = slot.subarray(2, 2 + length);
  if (Buffer.compare(slot.subarray(2 + length, 34 + length), sha256Bytes(body)) !== 0)
    return undefined;
  const decoded = read(body, slotShape, "guard");
  return decoded.ok ? decoded.value : undefined;
}

/**
 * An opened guard. `isWhole` is false if the file was missing or damaged, or if its record is flagged as possibly
 * incomplete.
 */
export interface OpenedGuard {
  readonly guard: GuardFile;
  readonly row: GuardRow;
  readonly isWhole: boolean;
}

/** Creates the guard for a new key, which has signed nothing yet. */
export async function createGuard(path: string, files: FileSystem = nodeFiles): Promise<void> {
  const flags = constants.O_WRONLY | constants.O_CREAT | constants.O_EXCL;
  const handle = await files.open(path, flags);
  try {
    const slots = [0, 1].map((sequence) => encodeSlot({ sequence, row: emptyRecord }));
    await writeFully(handle, slots, 0);
    await handle.datasync();
  } finally {
    await handle.close();
  }
  await files.syncDirectory(dirname(path));
}

/** Opens a guard. If it is missing, creates an empty one and reports `isWhole` as false. */
export async function openGuard(path: string, files: FileSystem = nodeFiles): Promise<OpenedGuard> {
  const handle = await files.open(path, constants.O_RDWR | constants.O_CREAT);
  return readGuard(path, handle, files).catch(async (error: unknown) => {
    await handle.close();
    throw error;
  });
}

async function readGuard(path: string, handle: OpenFile, files: FileSystem): Promise<OpenedGuard> {
  const content = Buffer.alloc(2 * slotBytes);
  const { bytesRead } = await handle.read(content, 0, content.length, 0);
  const slots = [
    decodeSlot(content.subarray(0, slotBytes)),
    decodeSlot(content.subarray(slotBytes)),
  ];
  const newest = slots.reduce(
    (a, b) => ((b?.sequence ?? -1) > (a?.sequence ?? -1) ? b : a),
    undefined,
  );
  const isWhole =
    bytesRead === content.length &&
    slots.every((slot) => slot !== undefined) &&
    newest?.row.isReturning === false;
  if (bytesRead < content.length) await handle.truncate(2 * slotBytes);
  await files.syncDirectory(dirname(path));
  return {
    guard: new GuardFile(path, handle, {
      sequence: newest?.sequence ?? 1,
      isDamaged: slots.includes(undefined),
    }),
    row: newest?.row ?? emptyRecord,
    isWhole,
  };
}

/**
 * The file of the guard (last-signed record). Its two slots are written alternately, so a torn write leaves the
 * previous record intact.
 */
export class GuardFile {
  readonly #path: string;
  readonly #handle: OpenFile;
  #sequence: number;
  /** Whether a slot was invalid when the file was opened, and may still be. */
  #isDamaged: boolean;
  #failure: StorageError | undefined;

  constructor(
    path: string,
    handle: OpenFile,
    { sequence, isDamaged }: { readonly sequence: number; readonly isDamaged: boolean },
  ) {
    this.#isDamaged = isDamaged;
    this.#path = path;
    this.#handle = handle;
    this.#sequence = sequence;
  }

  /** Writes a record durably. After one failure all later calls fail too. */
  async write(row: GuardRow): Promise<void> {
    if (this.#failure !== undefined) throw this.#failure;
    this.#sequence++;
    const slot = encodeSlot({ sequence: this.#sequence, row });
    try {
      await writeFully(this.#handle, [slot], (this.#sequence % 2) * slotBytes);
      await this.#handle.datasync();
    } catch (error) {
      const reason = messageOf(error);
      this.#failure = new StorageError(
        "STORAGE_GUARD_FAILED",
        `cannot write ${this.#path}: ${reason}`,
        { cause: error },
      );
      throw this.#failure;
    }
    if (!this.#isDamaged || row.isReturning) return;
    // With an invalid slot, the next start would recover again.
    this.#isDamaged = false;
    await this.write(row);
  }

  async close(): Promise<void> {
    await this.#handle.close();
  }
}
