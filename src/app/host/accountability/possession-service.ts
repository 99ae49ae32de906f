import {
  possessionHash,
  type ServedClaim,
  type ServedReceipt,
  signPossession,
  signServed,
} from "../../../core/accountability/index.ts";
import {
  type Digest,
  fail,
  hasDatedRule,
  hasRule,
  limits,
  ok,
  type PublicKey,
  type Result,
  toBase64,
} from "../../../core/base/index.ts";
import { type Network, refoundingsOf } from "../../../core/committee/index.ts";
import { sha256 } from "../../../core/crypto/index.ts";
import { parseTreePath } from "../../../core/mirror/index.ts";
import type { LoadedKey } from "../../../io/files/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import type { PossessionChallenge } from "../../shared/api/index.ts";
import type { ContentManager } from "../retention/index.ts";
import type { Archive } from "../store/index.ts";
import type { Heads } from "../sync/index.ts";

interface PossessionDeps {
  readonly network: Network;
  readonly role: { readonly state: { readonly protocol: number } };
  readonly nodeKey: LoadedKey;
  readonly store: { readonly blobs: BlobStore };
  readonly archive: Archive;
  readonly heads: Heads;
  readonly content: ContentManager;
  /** Called when content is missing that this host should have. */
  readonly onMissing: () => void;
}

/** Signs receipts for what this host serves, and proves possession of the content that it claims to hold. */
export class PossessionService {
  readonly #deps: PossessionDeps;

  constructor(deps: PossessionDeps) {
    this.#deps = deps;
  }

  /** Signs the response to a request for a file. */
  receipt({
    trees,
    ...claim
  }: Omit<ServedClaim, "group" | "key">): ServedReceipt | Promise<ServedReceipt> {
    const { network, nodeKey, role } = this.#deps;
    const ruleContext = { protocol: role.state.protocol, tsMs: claim.createdS * 1000 };
    // Earlier releases cannot read receipts that name a refounding.
    const namesRefounding = hasDatedRule("receiptsNameRefoundingMs", ruleContext);
    const last = namesRefounding ? refoundingsOf(network).at(-1) : undefined;
    const signer = { group: network.group, key: nodeKey.publicKey };
    const namesState = trees !== undefined && hasRule("trustedReceipts", ruleContext);
    const tag = namesState ? { trees } : last && { refounded: last.epoch };
    return signServed({ ...claim, ...signer, ...tag }, nodeKey.signer);
  }

  /**
   * Responds to a challenge. If the content is missing or damaged, the host signs nothing, reports that and fetches it
   * again. A disk error therefore never convicts an honest host.
   */
  async respond(
    content: Digest,
    { nonce, part, at }: PossessionChallenge,
  ): Promise<
    Result<{ readonly key: PublicKey; readonly answer: Digest; readonly signature?: string }>
  > {
    const { store, network, nodeKey, content: localContent, onMissing } = this.#deps;
    const size = store.blobs.size(content);
    if (size === undefined) {
      if (at !== undefined && this.#shouldHave(content, at)) onMissing();
      return fail("NOT_FOUND", "this host does not have that content");
    }
    const [start, end] = part ?? [0, size];
    const bytesMax = part === undefined ? limits.packedBlobBytesMax : limits.possessionBytesMax;
    if (start > end || end > size || end - start > bytesMax)
      return fail(
        "TOO_LONG",
        `a challenge covers at most ${bytesMax} bytes; request a range of a larger file`,
      );
    const bytes = await readRange(store.blobs, content, [start, end]).catch(() => undefined);
    if (bytes === undefined) {
      localContent.repairs.request({ digest: content, size });
      return fail("BUSY", "this content is being fetched again");
    }
    const hash = possessionHash(nonce, bytes);
    const { publicKey: key } = nodeKey;
    // Not signed: a wrong response for a range could not be proven to third parties.
    if (part !== undefined) return ok({ key, answer: hash });
    // Reading verifies only checksums, and this signature would convict the host for whatever its bucket returns.
    if (sha256(bytes) !== content)
      return fail(
        "BUSY",
        "this host's copy is damaged; its operator must run: smalti fsck --repair",
      );
    const claim = { group: network.group, key, content, nonce, answer: hash };
    const { signature } = signPossession(claim, nodeKey.signer);
    return ok({ key, answer: hash, signature: toBase64(signature) });
  }

  /** Whether the file at that height and path has this content, and this host should keep it. */
  #shouldHave(content: Digest, { height, path }: NonNullable<PossessionChallenge["at"]>): boolean {
    const { archive, heads, content: localContent } = this.#deps;
    const { retainer } = localContent;
    const names = parseTreePath(path);
    const record = height <= heads.servedHeight ? archive.height(height) : undefined;
    if (!names.ok || record === undefined || !retainer.keeps(height)) return false;
    const [tree = "", ...segments] = names.value;
    const file = { tree, path: segments.join("/"), digest: content };
    if (!retainer.mirroredTrees.served.has(tree, file.path)) return false;
    if (retainer.takedowns.isBarred(file)) return false;
    const entry = archive.entry(record, tree, segments);
    return entry?.kind === "file" && entry.digest === content;
  }
}

async function readRange(
  blobs: BlobStore,
  digest: Digest,
  [start, end]: readonly [number, number],
): Promise<Uint8Array> {
  if (start === 0 && end === blobs.size(digest)) return blobs.read(digest);
  const chunks: Uint8Array[] = [];
  for await (const chunk of blobs.stream(digest, start, end)) chunks.push(chunk);
  return Buffer.concat(chunks);
}
