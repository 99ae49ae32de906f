import {
  type Digest,
  fail,
  flagDays,
  limits,
  ok,
  type PublicKey,
  type Result,
} from "../../../core/base/index.ts";
import { knowsEmbargoes, type Network } from "../../../core/committee/index.ts";
import { sha256, type Verifier } from "../../../core/crypto/index.ts";
import {
  blobsOf,
  EncodedChanges,
  embargoRefusal,
  messageKinds,
  type OutcomeCode,
  readPolicy,
  readUpdate,
  type SignedUpdate,
  type UpdateRecord,
} from "../../../core/mirror/index.ts";
import { groupsOf } from "../../../core/split/index.ts";
import { BlobError, type BlobStore, type Splice, StorageError } from "../../../io/ports/index.ts";
import { runInSlices, SharedRoom } from "../../shared/async/index.ts";
import { readAll, readBulk, ServerError } from "../../shared/http/index.ts";
import { type ChangeLists, missingBlobs, putSpliced } from "../content/index.ts";
import { makeRoom, type Open } from "./publish-room.ts";
import { publisherRefusal, type RefusingWriter } from "./publisher-refusal.ts";

/** Change lists that are being received at once, in bytes: of one publisher, and of all. */
const receivedMax = { own: limits.changeListBytesMax, all: 4 * limits.changeListBytesMax };
const storeBatchBytes = 4 * 1024 * 1024;

/** What the desk needs from its writer. */
export interface DeskWriter extends RefusingWriter {
  /** Whether the update was published or refused. */
  hasOutcome(id: Digest): boolean;
  /** Submits an update whose content is all here, unless it is in the order already. Then the writer says `held`. */
  publish(update: SignedUpdate): void;
  /** Has a signed record ordered, as a message of that kind. Faults: those of {@link whyNot}. */
  order(kind: number, record: Uint8Array): Result<void>;
}

/** What the desk works with. The desk outlives an epoch, these need not. */
export interface DeskParts {
  readonly network: Network;
  readonly blobs: BlobStore;
  /** Stores large blobs that are uploaded whole. */
  readonly intake: Pick<BlobStore, "putLarge">;
  readonly writer: DeskWriter;
  readonly lists: ChangeLists;
}

/** Takes updates from publishers. Checks a record before it takes any content, and orders only complete updates. */
export class Desk {
  readonly #verifier: Verifier;
  readonly #now: () => DeskParts;
  /**
   * Bound: `openMax` (256) places together with `#ordered`, one more per 16 384 blobs; the publisher with the most
   * places loses one.
   */
  readonly #open = new Map<Digest, Open>();
  readonly #received = new SharedRoom<PublicKey>(receivedMax);
  /**
   * Submitted updates that are not in the order yet. Bound: `openMax` places together with `#open`; removed once
   * ordered; if all updates wait for the order, further ones get 503.
   */
  readonly #ordered = new Map<Digest, Open>();

  /** `now` returns the parts in the present epoch. */
  constructor(verifier: Verifier, now: () => DeskParts) {
    this.#verifier = verifier;
    this.#now = now;
  }

  get #network(): Network {
    return this.#now().network;
  }

  get #blobs(): BlobStore {
    return this.#now().blobs;
  }

  get #writer(): DeskWriter {
    return this.#now().writer;
  }

  get #lists(): ChangeLists {
    return this.#now().lists;
  }

  async open(
    wire: Uint8Array,
  ): Promise<
    Result<{ readonly id: Digest; readonly state: "needs-changes" | "open" | "ordered" }>
  > {
    const update = readUpdate(wire, this.#groups, this.#verifier);
    if (!update.ok) return update;
    const { id, record } = update.value;
    if (this.#writer.hasOutcome(id)) return ok({ id, state: "ordered" });
    const { digest, bytes } = record.changes;
    if ((this.#blobs.size(digest) ?? bytes) !== bytes)
      return fail("WRONG_SIZE", "the change list is stored here with another length");
    // An update in the order has used its quota already. Its publisher comes again if it is not passed on.
    const refused = this.#writer.state.pending.has(id) ? undefined : this.#refusal(record);
    if (refused !== undefined) return refused;
    this.#forgetOrdered();
    if (!this.#open.has(id) && !makeRoom(this.#open, this.#ordered))
      return fail("BUSY", "too many updates wait for the order here; try again later");
    const blobs = this.#open.get(id)?.blobs ?? this.#sharedBlobs(digest);
    const found: Open = { update: update.value, blobs, hereUntil: 0 };
    this.#open.set(id, found);
    if (this.#blobs.has(digest)) {
      found.blobs ??= await this.#knownBlobs(digest);
      makeRoom(this.#open, this.#ordered);
    }
    return ok({ id, state: found.blobs === undefined ? "needs-changes" : "open" });
  }

  /** Returns why this writer does not take the update now, if there is a reason. */
  #refusal(record: UpdateRecord): Result<never> | undefined {
    const refused = publisherRefusal(this.#writer, record);
    if (refused !== undefined) return refused;
    const why = this.#embargoFault(record);
    if (why !== undefined) return fail(...why);
    if ((record.source?.observers ?? 0) > this.#network.writers.length)
      return fail("BAD_REQUEST", "the update asks for more observers than there are writers");
    return undefined;
  }

  /** Why the embargo of an update would be refused by all hosts. */
  #embargoFault(record: UpdateRecord): readonly [code: string, detail: string] | undefined {
    if (record.embargo === undefined) return undefined;
    const { state } = this.#writer;
    const tsMs = Math.max(state.tsMs, Date.now());
    if (!knowsEmbargoes(this.#network, { ...state, tsMs }))
      return [
        "TOO_EARLY",
        `this network runs protocol version 1, which takes embargoes only from ${new Date(flagDays.embargoesMs).toISOString()} on; to use them now, ask its administrators to run: smalti epoch upgrade`,
      ];
    const refusal = embargoRefusal(record, { ...state, tsMs }, this.#network);
    return refusal && embargoFaults[refusal];
  }

  /** Returns the blobs that a change list names, if another update here has the same list. */
  #sharedBlobs(changes: Digest): ReadonlyMap<Digest, number> | undefined {
    for (const { update, blobs } of [...this.#open.values(), ...this.#ordered.values()])
      if (blobs !== undefined && update.record.changes.digest === changes) return blobs;
    return undefined;
  }

  async #knownBlobs(changes: Digest): Promise<ReadonlyMap<Digest, number> | undefined> {
    const decoded = await runInSlices((await this.#lists.read(changes)).read());
    if (!decoded.ok) return undefined;
    return this.#sharedBlobs(changes) ?? blobsOf(decoded.value);
  }

  /** Groups whose records count here. */
  get #groups(): ReadonlySet<Digest> {
    return new Set([...groupsOf(this.#network), ...this.#writer.state.origins]);
  }

  /** Returns an open update, and marks it as the last used one. */
  #find(id: Digest): Result<Open> {
    const found = this.#open.get(id);
    if (found === undefined)
      return fail("NOT_OPEN", "no such update is open here; send its record first");
    this.#open.delete(id);
    this.#open.set(id, found);
    return ok(found);
  }

  async putChanges(
    id: Digest,
    content: AsyncIterable<Uint8Array>,
  ): Promise<Result<{ readonly blobs: number }>> {
    const found = this.#find(id);
    if (!found.ok) return found;
    const { publisher, changes } = found.value.update.record;
    if (!this.#received.take(publisher, changes.bytes))
      return fail("BUSY", "too many change lists are being received here; try again later");
    try {
      const list = await takeChanges(found.value, content, this.#blobs);
      if (!list.ok) return list;
      this.#lists.keep(changes.digest, list.value);
    } finally {
      this.#received.give(publisher, changes.bytes);
    }
    makeRoom(this.#open, this.#ordered);
    return ok({ blobs: found.value.blobs?.size ?? 0 });
  }

  async missing(
    id: Digest,
    limit: number,
  ): Promise<Result<readonly { readonly digest: Digest; readonly size: number }[]>> {
    const found = this.#find(id);
    if (!found.ok) return found;
    const { blobs = [], hereUntil } = found.value;
    const of = { from: hereUntil, limit };
    const { missing, completeUntil } = await runInSlices(missingBlobs(this.#blobs, blobs, of));
    found.value.hereUntil = completeUntil;
    return ok(Array.from(missing, ([digest, size]) => ({ digest, size })));
  }

  async putBlobs(
    id: Digest,
    content: AsyncIterable<Uint8Array>,
  ): Promise<Result<{ readonly stored: number }>> {
    const found = this.#find(id);
    return found.ok ? takeBlobs(found.value, content, this.#blobs) : found;
  }

  async putLarge(
    id: Digest,
    {
      digest,
      offset,
      base,
    }: { readonly digest: Digest; readonly offset: number; readonly base?: Splice },
    content: AsyncIterable<Uint8Array>,
  ): Promise<Result<{ readonly complete: boolean }>> {
    const found = this.#find(id);
    if (!found.ok) return found;
    const size = found.value.blobs?.get(digest);
    if (size === undefined) return fail("NOT_NAMED", "the update does not name this blob");
    if (base !== undefined && (this.#blobs.size(base.digest) ?? 0) < base.prefix + base.suffix)
      return fail("INCOMPLETE", "the base is not here, or shorter than prefix and suffix");
    const blob = { digest, size, offset, by: ownerOf(found.value) };
    const put = (): Promise<boolean> =>
      base === undefined
        ? this.#now().intake.putLarge(blob, content)
        : putSpliced(this.#blobs, { ...blob, splice: base }, content);
    return refusing(async () => ok({ complete: await put() }));
  }

  async offset(id: Digest, digest: Digest): Promise<Result<number>> {
    const found = this.#find(id);
    if (!found.ok) return found;
    const own = (): Promise<number> => this.#blobs.partialSize(digest, ownerOf(found.value));
    return ok(this.#blobs.size(digest) ?? (await own()));
  }

  async submit(id: Digest): Promise<Result<{ readonly state: "ordered" }>> {
    if (this.#writer.hasOutcome(id)) return ok({ state: "ordered" });
    const found = this.#find(id);
    if (!found.ok) return found;
    const fault = await this.#incompleteness(found.value);
    if (fault !== undefined) {
      found.value.hereUntil = 0;
      return fault;
    }
    // Meanwhile the update may have been finished, or the epoch may have ended: then the writer would drop it.
    if (this.#writer.hasOutcome(id)) return ok({ state: "ordered" });
    const { whyNot } = this.#writer;
    if (whyNot !== undefined) return { ok: false, error: whyNot };
    this.#writer.publish(found.value.update);
    this.#open.delete(id);
    this.#forgetOrdered();
    this.#ordered.set(id, found.value);
    return ok({ state: "ordered" });
  }

  /** Returns what an update still lacks, if anything. */
  async #incompleteness({ blobs }: Open): Promise<Result<never> | undefined> {
    if (blobs === undefined) return fail("INCOMPLETE", "the change list is not here");
    const { missing, mismatch } = await runInSlices(missingBlobs(this.#blobs, blobs, { limit: 1 }));
    const [first] = missing.keys();
    if (first !== undefined) return fail("INCOMPLETE", `blob ${first} is not here`);
    if (mismatch === undefined) return undefined;
    const { digest, said, stored } = mismatch;
    return fail("WRONG_SIZE", `blob ${digest} has ${stored} bytes, not ${said}`);
  }

  /** Forgets submitted updates that are in the order by now. */
  #forgetOrdered(): void {
    for (const id of this.#ordered.keys()) {
      const isInOrder = this.#writer.hasOutcome(id) || this.#writer.state.pending.has(id);
      if (isInOrder) this.#ordered.delete(id);
    }
  }

  /** Whether a blob belongs to an update that is open or submitted here. Garbage collection must keep it. */
  reserves(digest: Digest): boolean {
    this.#forgetOrdered();
    for (const { update, blobs } of [...this.#open.values(), ...this.#ordered.values()])
      if (update.record.changes.digest === digest || blobs?.has(digest) === true) return true;
    return false;
  }

  async policy(wire: Uint8Array): Promise<Result<{ readonly id: Digest }>> {
    const change = readPolicy(wire, this.#network.group, this.#verifier);
    if (!change.ok) return change;
    if (this.#writer.hasOutcome(change.value.id)) return ok({ id: change.value.id });
    if (!this.#writer.state.policy.administrators.includes(change.value.record.administrator)) {
      return fail("NOT_PERMITTED", "the key is not an administrator's");
    }
    if (this.#network.configuration.threshold > 1)
      return fail("TOO_FEW_SIGNATURES", "several administrators decide here, each by a signature");
    const ordered = this.#writer.order(messageKinds.policy, wire);
    return ordered.ok ? ok({ id: change.value.id }) : ordered;
  }
}

/** What to tell a publisher whose embargo is refused. */
const embargoFaults: Partial<Record<OutcomeCode, readonly [code: string, detail: string]>> = {
  malformed: ["MALFORMED_EMBARGO", "the embargo is invalid, or ends more than a year from now"],
  busy: ["BUSY", "too many releases wait for their time; see: smalti embargo ls"],
  expired: ["OTHER_EPOCH", "the writers changed meanwhile; publish again"],
  refused: ["NOT_PENDING", "no such release waits for its time; see: smalti embargo ls"],
};

/** Turns errors in a publisher's bytes into faults. Rethrows storage errors, which are not the publisher's fault. */
async function refusing<T>(work: () => Promise<Result<T>>): Promise<Result<T>> {
  try {
    return await work();
  } catch (error) {
    if (error instanceof BlobError) return fail(error.code, error.message);
    if (error instanceof ServerError) return fail(error.code, error.message);
    if (error instanceof StorageError) throw error;
    // All other errors come from a body that is cut short or malformed.
    return fail("BAD_REQUEST", error instanceof Error ? error.message : String(error));
  }
}

async function takeChanges(
  found: Open,
  content: AsyncIterable<Uint8Array>,
  blobs: BlobStore,
): Promise<Result<EncodedChanges>> {
  const { changes, tree } = found.update.record;
  const max = Math.min(changes.bytes, limits.changeListBytesMax);
  const read = await refusing(async () => ok(await readAll(content, max, "change list")));
  if (!read.ok) return read;
  const bytes = read.value;
  if (bytes.length !== changes.bytes || sha256(bytes) !== changes.digest) {
    return fail("BLOB_CORRUPT", "the bytes are not the change list that the record names");
  }
  const list = new EncodedChanges(bytes);
  const decoded = await runInSlices(list.read());
  if (!decoded.ok) return decoded;
  if (decoded.value.tree !== tree)
    return fail("BAD_TREE", "record and change list name different trees");
  return refusing(async () => {
    await keep(blobs, { digest: changes.digest, bytes, by: ownerOf(found) });
    found.blobs = blobsOf(decoded.value);
    return ok(list);
  });
}

/** Returns the owner of unfinished uploads. They belong to one publisher, so nobody depends on another's. */
function ownerOf({ update }: Open): string {
  return update.record.publisher.slice(0, 32);
}

async function keep(
  blobs: BlobStore,
  { digest, bytes, by }: { readonly digest: Digest; readonly bytes: Uint8Array; by: string },
): Promise<void> {
  if (bytes.length <= limits.packedBlobBytesMax) return blobs.putSmall([{ digest, bytes }]);
  const pieces = (async function* () {
    yield bytes;
  })();
  await blobs.putLarge({ digest, size: bytes.length, offset: 0, by }, pieces);
}

async function takeBlobs(
  found: Open,
  content: AsyncIterable<Uint8Array>,
  blobs: BlobStore,
): Promise<Result<{ readonly stored: number }>> {
  let stored = 0;
  let batch: { digest: Digest; bytes: Uint8Array }[] = [];
  let bytes = 0;
  return refusing(async () => {
    for await (const item of readBulk(content, limits.packedBlobBytesMax)) {
      if (found.blobs?.get(item.digest) !== item.bytes.length) {
        return fail(
          "NOT_NAMED",
          `the update names no blob ${item.digest} of ${item.bytes.length} bytes`,
        );
      }
      batch.push(item);
      stored++;
      bytes += item.bytes.length;
      if (bytes < storeBatchBytes) continue;
      await blobs.putSmall(batch);
      batch = [];
      bytes = 0;
    }
    await blobs.putSmall(batch);
    return ok({ stored });
  });
}
