import { InvariantError, ok } from "../base/index.ts";
import type {
  AcceptedBatch,
  Algorithm,
  Configured,
  LogRecord,
  Protocol,
} from "../consensus/index.ts";
import { createVotingAlgorithm } from "../pipelined-pbft/index.ts";
import { configOf, type PbftConfig } from "./config.ts";
import { encodeMessage } from "./messages.ts";
import { type ConflictingVotes, conflictingVotes, judge } from "./misbehaviour.ts";
import { PbftParticipant } from "./participant.ts";
import {
  batchesPerRange,
  certificateOf,
  type Range,
  rangeShape,
  rangeValue,
  verifyRange,
} from "./range.ts";
import {
  type DecidedRecord,
  guardCoveredBy,
  type PbftRecord,
  type RequestRecord,
  readDecidedRecord,
  readRecord,
} from "./records.ts";
import { acceptedBatch } from "./request.ts";

function batchOf(record: LogRecord, parts: readonly LogRecord[]): AcceptedBatch {
  const requests = parts.map((part) => (part as RequestRecord).request);
  return acceptedBatch((record as DecidedRecord).decided.header, requests);
}

function protocolOf(configured: Configured, config: PbftConfig): Protocol<Range, ConflictingVotes> {
  return {
    configured,
    genesisDigest: config.genesisDigest,
    participant: (parts) => new PbftParticipant(config, parts),
    readRecord: (type, bytes) => readRecord(type, bytes, config),
    batchOf,
    payloadOf: (record) => (record as Partial<RequestRecord>).request?.segments ?? [],
    isVouchedFor: (records, { guard }) =>
      guard === 0 || records.some((record) => guardCoveredBy(record as PbftRecord) >= guard),
    rangeOf: (batches) =>
      ok(
        batches
          .flatMap(({ record, parts }) => (parts === undefined ? [] : { record, parts }))
          .slice(0, batchesPerRange(config)),
      ),
    certificateIn: (batches) => {
      const last = batches.at(-1);
      const record = last && readDecidedRecord(last.record);
      return record?.ok ? certificateOf(record.value.decided) : undefined;
    },
    rangeValue,
    rangeShape,
    isEmptyRange: (range) => range.length === 0,
    verifyRange: (range, after, { verifier, until }) => {
      const verified = verifyRange(range, after, { config, verifier }, until?.index);
      if (!verified.ok) return verified;
      const last = verified.value.at(-1)?.record.decided;
      const isKnown = last === undefined || last.header.digest === until?.digest;
      return ok({
        batches: verified.value.map(({ record, parts }) => ({
          batch: batchOf(record, parts),
          records: [...parts, record],
        })),
        certificate: isKnown ? undefined : certificateOf(last),
      });
    },
    recordsFrame: (records) => encodeMessage({ type: "records", records }),
    rangeFrame: () => {
      throw new InvariantError("ranges of this algorithm travel only over HTTP");
    },
    judge: (proof, verifier) => judge(proof, { config, verifier }),
  };
}

/** PBFT, one height at a time: a rotating leader proposes a batch, and every writer broadcasts two votes for it. */
export const sequentialPbft: Algorithm = createVotingAlgorithm(
  "to-everybody",
  () => [conflictingVotes],
  (configured, committee) => protocolOf(configured, configOf(committee)) as unknown as Protocol,
);
