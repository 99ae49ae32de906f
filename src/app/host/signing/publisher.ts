import { setImmediate } from "node:timers/promises";
import { type Digest, defined, limits, type PublicKey, utf8 } from "../../../core/base/index.ts";
import { sha256, taggedDigest } from "../../../core/crypto/index.ts";
import {
  decodeOutcome,
  EncodedChanges,
  encodingChanges,
  stateKeys,
  type UpdateSource,
  updateBody,
} from "../../../core/mirror/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import { runInSlices } from "../../shared/async/index.ts";
import type { ContentHashes } from "./content-hashes.ts";
import type { SignedChanges } from "./signed-files.ts";
import type { SignerParts, Signing } from "./signing.ts";

/** Small files that are stored at a time. */
const smallAtOnce = 256;

/** Something that the writers publish themselves. */
export interface Publication {
  readonly tree: string;
  readonly baseHeight: number;
  readonly nonce: string;
  readonly source?: UpdateSource;
  readonly signed: SignedChanges;
  readonly by: PublicKey;
  readonly isGone: () => boolean;
  /** Called once all new files are stored. */
  readonly onStored?: () => void;
}

/** What signs files, and publishes them. */
export interface FileSigning {
  readonly signing: Signing;
  readonly publisher: Publisher;
  readonly hashes: ContentHashes;
}

/** Publishes updates of the writers themselves: a joint key signs them, and with the last part of that they appear. */
export class Publisher {
  readonly #of: Pick<SignerParts, "network" | "store" | "fetcher">;
  readonly #signing: Signing;
  /**
   * New files that no update in the order names yet. Bound: the files of updates that are being signed, at most
   * `updatesAtOnce` (8) and one per tree of rules; removed afterwards.
   */
  readonly #reserved = new Map<Digest, number>();

  constructor(of: Pick<SignerParts, "network" | "store" | "fetcher">, signing: Signing) {
    this.#of = of;
    this.#signing = signing;
  }

  reserves(digest: Digest): boolean {
    return this.#reserved.has(digest);
  }

  /** Stores what the writers publish themselves, and signs it. The last signature publishes it. */
  async publish(of: Publication): Promise<void> {
    const { store, fetcher, network } = this.#of;
    const { tree, baseHeight, nonce, source, signed, by, isGone, onStored } = of;
    const list = { tree, baseHeight, changes: signed.changes };
    const bytes = await runInSlices(encodingChanges(list));
    const digest = sha256(bytes);
    const blobs = [...signed.blobs, { digest, bytes }];
    this.#reserve(blobs, 1);
    try {
      await keep(store.blobs, blobs);
      onStored?.();
      fetcher.lists.keep(digest, new EncodedChanges(bytes));
      const bodyWith = (nonce: string): Uint8Array =>
        updateBody({
          ...{ group: network.group, publisher: by, tree, nonce },
          changes: { digest, bytes: bytes.length },
          ...(source === undefined ? {} : { source }),
        });
      const body = bodyWith(source === undefined ? nonce : this.#unspent(nonce, bodyWith));
      const { name } = defined(this.#signing.keys.get(by), "a key that signs");
      await this.#signing.sign({ key: name, wanted: { kind: "update", body } }, isGone);
    } finally {
      this.#reserve(blobs, -1);
    }
  }

  /**
   * Returns the first nonce of a chain whose update has met no conflict. Such an update cannot be sent again,
   * although the same changes may fit later. All writers see the same outcomes, so they take the same nonce.
   */
  #unspent(first: string, bodyWith: (nonce: string) => Uint8Array): string {
    for (let nonce = first; ; nonce = sha256(utf8(nonce)).slice(0, first.length)) {
      const id = taggedDigest("update", bodyWith(nonce));
      const stored = this.#of.store.state.get(stateKeys.update(id));
      const record = stored && decodeOutcome(stored);
      if (record?.ok !== true || record.value.outcome !== "conflict") return nonce;
    }
  }

  #reserve(blobs: SignedChanges["blobs"], by: number): void {
    for (const { digest } of blobs) {
      const count = (this.#reserved.get(digest) ?? 0) + by;
      if (count > 0) this.#reserved.set(digest, count);
      else this.#reserved.delete(digest);
    }
  }
}

/** Stores files, the small ones by the hundred: each time costs a sync of the disk. */
async function keep(store: BlobStore, blobs: SignedChanges["blobs"]): Promise<void> {
  const isSmall = ({ bytes }: { readonly bytes: Uint8Array }): boolean =>
    bytes.length <= limits.packedBlobBytesMax;
  const small = blobs.filter(isSmall);
  for (let i = 0; i < small.length; i += smallAtOnce) {
    await store.putSmall(small.slice(i, i + smallAtOnce));
    await setImmediate();
  }
  for (const { digest, bytes } of blobs) {
    if (isSmall({ bytes }) || store.has(digest)) continue;
    const pieces = (async function* () {
      yield bytes;
    })();
    await store.putLarge({ digest, size: bytes.length, offset: 0 }, pieces);
  }
}
