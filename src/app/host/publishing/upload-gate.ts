import { fail, limits, type Result } from "../../../core/base/index.ts";
import type { SignedUpdate } from "../../../core/mirror/index.ts";
import { FairLimiter, FairQueue, Quota } from "../../shared/async/index.ts";
import type { OpenUpload } from "./upload-quota.ts";

type Blobs = NonNullable<OpenUpload["blobs"]>;

/** The memory of one entry in the blobs of an upload, and the least that a transfer takes. */
const memoryBytes = { entry: 128, transferMin: 256 * 1024 };
/** The buffers of an ordinary upload must fit, however small the budget of a commit is. */
const weightMax = 4;
const scansAtOnce = { all: 4, perPayer: 2 };
/** Bound: it stays empty. */
const noBlobs: Blobs = new Map();

/** What one transfer may buffer. It has at most as many items as the update has blobs. */
function bufferBytes(blobs: Blobs): number {
  if (blobs.size > 64) return limits.uploadBatchBytes;
  const bytes = memoryBytes.transferMin + blobs.size * Math.max(0, ...blobs.values());
  return Math.min(limits.uploadBatchBytes, bytes);
}

/** Admits the work of all upload routes, and charges it to the publisher until it ends, even if the client has left. */
export class UploadGate {
  readonly #isPublic: (update: SignedUpdate) => boolean;
  readonly #weight: () => number;
  readonly #memory = new Quota<string>({
    own: limits.uploadMemoryBytesMax,
    all: 3 * limits.uploadMemoryBytesMax,
  });
  readonly #splices = new Quota<string>({ own: 8, all: 32 });
  readonly #scans = new FairLimiter(scansAtOnce.all);
  readonly #scansOfPayers = new FairQueue<string>(scansAtOnce.perPayer);
  /** The transfers that keep the blobs of an upload in memory, and who pays for those. Bound: `#memory`. */
  readonly #holders = new Map<
    Blobs,
    { readonly payer: string; readonly bytes: number; count: number }
  >();

  /** Anybody can replay a record that `isPublic`, so all those share one account. `weight`: see `quotaWeightOf`. */
  constructor(isPublic: (update: SignedUpdate) => boolean, weight: () => number = () => 1) {
    this.#weight = weight;
    this.#isPublic = isPublic;
  }

  payerOf(update: SignedUpdate): string {
    return this.#isPublic(update) ? "" : update.record.publisher;
  }

  /** Runs work that visits all blobs of an update, and never waits for its client. One payer never has all slots. */
  scan<T>(update: SignedUpdate, work: () => Promise<T>): Promise<T> {
    const payer = this.payerOf(update);
    return this.#scansOfPayers.run(payer, 1, () => this.#scans.run(payer, work));
  }

  /**
   * Like {@link transfer}, for a delta: a few bytes make this host read and hash a whole blob. After OVER_QUOTA, clients
   * send the blob itself.
   */
  async splice<T>(upload: OpenUpload, work: () => Promise<Result<T>>): Promise<Result<T>> {
    const payer = this.payerOf(upload.update);
    if (!this.#splices.reserve(payer, 1))
      return fail("OVER_QUOTA", "this writer is applying too many deltas; send the whole blob");
    return this.transfer(upload, work).finally(() => this.#splices.release(payer, 1));
  }

  /** Runs work that waits for its client. Meanwhile the upload is not idle. Error code: BUSY. */
  async transfer<T>(upload: OpenUpload, work: () => Promise<Result<T>>): Promise<Result<T>> {
    const { blobs = noBlobs, update } = upload;
    const payer = this.payerOf(update);
    const weight = Math.min(weightMax, this.#weight());
    const holder = this.#holders.get(blobs) ?? {
      payer,
      bytes: weight * blobs.size * memoryBytes.entry,
      count: 0,
    };
    const ownBytes = weight * bufferBytes(blobs);
    if (!this.#memory.reserve(payer, ownBytes + (holder.count === 0 ? holder.bytes : 0)))
      return fail("BUSY", "this writer is receiving too many uploads; retry later");
    this.#holders.set(blobs, holder);
    holder.count++;
    upload.transfers++;
    try {
      return await work();
    } finally {
      upload.transfers--;
      upload.activeMs = performance.now();
      this.#memory.release(payer, ownBytes);
      if (--holder.count === 0) {
        this.#holders.delete(blobs);
        this.#memory.release(holder.payer, holder.bytes);
      }
    }
  }
}
