import { setTimeout as sleep } from "node:timers/promises";
import { type Digest, hasCode, limits } from "../../../core/base/index.ts";
import type { Signer } from "../../../core/crypto/index.ts";
import { signFetchRequest } from "../../../core/mirror/index.ts";
import { call, type UploadState, uploadEndpoint } from "../../shared/api/index.ts";
import { forEachConcurrent } from "../../shared/async/index.ts";
import {
  type Attempt,
  frameOf,
  longResponse,
  ServerError,
  writeItemHeader,
} from "../../shared/http/index.ts";
import { sendDelta } from "./delta-upload.ts";
import type { Target } from "./stepwise-upload.ts";
import {
  StepwiseUpload,
  settleTimeoutMs,
  stillMissing,
  type UploadContent,
} from "./stepwise-upload.ts";
import { encodeItems, type LocalItem } from "./upload-body.ts";

/** Content up to this size is sent without asking whether the writer has it: it fits TCP's initial window. */
const unaskedBytesMax = 12 * 1024;
/** A longer change list is sent only after the writer has accepted the record. */
const unaskedListBytesMax = limits.blobChunkBytes;
/** Less content is not relayed. Hosts fetch it sooner than a chain is set up. */
const relayedBytesMin = 4 * 1024 * 1024;
/** An interrupted stream is resumed if the writer kept this many bytes of it, or half of them. */
const progressBytesMin = 64 * 1024;
/** Pauses before each question how much the writer kept, milliseconds. It may still be storing what has arrived. */
const resumePausesMs = [0, 500, 2000];
/** A writer gets at most twice what it first lacked, plus this many bytes for what was in transit at interruptions. */
const resentBytesMax = 32 * 1024 * 1024;
/** The slowest writer checks this many `bytes` for each request, where every blob counts `perBlob` more. */
const checkedMin = { bytes: 1024 * 1024, perBlob: 32 * 1024 };
/** Deltas in progress at once. Each takes several round trips. */
const concurrentDeltas = 4;
/** Statuses with which an earlier release, or a proxy with a size limit, refuses the streamed upload. */
const unsupportedStatuses: readonly number[] = [404, 405, 413, 415];

const longLimits = { ...longResponse, timeoutMs: settleTimeoutMs };

type OpenState = Extract<UploadState, { state: "open" }>;

/** An update to upload. */
export interface UploadOptions extends UploadContent {
  /** Digest → size of its distinct blobs, in the order of the change list. */
  readonly sizes: ReadonlyMap<Digest, number>;
  /** Signs the ticket with which hosts relay the content. Without it, they fetch the content after ordering. */
  readonly signer?: Signer;
  /** Whether the network has no second copy of what its writer stores. That writer then checks what it reuses. */
  readonly isToSoleWriter?: boolean;
  /** Whether the publisher knows more than one writer. */
  readonly hasOtherWriters?: boolean;
}

/**
 * Uploads one signed update and its content to a writer: one request if it is small, and otherwise one that asks what
 * is missing and one that streams it. After a failover, the next writer gets whatever it lacks.
 */
export class Upload {
  readonly #options: UploadOptions;
  #wasInterrupted = false;

  constructor(options: UploadOptions) {
    this.#options = options;
  }

  /** Uploads and submits the update. */
  async sendTo(writer: string, attempt: Attempt): Promise<void> {
    const isSubmitted = await this.#stream({ writer, attempt }).catch((error: unknown) => {
      if (isUnsupported(error)) return false;
      throw error;
    });
    if (!isSubmitted) await new StepwiseUpload(this.#options).sendTo(writer, attempt);
    this.#options.progress.enter("order", writer);
  }

  /** Returns false if the writer's first reply is not one of the streamed upload. */
  async #stream(target: Target): Promise<boolean> {
    const state = await this.#awaitCheck(target, await this.#open(target));
    if (state === undefined) return false;
    if (state.state === "open") await this.#resumeOrRestart(target, state);
    else if (state.state !== "ordered") throw stillMissing(target);
    return true;
  }

  /** Sends the record and the change list, and the content too if it is tiny. */
  async #open(target: Target): Promise<UploadState | undefined> {
    const { update, changes, sizes, files, progress } = this.#options;
    const check = this.#options.isToSoleWriter === true && files.size > 0 ? 1 : undefined;
    const header = writeItemHeader({
      digest: update.record.changes.digest,
      start: 0,
      size: changes.length,
    });
    if (changes.length > unaskedListBytesMax) {
      const state = await this.#request(target, this.#head(), check);
      if (state?.state !== "needs-changes") return state;
      return this.#request(target, streamOf([this.#head(), header, changes]), check);
    }
    const items = [...sizes].flatMap(([digest, size]) => {
      const file = files.get(digest);
      return file === undefined ? [] : [{ digest, start: 0, size, file }];
    });
    const unasked = changes.length + bytesOf(items) <= unaskedBytesMax ? items : [];
    const pieces = [this.#head(unasked.length === sizes.size), header, changes];
    for await (const piece of encodeItems(unasked, () => undefined))
      pieces.push(Buffer.from(piece));
    const state = await this.#request(target, Buffer.concat(pieces), check);
    if (state !== undefined && unasked.length > 0)
      progress.expect(target.writer, bytesOf(unasked))(bytesOf(unasked));
    return state;
  }

  /** Waits while the writer reads the blobs that it has, unless it is implausibly slow. */
  async #awaitCheck(
    target: Target,
    first: UploadState | undefined,
  ): Promise<UploadState | undefined> {
    let [state, budget] = [first, 0];
    if (state?.state === "checking")
      for (const size of this.#options.sizes.values()) budget += checkedMin.perBlob + size;
    for (; state?.state === "checking" && budget > -checkedMin.bytes; budget -= checkedMin.bytes)
      state = await this.#request(target, this.#head(), budget > 0 ? 1 : undefined);
    return state;
  }

  /** Whoever has the record can leave wrong bytes in a partial file. The second attempt trusts none. */
  async #resumeOrRestart(target: Target, state: OpenState): Promise<void> {
    try {
      await this.#sendMissing(target, state);
    } catch (error) {
      if (state.partial.length === 0 || !hasCode(error, "BLOB_CORRUPT")) throw error;
      const now = await this.#request(target, this.#head());
      if (now?.state !== "open") throw error;
      await this.#sendMissing(target, { ...now, partial: [] });
    }
  }

  /** Streams what the writer lacks, and resumes after an interruption for as long as that makes progress. */
  async #sendMissing(target: Target, state: OpenState): Promise<void> {
    const { progress, hasOtherWriters = false } = this.#options;
    const missing = this.#itemsOf(target, state);
    const onSent = progress.expect(target.writer, bytesOf(missing));
    let sentBytes = 0;
    const report = (bytes: number): void => {
      sentBytes += bytes;
      onSent(bytes);
    };
    // Another writer is a better use of the link than sending much again, unless the link has failed with one before.
    const isStrict = hasOtherWriters && !this.#wasInterrupted;
    const budget = isStrict ? 1.5 * bytesOf(missing) : 2 * bytesOf(missing) + resentBytesMax;
    let items = await this.#sendDeltas(target, missing, report);
    for (;;) {
      const sentBefore = sentBytes;
      const error = await this.#sendItems(target, items, report).then(
        (last) => (last?.state === "ordered" ? undefined : stillMissing(target)),
        (cause: unknown) => cause,
      );
      if (error === undefined) return;
      if (!isInterruption(error)) throw error;
      this.#wasInterrupted = true;
      const keptBytesMin = Math.min(progressBytesMin, (sentBytes - sentBefore) / 2);
      const rest = await this.#findRest(
        target,
        Math.min(bytesOf(items) - keptBytesMin, budget - sentBytes),
      );
      if (rest === "ordered") return;
      if (rest === undefined) throw error;
      items = rest;
    }
  }

  /** Returns what the writer lacks after an interruption; `undefined` unless that is less than `bytesMax`. */
  async #findRest(
    target: Target,
    bytesMax: number,
  ): Promise<readonly LocalItem[] | "ordered" | undefined> {
    for (const pauseMs of resumePausesMs) {
      await sleep(pauseMs, undefined, { signal: target.attempt.signal });
      const now = await this.#request(target, this.#head()).catch(() => undefined);
      if (now?.state !== "open") return now?.state === "ordered" ? "ordered" : undefined;
      const rest = this.#itemsOf(target, now);
      if (bytesOf(rest) < bytesMax) return rest;
    }
    return undefined;
  }

  /** Sends the blobs that have an older version as deltas. Returns the blobs that must still be sent. */
  async #sendDeltas(
    target: Target,
    items: readonly LocalItem[],
    report: (bytes: number) => void,
  ): Promise<readonly LocalItem[]> {
    const { update, bases } = this.#options;
    const sent = new Set<LocalItem>();
    const changed = items.filter(
      ({ digest, start, size }) =>
        start === 0 && size > limits.packedBlobBytesMax && bases.has(digest),
    );
    await forEachConcurrent(changed, concurrentDeltas, async (item) => {
      const base = bases.get(item.digest);
      if (base !== undefined && (await sendDelta(target, { ...item, id: update.id, base }, report)))
        sent.add(item);
    });
    return items.filter((item) => !sent.has(item));
  }

  #sendItems(
    target: Target,
    items: readonly LocalItem[],
    report: (bytes: number) => void,
  ): Promise<UploadState | undefined> {
    const head = this.#head(bytesOf(items) >= relayedBytesMin);
    target.attempt.progress.expect(bytesOf(items));
    async function* body(): AsyncGenerator<Uint8Array> {
      yield head;
      yield* encodeItems(items, report);
    }
    return this.#request(target, items.length === 0 ? head : body());
  }

  #request(
    { writer, attempt }: Target,
    body: Uint8Array | AsyncIterable<Uint8Array>,
    check?: 1,
  ): Promise<UploadState | undefined> {
    const isShort = body instanceof Uint8Array && body.length <= 2 * unaskedBytesMax;
    return call(
      writer,
      uploadEndpoint,
      { check },
      { body, ...attempt, ...(!isShort && longLimits) },
    );
  }

  /** Returns the frames with which every request begins. */
  #head(isRelayed = false): Buffer {
    const { update, signer } = this.#options;
    const { digest, bytes: size } = update.record.changes;
    const request = { ...update.record, atMs: Date.now(), digest, size, from: "" };
    const ticket = isRelayed && signer ? signFetchRequest(request, signer) : new Uint8Array(0);
    return Buffer.concat([frameOf(update.wire), frameOf(ticket)]);
  }

  #itemsOf(target: Target, { missing, partial }: OpenState): readonly LocalItem[] {
    const offsets = new Map(partial.map(({ digest, bytes }) => [digest, bytes]));
    const isMissing = (i: number): boolean => (((missing[i >> 3] ?? 0) >> (i & 7)) & 1) === 1;
    return [...this.#options.sizes]
      .filter((_, i) => isMissing(i))
      .map(([digest, size]) => {
        const [file, offset = 0] = [this.#options.files.get(digest), offsets.get(digest)];
        if (file === undefined) throw contentGone(target, digest);
        return { digest, start: offset < size ? offset : 0, size, file };
      });
  }
}

function bytesOf(items: readonly LocalItem[]): number {
  return items.reduce((sum, { start, size }) => sum + size - start, 0);
}

async function* streamOf(parts: readonly Uint8Array[]): AsyncGenerator<Uint8Array> {
  yield* parts;
}

/** Counts as a refusal, so it ends the update only if an honest writer is among those that lack the content. */
function contentGone({ writer }: Target, digest: Digest): ServerError {
  const detail = `the writer no longer stores content that the update needs, so the tree is unchanged. Publish it from a local copy; for its path, see: smalti find ${digest}`;
  return new ServerError(writer, 410, "CONTENT_GONE", detail);
}

function isUnsupported(error: unknown): boolean {
  if (!(error instanceof ServerError) || error.code === "NOT_A_WRITER") return false;
  return unsupportedStatuses.includes(error.status);
}

/** Whether the connection failed, the request lasted too long, or another upload of the same file got in between. */
function isInterruption(error: unknown): boolean {
  if (error instanceof ServerError)
    return (
      error.status === 408 || (error.status >= 400 && hasCode(error, "INCOMPLETE", "BLOB_MISSING"))
    );
  return hasCode(error, "ECONNRESET", "EPIPE", "ETIMEDOUT", "SILENT", "NO_SERVER");
}
