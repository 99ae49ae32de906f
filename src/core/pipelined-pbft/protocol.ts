import { type Author, assert, type Digest, ok, type Result } from "../base/index.ts";
import type { Shape, Value } from "../codec/index.ts";
import type {
  AcceptedBatch,
  Algorithm,
  BatchPoint,
  Configured,
  Consensus,
  Finding,
  LoggedBatch,
  LogRecord,
  ParticipantParts,
  Protocol,
  Segment,
} from "../consensus/index.ts";
import type { Verifier } from "../crypto/index.ts";
import { acceptedBatch } from "./batch.ts";
import { PbftCertificate, readCertificate } from "./certificate.ts";
import type { PbftConfig } from "./config.ts";
import { createVotingAlgorithm } from "./configure.ts";
import { encodePbftMessage } from "./messages.ts";
import { judgePbft, type PbftMisbehaviour, pbftMisbehaviours } from "./misbehaviour.ts";
import { PbftParticipant } from "./participant.ts";
import { type BatchChain, chainShape, chainValue, verifyChain } from "./range.ts";
import { type PbftRecord, readPbftRecord } from "./records.ts";

/**
 * PBFT with the primary as collector of votes: the number of messages grows with n instead of n², and a decision takes
 * two message delays more.
 */
export const collector: Algorithm = createVotingAlgorithm(
  "to-the-primary",
  pbftMisbehaviours,
  pipelinedProtocol,
);

/** Returns either algorithm among the writers of one epoch. */
export function pipelinedProtocol(configured: Configured, config: PbftConfig): Protocol {
  return new PbftProtocol(configured, config) as unknown as Protocol;
}

class PbftProtocol implements Protocol<BatchChain, PbftMisbehaviour> {
  readonly configured: Configured;
  readonly config: PbftConfig;
  readonly rangeShape: Shape<BatchChain> = chainShape;

  constructor(configured: Configured, config: PbftConfig) {
    this.configured = configured;
    this.config = config;
  }

  get genesisDigest(): Digest {
    return this.config.genesisDigest;
  }

  participant(deps: ParticipantParts): Consensus {
    assert(deps.author < this.config.keys.length, "only writers take part");
    return new PbftParticipant(this.config, deps);
  }

  readRecord(type: number, bytes: Uint8Array): Result<LogRecord> {
    return readPbftRecord(type, bytes);
  }

  payloadOf(record: LogRecord): readonly Segment[] {
    const logged = record as PbftRecord;
    return logged.kind === "request" ? logged.request.segments : [];
  }

  batchOf(record: LogRecord, parts: readonly LogRecord[]): AcceptedBatch {
    const { proposal } = record as Extract<PbftRecord, { kind: "accepted" }>;
    const requests = (parts as readonly PbftRecord[]).flatMap((part) =>
      part.kind === "request" ? [part.request] : [],
    );
    return acceptedBatch(proposal, requests);
  }

  /**
   * Whether the log has a vote of this host, or an accepted batch, as far as the guard (the last-signed record)
   * reaches. If not, it lost records of what the host signed. A proposal alone does not show what the host voted for.
   */
  isVouchedFor(
    records: readonly LogRecord[],
    { guard }: { readonly guard: number; readonly self: Author },
  ): boolean {
    const isReached = (record: PbftRecord): boolean =>
      record.kind === "standing"
        ? record.standing.votes.some(({ index }) => index >= guard)
        : record.kind === "accepted" && record.proposal.index >= guard;
    return guard === 0 || (records as readonly PbftRecord[]).some(isReached);
  }

  rangeOf(
    batches: readonly LoggedBatch[],
    certificate: Uint8Array | undefined,
  ): Result<BatchChain> {
    const chain = batches.map(({ record: wire, parts }) => ({ wire, parts }));
    if (certificate === undefined) return ok({ batches: chain, certificate });
    const votes = readCertificate(certificate);
    return votes.ok ? ok({ batches: chain, certificate: votes.value }) : votes;
  }

  rangeValue(range: BatchChain): Value {
    return chainValue(range);
  }

  isEmptyRange({ batches }: BatchChain): boolean {
    return batches.length === 0;
  }

  verifyRange(
    range: BatchChain,
    after: BatchPoint,
    options: { readonly verifier: Verifier; readonly until?: BatchPoint },
  ): ReturnType<Protocol["verifyRange"]> {
    const verified = verifyChain(range, after, { config: this.config, ...options });
    if (!verified.ok) return verified;
    const { batches, certificate } = verified.value;
    const last = batches.at(-1)?.batch.index ?? after.index;
    assert((certificate?.index ?? last) >= last, "a certificate covers its batches");
    return ok({ batches, certificate: certificate && new PbftCertificate(certificate) });
  }

  recordsFrame(wires: readonly Uint8Array[]): Uint8Array {
    return encodePbftMessage({ type: "records", wires });
  }

  rangeFrame(range: BatchChain): Uint8Array {
    return encodePbftMessage({ type: "range", range });
  }

  judge(proof: PbftMisbehaviour, verifier: Verifier): Result<Finding> {
    return judgePbft(proof, { config: this.config, verifier });
  }
}
