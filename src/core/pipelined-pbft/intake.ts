import { type Author, assert, type Digest, ok, type Result } from "../base/index.ts";
import type { Verifier } from "../crypto/index.ts";
import type { Agreement } from "./agreement.ts";
import { type Batch, type Request, readBatch, verifyRequest } from "./batch.ts";
import type { PbftConfig } from "./config.ts";
import type { PbftMessage } from "./messages.ts";
import { type BatchChain, verifyChain } from "./range.ts";
import { readPart } from "./records.ts";

/** What is needed to verify data from peers before the agreement sees it. */
export interface VerifyContext {
  readonly config: PbftConfig;
  readonly verifier: Verifier;
  /** Time by the host's monotonic clock. */
  readonly nowMs: number;
}

/** Messages that only carry data for the agreement. */
type DataMessage = Extract<
  PbftMessage,
  { type: "request" | "propose" | "certificate" | "new-view" | "records" }
>;

/** Verifies the data in a message and hands it to the agreement. Error codes: whatever is wrong with the data. */
export function receiveData(
  agreement: Agreement,
  message: DataMessage,
  context: VerifyContext & { readonly from: Author },
): Result<unknown> {
  switch (message.type) {
    case "request":
      return receiveRequest(agreement, message.wire, context);
    case "propose": {
      const batch = readBatch(message.batch);
      return batch.ok ? agreement.onProposal(batch.value, message.vote) : batch;
    }
    case "certificate":
      return agreement.onCertificate(message.certificate);
    case "new-view":
      return agreement.onNewView(message.newView, context.from);
    case "records":
      return receiveRecords(agreement, message.wires, context);
  }
}

/** Verifies and stores a request, whichever peer sent it. Error codes: those of {@link verifyRequest}. */
function receiveRequest(
  agreement: Agreement,
  wire: Uint8Array,
  { config, verifier, nowMs }: VerifyContext,
): Result<Request> {
  const request = verifyRequest(wire, config, verifier);
  if (!request.ok) return request;
  assert(request.value.author < config.keys.length, "a verified request is from a writer");
  agreement.requests.add(request.value, nowMs);
  return request;
}

/**
 * Stores the requests and batches that are missing, and ignores all others. Error codes: those of {@link verifyRequest} and
 * {@link readPart}.
 */
function receiveRecords(
  agreement: Agreement,
  wires: readonly Uint8Array[],
  { config, verifier }: VerifyContext,
): Result<undefined> {
  const missing = new Set(agreement.missing.map(({ digest }) => digest));
  const requests = new Map<Digest, Request>();
  for (const wire of wires) {
    const part = readPart(wire);
    if (!part.ok) return part;
    if (isBatch(part.value)) agreement.chain.addIfWanted(part.value, agreement.wanted);
    else if (missing.delete(part.value.digest)) {
      const request = verifyRequest(part.value.wire, config, verifier);
      if (!request.ok) return request;
      requests.set(request.value.digest, request.value);
    }
  }
  agreement.chain.missing(agreement.wanted, ({ digest }) => requests.get(digest));
  return ok(undefined);
}

function isBatch(part: Request | Batch): part is Batch {
  return "prev" in part;
}

/**
 * Verifies and accepts batches from state transfer. Returns false if none is new. Error codes: those of {@link verifyChain}.
 */
export function receiveRange(
  agreement: Agreement,
  range: BatchChain,
  { nowMs, ...context }: VerifyContext,
): Result<boolean> {
  const verified = verifyChain(range, agreement.chain.accepted, context);
  if (!verified.ok) return verified;
  if (verified.value.batches.length === 0) return ok(false);
  agreement.onChain(verified.value, nowMs);
  assert(
    agreement.chain.accepted === verified.value.batches.at(-1)?.proposal,
    "all verified batches are accepted",
  );
  return ok(true);
}
