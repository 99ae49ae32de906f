import {
  type Digest,
  fail,
  flagDays,
  hasRule,
  limits,
  ok,
  type Result,
} from "../../../core/base/index.ts";
import { type Network, supportsEmbargoes } from "../../../core/committee/index.ts";
import type { Verifier } from "../../../core/crypto/index.ts";
import {
  blobsOf,
  embargoRefusal,
  messageKinds,
  type OutcomeCode,
  quotaWeightOf,
  readPolicy,
  readUpdate,
  type SignedUpdate,
  type UpdateRecord,
} from "../../../core/mirror/index.ts";
import { groupsOf } from "../../../core/split/index.ts";
import type { BlobStore, Splice } from "../../../io/ports/index.ts";
import { Quota, runInSlices } from "../../shared/async/index.ts";
import { type ChangeLists, missingBlobs, putSpliced } from "../content/index.ts";
import type { RepositoryGuard } from "../repository-guard/index.ts";
import {
  budgetRefusal,
  publisherRefusal,
  publishingRefusal,
  type RefusingWriter,
} from "./publisher-refusal.ts";
import { receiveBlobs } from "./receive-blobs.ts";
import {
  type AdmissionDeps,
  admitChanges,
  catchUploadErrors,
  contentRefusal,
  receiveChanges,
  takedownRefusal,
} from "./receive-changes.ts";
import { UploadGate } from "./upload-gate.ts";
import { closeIdleUploads, freeUploadSlot, type OpenUpload } from "./upload-quota.ts";

/** Bytes of change lists that are being received concurrently: per publisher, and in all. */
const receivedMax = { own: limits.changeListBytesMax, all: 4 * limits.changeListBytesMax };

/** What the upload service needs from its writer. */
export interface UploadWriter extends RefusingWriter {
  /** Whether the update was published or refused. */
  hasOutcome(id: Digest): boolean;
  /**
   * Submits an update whose content is completely stored, unless it is ordered already. The writer then orders `held`.
   */
  publish(update: SignedUpdate): void;
  /** Submits a signed record as a message of that kind. Error codes: those of {@link whyNot}. */
  order(kind: number, record: Uint8Array): Result<void>;
}

/** The dependencies of the upload service. They may change with the epoch; the service outlives it. */
export interface UploadDeps extends AdmissionDeps {
  readonly network: Network;
  /** Stores large blobs that are uploaded whole. */
  readonly intake: Pick<BlobStore, "putLarge">;
  readonly writer: UploadWriter;
  readonly lists: ChangeLists;
  readonly repositories: Pick<RepositoryGuard, "updateRefusal">;
  /** Called for each request of an upload, so that garbage collection keeps its content after a restart too. */
  readonly renewLease: (update: SignedUpdate) => void;
}

/**
 * Accepts updates from publishers. Checks an update's record before it accepts any content, and submits only complete
 * updates.
 */
export class UploadService {
  readonly gate: UploadGate = new UploadGate(
    ({ id }) => this.#isOrdered(id),
    () => this.#weight,
  );
  readonly #verifier: Verifier;
  readonly #currentDeps: () => UploadDeps;
  /**
   * Bound: `slotsMax` (256) slots together with `#submitted`, where an update takes one more slot per 16 384 blobs; the
   * publisher with the most slots loses an upload.
   */
  readonly #open = new Map<Digest, OpenUpload>();
  readonly #listQuota = new Quota<string>(receivedMax);
  /**
   * Submitted updates that are not ordered yet. Bound: `slotsMax` slots together with `#open`; removed once ordered. If
   * they fill all slots, further uploads get 503.
   */
  readonly #submitted = new Map<Digest, OpenUpload>();

  /** `currentDeps` returns the dependencies in the current epoch. */
  constructor(verifier: Verifier, currentDeps: () => UploadDeps) {
    this.#verifier = verifier;
    this.#currentDeps = currentDeps;
  }

  get #network(): Network {
    return this.#currentDeps().network;
  }

  /** Whether no other writer has a copy of the content. */
  get isSoleWriter(): boolean {
    return this.#network.writers.length === 1;
  }

  get #blobs(): BlobStore {
    return this.#currentDeps().blobs;
  }

  get #writer(): UploadWriter {
    return this.#currentDeps().writer;
  }

  get #weight(): number {
    return quotaWeightOf(this.#writer.state);
  }

  get #lists(): ChangeLists {
    return this.#currentDeps().lists;
  }

  /** `isOutdated` says that the client lacks the checks of repositories. */
  async open(
    wire: Uint8Array,
    { isOutdated = false }: { readonly isOutdated?: boolean } = {},
  ): Promise<
    Result<{ readonly id: Digest; readonly state: "needs-changes" | "open" | "ordered" }>
  > {
    const update = readUpdate(wire, this.#groups, this.#verifier);
    if (!update.ok) return update;
    const { id, record } = update.value;
    if (this.#writer.hasOutcome(id)) return ok({ id, state: "ordered" });
    const { digest, bytes } = record.changes;
    if ((this.#blobs.size(digest) ?? bytes) !== bytes)
      return fail("WRONG_SIZE", "this writer has the change list with a different size");
    // An ordered update has already counted against its quota. Its publisher uploads again if the content did not reach
    // the other writers.
    const refusal = this.#writer.state.pending.has(id) ? undefined : this.#refusal(record);
    return (
      refusal ?? this.gate.scan(update.value, () => this.#openPermitted(update.value, isOutdated))
    );
  }

  async #openPermitted(
    update: SignedUpdate,
    isOutdated: boolean,
  ): ReturnType<UploadService["open"]> {
    const { id, record } = update;
    this.#forgetOrdered();
    if (!this.#open.has(id) && !freeUploadSlot(this.#open, this.#submitted, this.#weight))
      return fail("BUSY", "too many updates are waiting to be ordered on this writer; retry later");
    // Running requests hold the object of an upload that is open already.
    const known = this.#open.get(id) ?? { update, blobs: undefined, transfers: 0, isOutdated };
    const upload: OpenUpload = Object.assign(known, {
      // Anybody who has the record can open it, and must not get it refused.
      isOutdated: known.isOutdated && isOutdated,
      completeUntil: 0,
      activeMs: performance.now(),
    });
    this.#open.set(id, upload);
    // An upload reserves its blobs, so it learns them only after this check.
    const unwanted = await (upload.blobs
      ? this.#refuseChanges(upload)
      : this.#refuseContent(upload));
    if (unwanted !== undefined) return unwanted;
    await this.#learnBlobs(
      upload,
      upload.blobs ?? this.#sharedBlobs(record) ?? (await this.#blobsOfStoredList(record)),
    );
    freeUploadSlot(this.#open, this.#submitted, this.#weight);
    return ok({ id, state: upload.blobs === undefined ? "needs-changes" : "open" });
  }

  /** Closes the open uploads that add one of these blobs where it is taken down, so that they do not reserve it. */
  async closeTakenDown(digests: readonly Digest[]): Promise<void> {
    for (const upload of [...this.#open.values()])
      if (digests.some((digest) => upload.blobs?.has(digest))) await this.#refuseChanges(upload);
  }

  /** Closes an upload that adds a file which is taken down, or whose client could damage a repository. */
  async #refuseChanges(upload: OpenUpload): Promise<Result<never> | undefined> {
    const { update } = upload;
    const { takedowns, repositories } = this.#currentDeps();
    const isGuarded = upload.isOutdated && !this.#isOrdered(update.id);
    if (takedowns.isEmpty && !isGuarded) return undefined;
    const list = await this.#lists.decodeFor(update.record);
    if (list === undefined) return undefined;
    const outdated = isGuarded ? await repositories.updateRefusal(update.record, list) : undefined;
    // A newer client may have opened it meanwhile.
    const refusal =
      (await takedownRefusal(list, takedowns)) ?? (upload.isOutdated ? outdated : undefined);
    if (refusal !== undefined) this.#open.delete(update.id);
    return refusal;
  }

  /** Closes a new upload whose list is stored already, if this writer does not take its content. */
  async #refuseContent({ update }: OpenUpload): Promise<Result<never> | undefined> {
    const list = await this.#lists.decodeFor(update.record);
    const refusal = list && (await contentRefusal(list, this.#currentDeps()));
    if (refusal !== undefined) this.#open.delete(update.id);
    return refusal;
  }

  /** Returns why this writer refuses the update now; `undefined` if it accepts it. */
  #refusal(record: UpdateRecord): Result<never> | undefined {
    const refusal =
      publisherRefusal(this.#writer, record) ?? budgetRefusal(this.#writer.state, record.changes);
    if (refusal !== undefined) return refusal;
    const fault = this.#embargoFault(record);
    if (fault !== undefined) return fail(...fault);
    if ((record.source?.observers ?? 0) > this.#network.writers.length)
      return fail("BAD_REQUEST", "the update asks for more observers than there are writers");
    return undefined;
  }

  /** Returns why all hosts would refuse the embargo of an update. */
  #embargoFault(record: UpdateRecord): readonly [code: string, detail: string] | undefined {
    if (record.embargo === undefined) return undefined;
    const { state } = this.#writer;
    const tsMs = Math.max(state.tsMs, Date.now());
    if (!supportsEmbargoes(this.#network, { ...state, tsMs }))
      return [
        "TOO_EARLY",
        `this network runs protocol version 1, which takes embargoes only from ${new Date(flagDays.embargoesMs).toISOString()} on; to use them now, ask its administrators to run: smalti epoch upgrade`,
      ];
    if (state.tsMs > Date.now() + limits.clockAheadMs)
      return [
        "TOO_EARLY",
        "the network's time is ahead, so the embargo would end early; see: smalti check",
      ];
    const refusal = embargoRefusal(record, { ...state, tsMs }, this.#network);
    return refusal && embargoFaults[refusal];
  }

  /** Returns the blobs that the change list of a record names, if another upload for its tree has the same list. */
  #sharedBlobs({ changes, tree }: UpdateRecord): ReadonlyMap<Digest, number> | undefined {
    for (const { update, blobs } of [...this.#open.values(), ...this.#submitted.values()]) {
      const isSame = update.record.changes.digest === changes.digest && update.record.tree === tree;
      if (blobs !== undefined && isSame) return blobs;
    }
    return undefined;
  }

  async #blobsOfStoredList(record: UpdateRecord): Promise<ReadonlyMap<Digest, number> | undefined> {
    const list = await this.#lists.decodeFor(record);
    // Nothing has reserved the list yet, so it may have been collected meanwhile.
    if (list === undefined || !this.#blobs.has(record.changes.digest)) return undefined;
    return this.#sharedBlobs(record) ?? blobsOf(list);
  }

  /** The groups whose records this network accepts. */
  get #groups(): ReadonlySet<Digest> {
    return new Set([...groupsOf(this.#network), ...this.#writer.state.origins]);
  }

  /** Returns an open upload, and marks it as the most recently used. */
  find(id: Digest): Result<OpenUpload> {
    const upload = this.#open.get(id);
    if (upload === undefined)
      return fail("NOT_OPEN", "no such update is open on this writer; send its record first");
    this.#open.delete(id);
    this.#open.set(id, upload);
    upload.activeMs = performance.now();
    if (upload.blobs !== undefined) this.#currentDeps().renewLease(upload.update);
    return ok(upload);
  }

  /** Names the change list of an open upload. */
  changesOf(id: Digest): Result<UpdateRecord["changes"]> {
    const upload = this.find(id);
    return upload.ok ? ok(upload.value.update.record.changes) : upload;
  }

  async putChanges(
    id: Digest,
    content: AsyncIterable<Uint8Array>,
  ): Promise<Result<{ readonly blobs: number }>> {
    const upload = this.find(id);
    if (!upload.ok) return upload;
    const { changes } = upload.value.update.record;
    const payer = this.gate.payerOf(upload.value.update);
    const amount = changes.bytes * this.#weight;
    if (!this.#listQuota.reserve(payer, amount))
      return fail("BUSY", "this writer is receiving too many change lists; retry later");
    try {
      const bytes = await this.gate.transfer(upload.value, () => receiveChanges(changes, content));
      if (!bytes.ok) return bytes;
      // Anybody can resend the list of a pending update, so all requests share the work.
      upload.value.admission ??= this.gate
        .scan(upload.value.update, () => this.#admit(upload.value, bytes.value))
        .finally(() => {
          upload.value.admission = undefined;
        });
      return await upload.value.admission;
    } finally {
      this.#listQuota.release(payer, amount);
    }
  }

  async #admit(upload: OpenUpload, bytes: Uint8Array): ReturnType<UploadService["putChanges"]> {
    const {
      changes: { digest },
      tree,
    } = upload.update.record;
    if (upload.blobs === undefined || !this.#blobs.has(digest)) {
      const sizes = await admitChanges({ digest, tree }, bytes, this.#currentDeps());
      if (!sizes.ok) return sizes;
      await this.#learnBlobs(upload, upload.blobs ?? sizes.value);
    }
    this.#currentDeps().renewLease(upload.update);
    freeUploadSlot(this.#open, this.#submitted, this.#weight);
    // A notice may have been executed while the list was being stored.
    return (await this.#refuseChanges(upload)) ?? ok({ blobs: upload.blobs?.size ?? 0 });
  }

  async missing(
    id: Digest,
    limit: number,
  ): Promise<Result<readonly { readonly digest: Digest; readonly size: number }[]>> {
    const upload = this.find(id);
    if (!upload.ok) return upload;
    const { blobs = [], completeUntil: from } = upload.value;
    const options = { from, limit };
    const { missing, completeUntil } = await this.gate.scan(upload.value.update, () =>
      runInSlices(missingBlobs(this.#blobs, blobs, options)),
    );
    upload.value.completeUntil = completeUntil;
    return ok(Array.from(missing, ([digest, size]) => ({ digest, size })));
  }

  async putBlobs(
    id: Digest,
    content: AsyncIterable<Uint8Array>,
  ): Promise<Result<{ readonly stored: number }>> {
    const upload = this.find(id);
    if (!upload.ok) return upload;
    if (upload.value.blobs === undefined)
      return fail("NOT_NAMED", "the change list has not been uploaded");
    return this.gate.transfer(upload.value, () => receiveBlobs(upload.value, content, this.#blobs));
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
    const upload = this.find(id);
    if (!upload.ok) return upload;
    const size = upload.value.blobs?.get(digest);
    if (size === undefined) return fail("NOT_NAMED", "the update does not name this blob");
    if (base !== undefined && (this.#blobs.size(base.digest) ?? 0) < base.prefix + base.suffix)
      return fail("INCOMPLETE", "the base blob is missing, or shorter than prefix and suffix");
    const blob = { digest, size, offset, by: ownerOf(upload.value) };
    const put = (): Promise<boolean> =>
      base === undefined
        ? this.#currentDeps().intake.putLarge({ ...blob, mayFork: true }, content)
        : putSpliced(this.#blobs, { ...blob, splice: base }, content);
    const work = () => catchUploadErrors(async () => ok({ complete: await put() }));
    return base === undefined
      ? this.gate.transfer(upload.value, work)
      : this.gate.splice(upload.value, work);
  }

  async offset(id: Digest, digest: Digest): Promise<Result<number>> {
    const upload = this.find(id);
    if (!upload.ok) return upload;
    const partialSize = (): Promise<number> =>
      this.#blobs.partialSize(digest, ownerOf(upload.value));
    return ok(this.#blobs.size(digest) ?? (await partialSize()));
  }

  async submit(id: Digest): Promise<Result<{ readonly state: "ordered" }>> {
    const isRepeated =
      !this.#open.has(id) && (this.#submitted.has(id) || this.#writer.state.pending.has(id));
    if (isRepeated || this.#writer.hasOutcome(id)) return ok({ state: "ordered" });
    const upload = this.find(id);
    if (!upload.ok) return upload;
    const fault = await this.gate.scan(upload.value.update, () =>
      this.#checkComplete(upload.value),
    );
    if (fault !== undefined) {
      upload.value.completeUntil = 0;
      return fault;
    }
    // Meanwhile the update may have been finished, or the epoch may have ended: then the writer would drop it.
    if (this.#writer.hasOutcome(id)) return ok({ state: "ordered" });
    const refusal = publishingRefusal(this.#writer);
    if (refusal !== undefined) return refusal;
    this.#writer.publish(upload.value.update);
    this.#open.delete(id);
    this.#forgetOrdered();
    this.#submitted.set(id, upload.value);
    return ok({ state: "ordered" });
  }

  /** Records the blobs of an upload. The index may be older than their files, as after a volume has returned. */
  async #learnBlobs(upload: OpenUpload, blobs: OpenUpload["blobs"]): Promise<void> {
    upload.blobs = blobs;
    try {
      if (blobs !== undefined) await this.#blobs.suspects.probe(blobs.keys(), { asksBucket: true });
    } catch (error) {
      upload.blobs = undefined;
      throw error;
    }
  }

  /** Returns what an update still lacks, if anything. */
  async #checkComplete(upload: OpenUpload): Promise<Result<never> | undefined> {
    const { blobs } = upload;
    if (blobs === undefined) return fail("INCOMPLETE", "the change list has not been uploaded");
    const refusal = await this.#refuseChanges(upload);
    if (refusal !== undefined) return refusal;
    const { missing, mismatch } = await runInSlices(missingBlobs(this.#blobs, blobs, { limit: 1 }));
    const [first] = missing.keys();
    if (first !== undefined) return fail("INCOMPLETE", `blob ${first} has not been uploaded`);
    if (mismatch === undefined) return undefined;
    const { digest, claimed, stored } = mismatch;
    return fail("WRONG_SIZE", `blob ${digest} has ${stored} bytes, not ${claimed}`);
  }

  /** Forgets submitted updates that have been ordered. */
  #forgetOrdered(): void {
    for (const id of this.#submitted.keys()) if (this.#isOrdered(id)) this.#submitted.delete(id);
  }

  #isOrdered(id: Digest): boolean {
    return this.#writer.hasOutcome(id) || this.#writer.state.pending.has(id);
  }

  /** Whether a blob belongs to an open upload or a submitted update. Garbage collection must keep it. */
  reserves(digest: Digest): boolean {
    this.#forgetOrdered();
    if (this.#blobs.space.hasRefused) closeIdleUploads(this.#open);
    return [...this.#open.values(), ...this.#submitted.values()].some(
      ({ update, blobs }) =>
        blobs !== undefined &&
        (update.record.changes.digest === digest || blobs.has(digest)) &&
        !this.#writer.hasOutcome(update.id),
    );
  }

  async submitPolicy(wire: Uint8Array): Promise<Result<{ readonly id: Digest }>> {
    const change = readPolicy(wire, this.#network.group, this.#verifier);
    if (!change.ok) return change;
    if (this.#writer.hasOutcome(change.value.id)) return ok({ id: change.value.id });
    if (!this.#writer.state.policy.administrators.includes(change.value.record.administrator)) {
      return fail("NOT_PERMITTED", "the key is not an administrator's");
    }
    if (change.value.record.nonce && !hasRule("policyNonces", this.#writer.state))
      return fail("NOT_SUPPORTED", "this needs protocol version 5; run: smalti epoch upgrade");
    if (this.#network.configuration.threshold > 1)
      return fail(
        "TOO_FEW_SIGNATURES",
        "this network needs the signatures of several administrators",
      );
    const ordered = this.#writer.order(messageKinds.policy, wire);
    return ordered.ok ? ok({ id: change.value.id }) : ordered;
  }
}

/** The fault for a publisher whose embargo is refused. */
const embargoFaults: Partial<Record<OutcomeCode, readonly [code: string, detail: string]>> = {
  malformed: ["MALFORMED_EMBARGO", "the embargo is invalid, or ends more than a year from now"],
  busy: ["BUSY", "too many embargoes are pending; see: smalti embargo ls"],
  expired: ["OTHER_EPOCH", "the writers changed meanwhile; publish again"],
  refused: [
    "NOT_PENDING",
    "no such embargo is pending, or its end has passed by the network's time; see: smalti embargo ls, smalti clock",
  ],
};

/** Returns the owner of partial blobs. Each belongs to one publisher, so no publisher depends on another's upload. */
export function ownerOf({ update }: OpenUpload): string {
  return update.record.publisher.slice(0, 32);
}
