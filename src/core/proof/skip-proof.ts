import { fail, fromBase64, ok, type Result } from "../base/index.ts";
import { lineageOf, type Network } from "../committee/index.ts";
import { type Checkpoint, leafHash, verifyInclusion } from "../crypto/index.ts";
import { decodeLeaf, type SkipLeaf } from "../mirror/index.ts";
import { type Trust, verifyCertified } from "./certified.ts";

/** Skips on a full page of `GET /.smalti/v1/skips`. A shorter page is the last one. */
export const skipsPerPage = 64;

/** A message that execution skipped because it threw, as the certified log records it. */
export interface ProvenSkip {
  readonly skip: SkipLeaf;
  readonly leafIndex: number;
  /** The name of the writer that ordered the message, if the skip has one. */
  readonly authorName: string | undefined;
}

type Json = Readonly<Record<string, unknown>>;

/**
 * Verifies a page of skips, whose leaf indexes must rise from `from` on. It does not prove that the page is complete.
 * Error codes: MALFORMED_PROOF, WRONG_PROOF, and those of {@link verifyCertified}.
 */
export function verifySkips(trust: Trust, page: Json, from: number): Result<readonly ProvenSkip[]> {
  const { skips, checkpoint } = page;
  if (!Array.isArray(skips) || skips.length > skipsPerPage)
    return fail("MALFORMED_PROOF", "the list of skips is missing or too long");
  if (skips.length === 0) return ok([]);
  if (typeof checkpoint !== "string") return fail("MALFORMED_PROOF", "the page has no checkpoint");
  const certified = verifyCertified(trust, checkpoint);
  if (!certified.ok) return certified;
  const proven: ProvenSkip[] = [];
  for (const entry of skips) {
    const next = verifySkip(trust.network, entry ?? {}, certified.value.checkpoint);
    if (!next.ok) return next;
    if (next.value.leafIndex <= (proven.at(-1)?.leafIndex ?? from - 1))
      return fail("WRONG_PROOF", "the skips are not in the order of the log");
    proven.push(next.value);
  }
  return ok(proven);
}

function verifySkip(network: Network, entry: Json, checkpoint: Checkpoint): Result<ProvenSkip> {
  const { leafIndex, leaf, proof } = entry;
  if (typeof leafIndex !== "number" || !Array.isArray(proof) || proof.length > 64)
    return fail("MALFORMED_PROOF", "a skip lacks its leafIndex or proof");
  const bytes = decodeBase64(leaf);
  const hashes = proof.map(decodeBase64);
  if (hashes.some(({ length }) => length !== 32))
    return fail("MALFORMED_PROOF", "a proof hash is not 32 bytes of base64");
  if (!verifyInclusion({ hash: leafHash(bytes), index: leafIndex }, checkpoint, hashes))
    return fail("WRONG_PROOF", "the skip is not in the log that the writers cosigned");
  const decoded = decodeLeaf(bytes);
  if (!decoded.ok || decoded.value.kind !== "skip")
    return fail("WRONG_PROOF", "the leaf is not a skip");
  const skip = decoded.value;
  // The keys of a past committee may be stolen. They must not change how later epochs execute.
  const lineage = lineageOf(network);
  const epochIndex = lineage.findLastIndex(({ parent }) => (parent?.at.size ?? 0) <= leafIndex);
  const lastCommit = lineage[epochIndex + 1]?.parent?.at.commit.index ?? Number.POSITIVE_INFINITY;
  if (skip.epoch !== lineage[epochIndex]?.epoch || skip.commit.index > lastCommit)
    return fail("WRONG_PROOF", "the skip names a commit of another epoch");
  const author = skip.author === undefined ? undefined : lineage[epochIndex].writers[skip.author];
  return ok({ skip, leafIndex, authorName: author?.name });
}

function decodeBase64(base64: unknown): Uint8Array {
  return (typeof base64 === "string" ? fromBase64(base64) : undefined) ?? new Uint8Array(0);
}
