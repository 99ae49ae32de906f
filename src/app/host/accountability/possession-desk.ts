import {
  possessionAnswer,
  type ServedClaim,
  type ServedReceipt,
  signPossession,
  signServed,
} from "../../../core/accountability/index.ts";
import {
  type Digest,
  fail,
  hasDatedRule,
  limits,
  ok,
  type PublicKey,
  type Result,
  toBase64,
} from "../../../core/base/index.ts";
import { type Network, refoundingsOf } from "../../../core/committee/index.ts";
import { parseTreePath } from "../../../core/mirror/index.ts";
import type { LoadedKey } from "../../../io/files/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import type { PossessionQuestion } from "../gateway/index.ts";
import type { Content } from "../retention/index.ts";
import type { Archive } from "../store/index.ts";
import type { Heads } from "../sync/index.ts";

interface PossessionParts {
  readonly network: Network;
  readonly role: { readonly state: { readonly protocol: number } };
  readonly nodeKey: LoadedKey;
  readonly store: { readonly blobs: BlobStore };
  readonly archive: Archive;
  readonly heads: Heads;
  readonly content: Content;
  /** Called when content is missing that this host should have. */
  readonly onMissing: () => void;
}

/** Signs for what this host serves, and proves that it has what it claims. */
export class PossessionDesk {
  readonly #parts: PossessionParts;

  constructor(parts: PossessionParts) {
    this.#parts = parts;
  }

  /** Signs an answer to a request for a file. */
  receipt(claim: Omit<ServedClaim, "group" | "key">): ServedReceipt | Promise<ServedReceipt> {
    const { network, nodeKey, role } = this.#parts;
    const now = { protocol: role.state.protocol, tsMs: claim.createdS * 1000 };
    // Earlier releases cannot read receipts that name a refounding.
    const isNamed = hasDatedRule("receiptsNameRefoundingMs", now);
    const last = isNamed ? refoundingsOf(network).at(-1) : undefined;
    const by = { group: network.group, key: nodeKey.publicKey };
    const known = last === undefined ? {} : { refounded: last.epoch };
    return signServed({ ...claim, ...by, ...known }, nodeKey.signer);
  }

  /**
   * Answers a challenge. If the content is missing or damaged, the host signs nothing, says so and fetches it again. A
   * disk error therefore never convicts an honest host.
   */
  async answer(
    content: Digest,
    { nonce, part, at }: PossessionQuestion,
  ): Promise<
    Result<{ readonly key: PublicKey; readonly answer: Digest; readonly signature?: string }>
  > {
    const { store, network, nodeKey, content: kept, onMissing } = this.#parts;
    const size = store.blobs.size(content);
    if (size === undefined) {
      if (at !== undefined && this.#shouldHave(content, at)) onMissing();
      return fail("NOT_FOUND", "this content is not here");
    }
    const [start, end] = part ?? [0, size];
    const most = part === undefined ? limits.packedBlobBytesMax : limits.possessionBytesMax;
    if (start > end || end > size || end - start > most)
      return fail(
        "TOO_LONG",
        `a question covers at most ${most} bytes of the file; ask for a part of a longer one`,
      );
    const bytes = await readPart(store.blobs, content, [start, end]).catch(() => undefined);
    if (bytes === undefined) {
      kept.wantBlob({ digest: content, size });
      return fail("BUSY", "this content is being fetched again");
    }
    const hash = possessionAnswer(nonce, bytes);
    const { publicKey: key } = nodeKey;
    // Not signed: a wrong answer about a part could not be proven to others.
    if (part !== undefined) return ok({ key, answer: hash });
    const claim = { group: network.group, key, content, nonce, answer: hash };
    const { signature } = signPossession(claim, nodeKey.signer);
    return ok({ key, answer: hash, signature: toBase64(signature) });
  }

  /** Whether the file at that height and path has this content, and this host should keep it. */
  #shouldHave(content: Digest, { height, path }: NonNullable<PossessionQuestion["at"]>): boolean {
    const { archive, heads, content: kept } = this.#parts;
    const { retainer } = kept;
    const names = parseTreePath(path);
    const record = height <= heads.servedHeight ? archive.height(height) : undefined;
    if (!names.ok || record === undefined || !retainer.keeps(height)) return false;
    const [tree = "", ...below] = names.value;
    if (!retainer.holdings.served.has(tree, below.join("/"))) return false;
    const entry = archive.entry(record, tree, below);
    return entry?.kind === "file" && entry.digest === content;
  }
}

async function readPart(
  blobs: BlobStore,
  digest: Digest,
  [start, end]: readonly [number, number],
): Promise<Uint8Array> {
  if (start === 0 && end === blobs.size(digest)) return blobs.read(digest);
  const pieces: Uint8Array[] = [];
  for await (const piece of blobs.stream(digest, start, end)) pieces.push(piece);
  return Buffer.concat(pieces);
}
