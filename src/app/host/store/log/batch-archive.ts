import { assert, defined, limits } from "../../../../core/base/index.ts";
import { bytes, encode, fields, natural, read, type Shape } from "../../../../core/codec/index.ts";
import type {
  AcceptedBatch,
  BatchRange,
  Certificate,
  LoggedBatch,
  LogRecord,
  Protocol,
} from "../../../../core/consensus/index.ts";
import type { RecordLog, StateStore } from "../../../../io/ports/index.ts";
import { logKeys } from "../keys.ts";
import { type BatchEntry, batchIndexInKey, readBatchEntry } from "./batch-entry.ts";
import type { PastBatches } from "./past-batches.ts";

/** A certificate is stored after this many batches or logged bytes, so that every requested range has one. */
const certificateEvery = { batches: 50, bytes: 1 << 20 };

/**
 * Longest chain of commits in one response, in bytes. Its decoder bounds the items, which take ten bytes on average.
 */
const chainBytesMax = Math.min(limits.syncBytesMax, 8 * limits.decodeItemsMax);
/** Most batches in one response. This many let a lagging host catch up faster than the others advance. */
const batchesPerResponseMax = (): number => Math.floor(limits.syncCommitsMax / 2);

type LogReader = Pick<RecordLog, "read">;
type StoredRecord = Awaited<ReturnType<LogReader["read"]>>;

/** The batches of an epoch or group, which end with `last`, and the protocol that decodes them. */
export interface EpochSpan {
  readonly last: number;
  readonly protocol: Protocol;
}

const certificateShape: Shape<Certificate> = (value, what) => {
  const [index, certified] = fields(2)(value, what);
  return {
    index: natural()(index, `${what}.index`),
    bytes: bytes(limits.frameBytesMax)(certified, `${what}.bytes`),
  };
};

/** Serves batches, with the certificates that prove them, to readers and to lagging writers. */
export class BatchArchive {
  readonly #state: StateStore;
  readonly #log: RecordLog;
  readonly #past: PastBatches;
  /** Bound: one per epoch and split in the network's history; replaced as a whole. */
  #spans: readonly EpochSpan[] = [];
  #tip: Certificate | undefined;
  /** The newest certificate. The batches that it certifies may not be stored yet. */
  #newest: Certificate | undefined;
  /** Bytes logged since the last certificate was stored. */
  #bytesSinceCertificate = 0;
  #lastStoredIndex: number | undefined;

  constructor(state: StateStore, log: RecordLog, past: PastBatches) {
    this.#state = state;
    this.#log = log;
    this.#past = past;
  }

  /** Sets the epochs and groups that the batches belong to, oldest first. */
  setEpochSpans(spans: readonly EpochSpan[]): void {
    this.#spans = spans;
    const stored = this.#state.get(logKeys.newestCertificate);
    const newest = stored && read(stored, certificateShape, "certificate");
    this.#newest = newest?.ok ? newest.value : undefined;
    this.#tip = undefined;
  }

  #spanAt(index: number): EpochSpan {
    const span = this.#spans.find(({ last }) => index <= last);
    return defined(span, "the archive is used once the host knows its network");
  }

  /** Returns the protocol that decodes the batch at an index. */
  protocolAt(index: number): Protocol {
    return this.#spanAt(index).protocol;
  }

  /** Counts bytes that were appended to the log. */
  countLoggedBytes(bytes: number): void {
    this.#bytesSinceCertificate += bytes;
  }

  /** Accepts a certificate, and stores it if one is due. The batches that it certifies may arrive later. */
  addCertificate(certificate: Certificate): void {
    const { index } = certificate;
    assert(index > 0, "a certificate covers at least one batch");
    this.#lastStoredIndex ??= this.#newestStoredIndex();
    const previous = this.#newest;
    // The previous one stays if this one is too far for a response, or cannot be served yet.
    const isFar = index > this.#lastStoredIndex + batchesPerResponseMax();
    if (previous !== undefined && (isFar || (!this.has(index) && this.#has(previous))))
      this.#state.write([[logKeys.certificate(previous.index), previous.bytes]]);
    if (index > (previous?.index ?? 0)) {
      this.#newest = certificate;
      // After a restart the next certificate may take a long time, and followers need the batches that are already
      // stored.
      this.#state.write([[logKeys.newestCertificate, () => encode([index, certificate.bytes])]]);
    }
    const batches = index - this.#lastStoredIndex;
    if (batches < certificateEvery.batches && this.#bytesSinceCertificate < certificateEvery.bytes)
      return;
    this.#bytesSinceCertificate = 0;
    this.#lastStoredIndex = index;
    this.#state.write([[logKeys.certificate(index), certificate.bytes]]);
  }

  #newestStoredIndex(): number {
    const range = {
      start: logKeys.certificate(0),
      end: logKeys.certificate(2 ** 47),
      reverse: true,
      limit: 1,
    };
    for (const [key] of this.#state.range(range)) return batchIndexInKey(key);
    return 0;
  }

  /** The newest certificate whose batches are stored. */
  get tip(): Certificate | undefined {
    if (this.#newest !== this.#tip && this.#has(this.#newest)) this.#tip = this.#newest;
    return this.#tip;
  }

  #has(certificate: Certificate | undefined): boolean {
    return certificate !== undefined && this.has(certificate.index);
  }

  /**
   * Returns batches after `after`, and the certificate of the last one. The first batches come with their parts, as
   * many as fit `bytesMax`, and at least one; the others only link them to the certificate. Empty if this host has nothing certified
   * after `after`.
   */
  async range(after: number, bytesMax: number = limits.syncBytesMax): Promise<BatchRange> {
    const { last: index, protocol } = this.#spanAt(after + 1);
    const end = Number.isFinite(index) ? { index, bytes: undefined } : undefined;
    const certificates = this.#certificatesFor(after);
    for (const certificate of certificates.length === 0 && end ? [end] : certificates) {
      // The last batch of an epoch or group is certified by the document that founds the next one.
      const last = end !== undefined && end.index <= certificate.index ? end : certificate;
      const range = await this.#rangeUntil(last, { after, bytesMax });
      if (range !== undefined) return range;
    }
    const empty = protocol.rangeOf([], undefined);
    assert(empty.ok, "an empty range reads nothing");
    return (await this.#selfCertifiedRange(after, bytesMax)) ?? empty.value;
  }

  async #rangeUntil(
    last: { readonly index: number; readonly bytes: Uint8Array | undefined },
    { after, bytesMax }: Readonly<Record<"after" | "bytesMax", number>>,
  ): Promise<BatchRange | undefined> {
    const batches = await this.#readChain({ after, last: last.index, bytesMax });
    if (batches === undefined) return undefined;
    const { index, bytes } = this.#nearestCertificate(after, batches) ?? last;
    const range = this.#spanAt(after + 1).protocol.rangeOf(batches.slice(0, index - after), bytes);
    return range.ok ? range.value : undefined;
  }

  /** Returns a certificate that covers all batches with parts by a shorter chain, if one is stored. */
  #nearestCertificate(after: number, batches: readonly LoggedBatch[]): Certificate | undefined {
    const complete = batches.findIndex(({ parts }) => parts === undefined);
    if (complete < 0) return undefined;
    const until = after + batches.length - 1;
    return this.#findCertificate({ after: after + complete - 1, until, reverse: false });
  }

  /** A rebuilt state has no certificates. This takes one from the batches, for a follower that is far behind. */
  async #selfCertifiedRange(after: number, bytesMax: number): Promise<BatchRange | undefined> {
    const { last, protocol } = this.#spanAt(after + 1);
    const until = after + batchesPerResponseMax();
    if (protocol.certificateIn === undefined || until > last || !this.has(until)) return undefined;
    // The records of a large committee make a long chain too large.
    const batches =
      (await this.#readChain({ after, last: until, bytesMax })) ??
      (await this.#readChain({ after, last: Math.min(until, after + 64), bytesMax })) ??
      [];
    const certificate = protocol.certificateIn(batches, after);
    const range =
      certificate &&
      protocol.rangeOf(batches.slice(0, certificate.index - after), certificate.bytes);
    return range?.ok ? range.value : undefined;
  }

  /**
   * Reads the batches after `after` up to `last`; `undefined` if one is missing, or the chain is too long for a
   * response.
   */
  async #readChain({
    after,
    last,
    bytesMax,
  }: Readonly<Record<"after" | "last" | "bytesMax", number>>): Promise<LoggedBatch[] | undefined> {
    const reader = this.#reader();
    const batches: LoggedBatch[] = [];
    let bytes = 0;
    let chainBytes = 0;
    if (last - after > limits.syncCommitsMax) return undefined;
    for (let index = after + 1; index <= last; index++) {
      const entry = this.#entry(index);
      if (entry === undefined) return undefined;
      const log = await reader(entry);
      const { bytes: record } = await log.read(entry.record);
      chainBytes += record.length;
      if (chainBytes > chainBytesMax) return undefined;
      const isFull = batches.length > 0 && bytes > Math.min(bytesMax, limits.syncBytesMax);
      const parts = isFull ? undefined : await readParts(log, entry);
      for (const part of parts ?? []) bytes += part.bytes.length;
      batches.push({ record, parts: parts?.map((part) => part.bytes) });
    }
    return batches;
  }

  /**
   * Returns certificates to try in this order: the farthest within {@link batchesPerResponseMax}, the next one in case
   * the chain to the farthest is too long, and the newest.
   */
  #certificatesFor(after: number): Certificate[] {
    const { tip } = this;
    const isNear =
      tip !== undefined && tip.index > after && tip.index <= after + batchesPerResponseMax();
    const farthest = isNear
      ? tip
      : this.#findCertificate({ after, until: after + batchesPerResponseMax(), reverse: true });
    const next = this.#findCertificate({ after, until: 2 ** 47 - 1, reverse: false });
    const last = tip !== undefined && tip.index > after ? tip : undefined;
    return [farthest, next, last].filter((certificate) => certificate !== undefined);
  }

  #findCertificate(query: {
    readonly after: number;
    readonly until: number;
    readonly reverse: boolean;
  }): Certificate | undefined {
    const { after, until, reverse } = query;
    const range = {
      start: logKeys.certificate(after + 1),
      end: logKeys.certificate(until + 1),
    };
    for (const [key, bytes] of this.#state.range({ ...range, reverse, limit: 1 })) {
      const certificate = { index: batchIndexInKey(key), bytes };
      if (this.#has(certificate)) return certificate;
    }
    return undefined;
  }

  #entry(index: number): BatchEntry | undefined {
    return readBatchEntry(this.#state, index);
  }

  has(index: number): boolean {
    return this.#entry(index) !== undefined;
  }

  /** The index of the first stored batch from `index` on. */
  nextStored(index: number): number | undefined {
    if (this.has(index)) return index;
    const range = { start: logKeys.batch(index), end: logKeys.batch(2 ** 47), limit: 1 };
    for (const [key] of this.#state.range(range)) return batchIndexInKey(key);
    return undefined;
  }

  /**
   * Whether the batch after `after` was accepted by the network but is not stored: it was dropped, or never arrived.
   */
  lacks(after: number): boolean {
    return (this.nextStored(after + 1) ?? 0) > after + 1;
  }

  /** Returns a function that finds the log of a batch. Its readers read many records with few disk accesses. */
  #reader(): (entry: BatchEntry) => Promise<LogReader> {
    const log = this.#log.reader();
    let past: LogReader | undefined;
    return async ({ isPast }) => {
      if (isPast !== true) return log;
      past ??= (await this.#past.log).reader();
      return past;
    };
  }

  /** Reads the batches after `after` up to `until`, as far as they are stored without a gap and fit in a response. */
  async batches(after: number, until: number): Promise<AcceptedBatch[]> {
    const reader = this.#reader();
    const batches: AcceptedBatch[] = [];
    let bytes = 0;
    for (let index = after + 1; index <= until && bytes <= limits.syncBytesMax; index++) {
      const loaded = await this.#batch(index, reader);
      if (loaded === undefined) break;
      bytes += loaded.bytes;
      batches.push(loaded.batch);
    }
    return batches;
  }

  /**
   * Reads one batch; `undefined` if it is not stored or not decodable. Rejects with STORAGE_LOG_CORRUPT if it is
   * damaged.
   */
  async batch(index: number): Promise<AcceptedBatch | undefined> {
    return (await this.#batch(index, this.#reader()))?.batch;
  }

  async #batch(
    index: number,
    reader: (entry: BatchEntry) => Promise<LogReader>,
  ): Promise<{ readonly batch: AcceptedBatch; readonly bytes: number } | undefined> {
    const entry = this.#entry(index);
    if (entry === undefined) return undefined;
    const protocol = this.protocolAt(index);
    const log = await reader(entry);
    const logged = [await log.read(entry.record), ...(await readParts(log, entry))];
    const records: LogRecord[] = [];
    let bytes = 0;
    for (const stored of logged) {
      const record = protocol.readRecord(stored.type, stored.bytes);
      if (!record.ok) return undefined;
      bytes += stored.bytes.length;
      records.push(record.value);
    }
    const [last, ...parts] = records;
    return last && { batch: protocol.batchOf(last, parts), bytes };
  }
}

async function readParts(log: LogReader, entry: BatchEntry): Promise<readonly StoredRecord[]> {
  const parts: StoredRecord[] = [];
  for (const position of entry.parts) parts.push(await log.read(position));
  return parts;
}
