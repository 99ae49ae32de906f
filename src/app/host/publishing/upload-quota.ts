import type { Digest, PublicKey, Result } from "../../../core/base/index.ts";
import type { SignedUpdate } from "../../../core/mirror/index.ts";
import type { CheckPosition } from "./check-stored.ts";

/** An update that its publisher is uploading. */
export interface OpenUpload {
  /** Set while a check of its stored blobs is unfinished. */
  checkedUntil?: CheckPosition | undefined;
  readonly update: SignedUpdate;
  /** Whether only clients without the checks of repositories have opened it. */
  isOutdated: boolean;
  /** Digest → size of its blobs. Known once the change list is stored. */
  blobs: ReadonlyMap<Digest, number> | undefined;
  /**
   * Number of blobs before the first missing one. The publisher requests the missing blobs repeatedly, and the next
   * search starts at this index.
   */
  completeUntil: number;
  /** When a request last began or ended, milliseconds of the monotonic clock. */
  activeMs: number;
  /** Requests that are receiving content. */
  transfers: number;
  /** The running check of its change list. */
  admission?: Promise<Result<{ readonly blobs: number }>> | undefined;
}

/** Slots for updates that are being uploaded or wait to be ordered. */
const slotsMax = 256;

/** An update takes one more slot for every so many blobs. */
const blobsPerSlot = 16_384;

type SlotUser = Pick<OpenUpload, "update"> & { readonly blobs?: OpenUpload["blobs"] };

/**
 * Frees a slot for an update. The publisher with the most slots loses its open uploads, least recently used first.
 * Returns false if all slots belong to updates that wait to be ordered. A blob counts `weight` times.
 */
export function freeUploadSlot(
  open: Map<Digest, SlotUser>,
  ordered: ReadonlyMap<Digest, SlotUser>,
  weight = 1,
): boolean {
  const slotCount = ({ blobs }: SlotUser): number =>
    1 + Math.floor((weight * (blobs?.size ?? 0)) / blobsPerSlot);
  const slots = new Map<PublicKey, number>();
  let total = 0;
  for (const upload of [...open.values(), ...ordered.values()]) {
    const { publisher } = upload.update.record;
    slots.set(publisher, (slots.get(publisher) ?? 0) + slotCount(upload));
    total += slotCount(upload);
  }
  while (total >= slotsMax) {
    const victim = chooseVictim(open, slots);
    if (victim === undefined) return false;
    const [id, upload] = victim;
    const { publisher } = upload.update.record;
    open.delete(id);
    slots.set(publisher, (slots.get(publisher) ?? 0) - slotCount(upload));
    total -= slotCount(upload);
  }
  return true;
}

function chooseVictim(
  open: ReadonlyMap<Digest, SlotUser>,
  slots: ReadonlyMap<PublicKey, number>,
): readonly [Digest, SlotUser] | undefined {
  let victim: readonly [Digest, SlotUser] | undefined;
  let mostSlots = 0;
  for (const [id, upload] of open) {
    const publisherSlots = slots.get(upload.update.record.publisher) ?? 0;
    if (publisherSlots > mostSlots) [victim, mostSlots] = [[id, upload], publisherSlots];
  }
  return victim;
}

/** An upload that is silent for this long counts as abandoned when space is short, milliseconds. */
const idleMs = 120_000;

/** Closes the abandoned uploads. Their publishers can open them again. */
export function closeIdleUploads(open: Map<Digest, OpenUpload>): void {
  const nowMs = performance.now();
  for (const [id, { activeMs, transfers }] of open)
    if (transfers === 0 && nowMs > activeMs + idleMs) open.delete(id);
}
