import {
  Author,
  assert,
  type Brand,
  compareText,
  type Digest,
  type Fault,
  fail,
  fromHex,
  limits,
  ok,
  type PublicKey,
  type Result,
  Round,
} from "../base/index.ts";
import {
  bytes,
  decode,
  digest,
  encode,
  exactBytes,
  fields,
  list,
  natural,
  read,
  readValue,
  type Shape,
  type Value,
} from "../codec/index.ts";
import { readPayload, type Segment } from "../consensus/index.ts";
import { sha256, signingBytes, taggedDigest, type Verifier } from "../crypto/index.ts";
import type { CommitRule } from "./commit-rule.ts";

/** The parameters of an epoch. Whether a block is valid depends on its bytes and on these alone. */
export interface DagConfig {
  readonly group: Digest;
  readonly epoch: number;
  /** Block keys in author order. */
  readonly keys: readonly PublicKey[];
  readonly rule: CommitRule;
  /** Leader slots of each round, 1 … n. */
  readonly leadersPerRound: number;
  /**
   * Number of commits in earlier epochs, and in the group that this one split from. This epoch continues from there.
   */
  readonly commitsBefore?: number;
  /** Order time before the first commit, milliseconds. */
  readonly genesisTimeMs: number;
  /** Distance from the last committed leader down to the horizon, in rounds. */
  readonly gcRounds: number;
}

/** Names one block. Ordered by (round, author, digest). */
export interface Ref {
  readonly round: Round;
  readonly author: Author;
  readonly digest: Digest;
}

/** What a writer signs each round (`dag.md` §2). `tsMs` is the author's clock, milliseconds. */
export interface Header {
  readonly group: Digest;
  readonly epoch: number;
  readonly author: Author;
  readonly round: Round;
  readonly tsMs: number;
  /** `parents[0]` is the author's own previous block; the others follow in author order. */
  readonly parents: readonly Ref[];
  readonly payload: { readonly digest: Digest; readonly bytes: number; readonly segments: number };
  readonly commitVotes: readonly CommitVote[];
}

/** States that the author made or adopted commit `index` with this digest. Endorses the whole chain below it. */
export interface CommitVote {
  readonly index: number;
  readonly digest: Digest;
}

/** A header as its author signed it: enough to count its votes, and to convict the author. */
export interface SignedHeader {
  readonly bytes: Uint8Array;
  readonly signature: Uint8Array;
}

/** A decoded block. */
export interface Block {
  readonly ref: Ref;
  readonly header: Header;
  readonly signed: SignedHeader;
  readonly payload: Uint8Array;
  readonly segments: readonly Segment[];
  /** Header, signature and payload as bytes, on the wire and in the log. */
  readonly wire: Uint8Array;
}

/** A block that passed {@link verifyBlock}. The state machine accepts no other. */
export type VerifiedBlock = Brand<Block, "VerifiedBlock">;

/** Returns the ref as a string, for use as a map key. */
export function refKey(ref: Ref): string {
  return `${ref.round}:${ref.author}:${ref.digest}`;
}

export function sameRef(a: Ref, b: Ref): boolean {
  return a.round === b.round && a.author === b.author && a.digest === b.digest;
}

/** Compares by round, author and digest. The digest makes the order of twins total (pitfall 24). */
export function compareRefs(a: Ref, b: Ref): number {
  return a.round - b.round || a.author - b.author || compareText(a.digest, b.digest);
}

/** Returns the ref of the implicit block that every author has at round 0. */
export function genesisRef(config: Pick<DagConfig, "group" | "epoch">, author: Author): Ref {
  const bytes = encode([fromHex(config.group), config.epoch, author]);
  return { round: Round(0), author, digest: taggedDigest("genesis-block", bytes) };
}

export function refValue(ref: Ref): Value {
  return [ref.round, ref.author, fromHex(ref.digest)];
}

export const refShape: Shape<Ref> = (value, what) => {
  const [round, author, hash] = fields(3)(value, what);
  return {
    round: Round(natural(2 ** 32 - 1)(round, `${what}.round`)),
    author: Author(natural(65535)(author, `${what}.author`)),
    digest: digest(hash, `${what}.digest`),
  };
};

const commitVoteShape: Shape<CommitVote> = (value, what) => {
  const [index, hash] = fields(2)(value, what);
  return { index: natural()(index, `${what}.index`), digest: digest(hash, `${what}.digest`) };
};

const headerShape: Shape<Header> = (value, what) => {
  const [group, epoch, author, round, tsMs, parents, payload, votes] = fields(8)(value, what);
  const [payloadDigest, payloadBytes, segments] = fields(3)(payload, `${what}.payload`);
  return {
    group: digest(group, `${what}.group`),
    epoch: natural(2 ** 32 - 1)(epoch, `${what}.epoch`),
    author: Author(natural(65535)(author, `${what}.author`)),
    round: Round(natural(2 ** 32 - 1)(round, `${what}.round`)),
    tsMs: natural(2 ** 48 - 1)(tsMs, `${what}.tsMs`),
    parents: list(refShape, limits.committeeWritersMax)(parents, `${what}.parents`),
    payload: {
      digest: digest(payloadDigest, `${what}.payload.digest`),
      bytes: natural(limits.payloadBytesMax)(payloadBytes, `${what}.payload.bytes`),
      segments: natural(limits.segmentsMax)(segments, `${what}.payload.segments`),
    },
    commitVotes: list(commitVoteShape, limits.commitVotesMax)(votes, `${what}.commitVotes`),
  };
};

/** Longest encoding: a parent takes up to 43 bytes, a commit vote 44. */
const longestHeader = 256 + limits.committeeWritersMax * 43 + limits.commitVotesMax * 44;
assert(longestHeader <= limits.headerBytesMax, "all parents and votes fit a header");

/** Returns the canonical bytes of a header, which its identity covers. */
export function encodeHeader(header: Header): Uint8Array {
  const { payload } = header;
  return encode([
    fromHex(header.group),
    header.epoch,
    header.author,
    header.round,
    header.tsMs,
    header.parents.map(refValue),
    [fromHex(payload.digest), payload.bytes, payload.segments],
    header.commitVotes.map((vote) => [vote.index, fromHex(vote.digest)]),
  ]);
}

/** Names a slot. A writer signs one block per slot; two of them convict it. */
export type SlotName = Pick<Header, "group" | "epoch" | "author" | "round">;

/** Hashes the bytes of a header without decoding them. */
export function headerBodyDigest(headerBytes: Uint8Array): Digest {
  return sha256(headerBytes);
}

/**
 * Returns the identity of a block: a hash of its slot and its header's digest, without the signature (pitfall 23). The
 * slot is hashed separately, so a proof against its author is short: two signed header digests of one slot suffice.
 */
export function slotIdentity(slot: SlotName, body: Digest): Digest {
  return taggedDigest(
    "header",
    encode([fromHex(slot.group), slot.epoch, slot.author, slot.round, fromHex(body)]),
  );
}

/** Returns the {@link slotIdentity} of a header from its bytes. */
export function headerDigest(slot: SlotName, headerBytes: Uint8Array): Digest {
  return slotIdentity(slot, headerBodyDigest(headerBytes));
}

/** Returns the bytes that the author of a block signs. */
export function blockSigningBytes(identity: Digest): Uint8Array {
  return signingBytes("block", identity);
}

export function signedHeaderValue(signed: SignedHeader): Value {
  return [signed.bytes, signed.signature];
}

export const signedHeaderShape: Shape<SignedHeader> = (value, what) => {
  const [header, signature] = fields(2)(value, what);
  return {
    bytes: bytes(limits.headerBytesMax)(header, `${what}.header`),
    signature: exactBytes(64)(signature, `${what}.signature`),
  };
};

/** Peers refuse a longer `wire`. */
const longestWire = limits.payloadBytesMax + limits.headerBytesMax + 256;

/** Returns the `wire` of a {@link Block}. */
export function wireOf(signed: SignedHeader, payload: Uint8Array): Uint8Array {
  return encode([signed.bytes, signed.signature, payload]);
}

/**
 * Why a block is invalid. `by: "relay"` blames the peer that sent it, and proves nothing about an author. `by:
 * "author"` means a valid signature on invalid content, which is a transferable proof against the author.
 */
export type InvalidBlock =
  (Fault & { readonly by: "relay" }) | (Fault & { readonly by: "author"; readonly author: Author });

type Checked<T> = Result<T, InvalidBlock>;

function relayFault(fault: Fault): Checked<never> {
  return { ok: false, error: { ...fault, by: "relay" } };
}

function authorFault(author: Author, code: string, detail: string): Checked<never> {
  return { ok: false, error: { code, detail, by: "author", author } };
}

/** Decodes a header and verifies its signature. That is enough for commit votes and evidence. */
export function verifySignedHeader(
  signed: SignedHeader,
  config: DagConfig,
  verifier: Verifier,
): Checked<{ readonly ref: Ref; readonly header: Header }> {
  assert(config.keys.length === config.rule.n, "the rule fits the committee");
  const decoded = read(signed.bytes, headerShape, "header");
  if (!decoded.ok) return relayFault(decoded.error);
  const header = decoded.value;
  const key = config.keys[header.author];
  if (header.group !== config.group || header.epoch !== config.epoch) {
    return relayFault({
      code: "WRONG_GROUP",
      detail: "the block belongs to another group or epoch",
    });
  }
  if (key === undefined)
    return relayFault({ code: "UNKNOWN_AUTHOR", detail: `no writer ${header.author}` });
  const identity = headerDigest(header, signed.bytes);
  if (!verifier.verify(key, blockSigningBytes(identity), signed.signature)) {
    return relayFault({ code: "BAD_SIGNATURE", detail: `not signed by writer ${header.author}` });
  }
  return {
    ok: true,
    value: { ref: { round: header.round, author: header.author, digest: identity }, header },
  };
}

/** Checks the validity of a block (`dag.md` §3). It is stateless: every correct host always gets the same result. */
export function verifyBlock(
  wire: Uint8Array,
  config: DagConfig,
  verifier: Verifier,
): Checked<VerifiedBlock> {
  const parts = splitWire(wire);
  if (!parts.ok) return relayFault(parts.error);
  const { signed, payload } = parts.value;
  const verified = verifySignedHeader(signed, config, verifier);
  if (!verified.ok) return verified;
  const { ref, header } = verified.value;
  const fault = parentsFault(header, config) ?? votesFault(header);
  if (fault !== undefined) return authorFault(header.author, "INVALID_HEADER", fault);
  if (payload.length !== header.payload.bytes || sha256(payload) !== header.payload.digest) {
    return relayFault({
      code: "WRONG_PAYLOAD",
      detail: "the payload is not the one the header names",
    });
  }
  const segments = readPayload(payload);
  if (!segments.ok) return authorFault(header.author, "INVALID_PAYLOAD", segments.error.detail);
  if (segments.value.length !== header.payload.segments)
    return authorFault(header.author, "INVALID_PAYLOAD", "wrong segment count");
  assert(wire.length < longestWire, "peers accept the length of a valid block");
  const block: Block = { ref, header, signed, payload, segments: segments.value, wire };
  return { ok: true, value: block as VerifiedBlock };
}

const wireShape: Shape<{ signed: SignedHeader; payload: Uint8Array }> = (value, what) => {
  const [header, signature, payload] = fields(3)(value, what);
  return {
    signed: signedHeaderShape([header ?? null, signature ?? null], what),
    payload: bytes(limits.payloadBytesMax)(payload, `${what}.payload`),
  };
};

function splitWire(wire: Uint8Array): Result<{ signed: SignedHeader; payload: Uint8Array }> {
  const decoded = decode(wire);
  const parts = decoded.ok ? readValue(decoded.value, wireShape, "block") : decoded;
  if (!parts.ok) return parts;
  const { signed, payload } = parts.value;
  assert(payload.length < wire.length, "a block is longer than its payload");
  // The wire ends with the payload, so a view of it saves a copy.
  return ok({ signed, payload: wire.subarray(wire.length - payload.length) });
}

/** Returns which block the bytes claim to be. Only the form of the header is checked. */
export function claimedRef(wire: Uint8Array): Ref | undefined {
  const parts = splitWire(wire);
  if (!parts.ok) return undefined;
  const { signed } = parts.value;
  const header = read(signed.bytes, headerShape, "header");
  if (!header.ok) return undefined;
  const { round, author } = header.value;
  return { round, author, digest: headerDigest(header.value, signed.bytes) };
}

/** Splits an untrusted block into signed header and payload. Nothing is verified. */
export function blockParts(
  wire: Uint8Array,
): { readonly signed: SignedHeader; readonly payload: Uint8Array } | undefined {
  const parts = splitWire(wire);
  return parts.ok ? parts.value : undefined;
}

/**
 * Decodes a block that was verified before, such as one from this host's own checksummed log. Checks the payload
 * against the header, but no signature.
 */
export function blockFromWire(wire: Uint8Array): Result<VerifiedBlock> {
  const parts = splitWire(wire);
  if (!parts.ok) return parts;
  const { signed, payload } = parts.value;
  const header = read(signed.bytes, headerShape, "header");
  if (!header.ok) return header;
  if (sha256(payload) !== header.value.payload.digest)
    return fail("WRONG_PAYLOAD", "the payload is not the named one");
  const segments = readPayload(payload);
  if (!segments.ok) return segments;
  const { round, author } = header.value;
  const ref = { round, author, digest: headerDigest(header.value, signed.bytes) };
  const block: Block = {
    ref,
    header: header.value,
    signed,
    payload,
    segments: segments.value,
    wire,
  };
  return { ok: true, value: block as VerifiedBlock };
}

function parentsFault(header: Header, config: DagConfig): string | undefined {
  const n = config.keys.length;
  if (header.round < 1) return "the round is at least 1";
  if (header.parents.length < 1 || header.parents.length > n) return "between one and n parents";
  if (header.parents[0]?.author !== header.author) return "the first parent is the author's own";
  let direct = 0;
  for (const [i, parent] of header.parents.entries()) {
    const fault = parentFault(header, i, config);
    if (fault !== undefined) return fault;
    if (parent.round === header.round - 1) direct++;
  }
  return direct >= config.rule.parentQuorum ? undefined : "too few parents in the round before";
}

/** Why a parent is refused. It depends only on bytes and configuration, so that all hosts agree (pitfall 5). */
function parentFault(header: Header, i: number, config: DagConfig): string | undefined {
  const parent = header.parents[i];
  assert(parent !== undefined, "the parent exists");
  if (parent.author >= config.keys.length) return "a parent of an unknown author";
  if (i > 0 && parent.author === header.author) return "a second parent of the author";
  if (i > 1 && parent.author <= (header.parents[i - 1]?.author ?? -1))
    return "parents are in author order, one per author";
  if (parent.round >= header.round) return "a parent from the same round or later";
  if (parent.round === 0 && parent.digest !== genesisRef(config, parent.author).digest)
    return "an unknown genesis";
  // The author's own parent is exempt, so that a writer can return after a long absence (pitfall 17).
  if (i > 0 && header.round - parent.round > config.gcRounds) return "a parent beyond the horizon";
  return undefined;
}

function votesFault(header: Header): string | undefined {
  let last = 0;
  for (const vote of header.commitVotes) {
    if (vote.index <= last) return "commit votes have rising indexes";
    last = vote.index;
  }
  return undefined;
}
