import { assert, fail, limits, ok, type Result } from "../base/index.ts";
import { bytes, fields, list, optional, type Shape, type Value } from "../codec/index.ts";
import type { BatchPoint, CertifiedBatch } from "../consensus/index.ts";
import type { Verifier } from "../crypto/index.ts";
import { acceptedBatch, type Batch, batchWire, type Request, readBatch } from "./batch.ts";
import type { PbftConfig } from "./config.ts";
import { acceptedRecord, readPart, requestRecord } from "./records.ts";
import {
  certificateShape,
  certificateValue,
  type VoteCertificate,
  verifyCertificate,
} from "./vote.ts";

/**
 * Consecutive accepted batches, and the commit certificate of the last one. The first ones carry their requests, as
 * many as a response holds. The others carry none and only link them to the certified batch.
 */
export interface BatchChain {
  readonly batches: readonly {
    readonly wire: Uint8Array;
    readonly parts: readonly Uint8Array[] | undefined;
  }[];
  readonly certificate: VoteCertificate | undefined;
}

/** Returns a range in the form in which it is encoded. */
export function chainValue({ batches, certificate }: BatchChain): Value {
  return [
    batches.map(({ wire, parts }) => [wire, parts ?? null]),
    certificate === undefined ? null : certificateValue(certificate),
  ];
}

const partWire = bytes(limits.payloadBytesMax + 512);

/** Reads an untrusted chain without verifying it. */
export const chainShape: Shape<BatchChain> = (value, what) => {
  const [batches, certificate] = fields(2)(value, what);
  return {
    batches: list((item, name) => {
      const [wire, parts] = fields(2)(item, name);
      const partsShape = optional(list(partWire, limits.commitBlocksMax));
      return {
        wire: batchWire(wire, `${name}.batch`),
        parts: partsShape(parts, `${name}.parts`) ?? undefined,
      };
    }, limits.syncCommitsMax)(batches, `${what}.batches`),
    certificate: optional(certificateShape)(certificate, `${what}.certificate`) ?? undefined,
  };
};

type CompleteBatch = CertifiedBatch & {
  readonly proposal: Batch;
  readonly requests: readonly Request[];
};

/** Batches that a quorum accepted, and the proof. */
export interface VerifiedChain {
  readonly batches: readonly CompleteBatch[];
  /** `undefined` if the caller knew already that the last batch is certified. */
  readonly certificate: VoteCertificate | undefined;
}

/**
 * Verifies the part of a chain that follows `after`: its links, the commit certificate of its last batch, and the
 * requests of each batch. Ignores batches beyond `until`, which needs no certificate. The requests' signatures were
 * verified by the writers that voted. Error codes: NOT_NEXT, BROKEN_CHAIN, NO_QUORUM, WRONG_REQUEST, EMPTY_RANGE,
 * MALFORMED_*.
 */
export function verifyChain(
  { batches, certificate }: BatchChain,
  after: BatchPoint,
  context: {
    readonly config: PbftConfig;
    readonly verifier: Verifier;
    readonly until?: BatchPoint;
  },
): Result<VerifiedChain> {
  const linked = linkedAfter(batches, after, context.until);
  if (!linked.ok) return linked;
  const last = linked.value.at(-1)?.batch;
  if (last === undefined) return ok({ batches: [], certificate: undefined });
  const isKnown = last.index === context.until?.index && last.digest === context.until.digest;
  const endorsed = isKnown ? ok(undefined) : verifyEndorsement(certificate, last, context);
  if (!endorsed.ok) return endorsed;
  const complete: CompleteBatch[] = [];
  for (const { batch, parts } of linked.value) {
    if (parts === undefined) break;
    const requests = readRequests(batch, parts);
    if (!requests.ok) return requests;
    complete.push(completeBatch(batch, requests.value));
  }
  if (complete.length === 0)
    return fail("EMPTY_RANGE", "no batch in the response has its requests");
  assert(complete[0]?.proposal.prev === after.digest, "verified batches continue the known order");
  assert(complete[0]?.proposal.index === after.index + 1, "verified batches are next in order");
  return ok({ batches: complete, certificate: isKnown ? undefined : certificate });
}

function completeBatch(proposal: Batch, requests: readonly Request[]): CompleteBatch {
  assert(requests.length === proposal.requests.length, "a complete batch has all its requests");
  const parts = requests.map((request) => requestRecord(request, proposal.index));
  const records = [...parts, acceptedRecord(proposal)];
  return { batch: acceptedBatch(proposal, requests), records, proposal, requests };
}

/**
 * Returns the batches after `after` up to `until`, each linked to the one before it. Error codes: NOT_NEXT, BROKEN_CHAIN,
 * MALFORMED_*.
 */
function linkedAfter(
  batches: BatchChain["batches"],
  after: BatchPoint,
  until: BatchPoint | undefined,
): Result<readonly { readonly batch: Batch; readonly parts: readonly Uint8Array[] | undefined }[]> {
  const linked: { batch: Batch; parts: readonly Uint8Array[] | undefined }[] = [];
  let last = after;
  for (const { wire, parts } of batches) {
    const batch = readBatch(wire);
    if (!batch.ok) return batch;
    const { index, prev } = batch.value;
    if (index <= after.index || index > (until?.index ?? Number.POSITIVE_INFINITY)) continue;
    if (index !== last.index + 1)
      return fail("NOT_NEXT", `batch ${index} does not follow ${last.index}`);
    if (prev !== last.digest)
      return fail("BROKEN_CHAIN", `batch ${index} continues another history`);
    linked.push({ batch: batch.value, parts });
    last = batch.value;
  }
  assert(last.index === after.index + linked.length, "a chain has no gaps");
  return ok(linked);
}

function verifyEndorsement(
  certificate: VoteCertificate | undefined,
  last: BatchPoint,
  { config, verifier }: { readonly config: PbftConfig; readonly verifier: Verifier },
): Result<undefined> {
  const coversLast =
    certificate?.phase === "commit" &&
    certificate.index === last.index &&
    certificate.digest === last.digest;
  if (!coversLast) return fail("NO_QUORUM", `no votes for batch ${last.index}`);
  return verifyCertificate(certificate, config, verifier);
}

/** Reads the requests that a batch names, in its order. Error codes: WRONG_REQUEST, MALFORMED_*. */
function readRequests(batch: Batch, parts: readonly Uint8Array[]): Result<readonly Request[]> {
  const requests: Request[] = [];
  if (parts.length !== batch.requests.length)
    return fail("WRONG_REQUEST", `batch ${batch.index} lacks requests`);
  for (const [i, { digest }] of batch.requests.entries()) {
    const part = readPart(parts[i] ?? new Uint8Array(0));
    if (!part.ok) return part;
    if (!("segments" in part.value) || part.value.digest !== digest)
      return fail("WRONG_REQUEST", `batch ${batch.index} names another request`);
    requests.push(part.value);
  }
  return ok(requests);
}
