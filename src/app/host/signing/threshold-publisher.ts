import { setImmediate } from "node:timers/promises";
import { CodedError, type Digest, limits, type PublicKey, utf8 } from "../../../core/base/index.ts";
import { sha256, taggedDigest } from "../../../core/crypto/index.ts";
import {
  decodeOutcome,
  EncodedChanges,
  encodingChanges,
  listBytesMaxOf,
  type MirrorState,
  type OutcomeCode,
  type StageLink,
  stateKeys,
  type UpdateSource,
  updateBody,
  weighingChanges,
} from "../../../core/mirror/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import { runInSlices } from "../../shared/async/index.ts";
import {
  CancelledError,
  type ContentHashes,
  type SignedChanges,
  type Signing,
} from "../../shared/signatures/index.ts";
import type { SignerDeps } from "./signer-deps.ts";

/** Small files that are stored with one write. */
const smallAtOnce = 256;

/** An update that the writers publish themselves. */
export interface Publication {
  readonly tree: string;
  readonly baseHeight: number;
  /** The stage of a large update that it switches to. */
  readonly stage?: StageLink | undefined;
  readonly nonce: string;
  /** Whether to derive another nonce if an update with this one has any outcome. */
  readonly skipsFinished?: boolean;
  readonly source?: UpdateSource;
  readonly signed: SignedChanges;
  readonly publisherKey: PublicKey;
  readonly isCancelled: () => boolean;
  /** Called once all new files are stored. */
  readonly onStored?: () => void;
}

/** The components that sign files and publish them. */
export interface FileSigningDeps {
  readonly signing: Signing;
  readonly publisher: ThresholdPublisher;
  readonly hashes: ContentHashes;
}

/**
 * Publishes the writers' own updates. A threshold key signs each one, and it is published when its last signature share
 * is ordered.
 */
export class ThresholdPublisher {
  readonly #deps: Pick<SignerDeps, "network" | "store" | "fetcher" | "role">;
  readonly #signing: Signing;
  /**
   * Reference counts of new blobs that no ordered update names yet. Bound: the files of the updates that are being
   * signed, at most `updatesAtOnce` (8) and one per tree with rules; removed afterwards.
   */
  readonly #reserved = new Map<Digest, number>();

  constructor(deps: Pick<SignerDeps, "network" | "store" | "fetcher" | "role">, signing: Signing) {
    this.#deps = deps;
    this.#signing = signing;
  }

  reserves(digest: Digest): boolean {
    return this.#reserved.has(digest);
  }

  /** Stores an update's files and signs the update. The last signature share publishes it. */
  async publish(publication: Publication): Promise<void> {
    const { store, fetcher, network } = this.#deps;
    const { tree, baseHeight, nonce, source, signed, publisherKey, isCancelled, onStored } =
      publication;
    const list = { tree, baseHeight, changes: signed.changes, stage: publication.stage };
    const bytes = await runInSlices(encodingChanges(list));
    const encoded = new EncodedChanges(bytes);
    await refuseUnreadable(encoded, this.#deps.role.state);
    const digest = sha256(bytes);
    const blobs = [...signed.blobs, { digest, bytes }];
    this.#reserve(blobs, 1);
    try {
      await storeBlobs(store.blobs, blobs);
      onStored?.();
      fetcher.lists.add(digest, encoded);
      const bodyWith = (nonce: string): Uint8Array =>
        updateBody({
          group: network.group,
          publisher: publisherKey,
          tree,
          nonce,
          changes: { digest, bytes: bytes.length },
          ...(source === undefined ? {} : { source }),
        });
      const isUsed = (outcome: OutcomeCode): boolean =>
        publication.skipsFinished === true ||
        outcome === "busy" ||
        (source !== undefined && outcome === "conflict");
      const body = bodyWith(this.#unusedNonce(nonce, bodyWith, isUsed));
      const name = this.#signing.keys.get(publisherKey)?.name;
      if (name === undefined) throw new CancelledError("the key was revoked");
      await this.#signing.sign({ key: name, payload: { kind: "update", body } }, isCancelled);
    } finally {
      this.#reserve(blobs, -1);
    }
  }

  /**
   * Returns the first nonce in a hash chain whose update has no outcome that `isUsed` accepts. A finished update cannot
   * be resubmitted, although the same changes may apply later. All writers see the same outcomes, so they choose the
   * same nonce.
   */
  #unusedNonce(
    first: string,
    bodyWith: (nonce: string) => Uint8Array,
    isUsed: (outcome: OutcomeCode) => boolean,
  ): string {
    for (let nonce = first; ; nonce = sha256(utf8(nonce)).slice(0, first.length)) {
      const id = taggedDigest("update", bodyWith(nonce));
      const stored = this.#deps.store.state.get(stateKeys.update(id));
      const record = stored && decodeOutcome(stored);
      if (record?.ok !== true || !isUsed(record.value.outcome)) return nonce;
    }
  }

  #reserve(blobs: SignedChanges["blobs"], delta: number): void {
    for (const { digest } of blobs) {
      const count = (this.#reserved.get(digest) ?? 0) + delta;
      if (count > 0) this.#reserved.set(digest, count);
      else this.#reserved.delete(digest);
    }
  }
}

/** Throws UNSIGNABLE if execution would refuse a list as malformed, which no further attempt would change. */
async function refuseUnreadable(list: EncodedChanges, state: MirrorState): Promise<void> {
  const decoded = await runInSlices(list.read());
  const weight = decoded.ok
    ? await runInSlices(weighingChanges(decoded.value))
    : Number.POSITIVE_INFINITY;
  if (weight <= state.commitChanges && list.bytes.length <= listBytesMaxOf(state)) return;
  const cause = decoded.ok ? "it exceeds the budget of a commit" : decoded.error.detail;
  throw new CodedError(
    "UNSIGNABLE",
    `the update is invalid with its signatures (${cause}); publish fewer files at a time`,
  );
}

/** Stores blobs. Small ones are written in batches, because each write costs a sync of the disk. */
async function storeBlobs(store: BlobStore, blobs: SignedChanges["blobs"]): Promise<void> {
  const isSmall = ({ bytes }: { readonly bytes: Uint8Array }): boolean =>
    bytes.length <= limits.packedBlobBytesMax;
  // An update that frees space may need signatures too.
  for (const { digest } of blobs) store.space.prioritise(digest);
  const small = blobs.filter(isSmall);
  for (let i = 0; i < small.length; i += smallAtOnce) {
    await store.putSmall(small.slice(i, i + smallAtOnce));
    await setImmediate();
  }
  for (const { digest, bytes } of blobs) {
    if (isSmall({ bytes }) || store.has(digest)) continue;
    const chunks = (async function* () {
      yield bytes;
    })();
    await store.putLarge({ digest, size: bytes.length, offset: 0 }, chunks);
  }
}
