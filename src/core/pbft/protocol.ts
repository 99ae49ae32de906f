import { InvariantError, limits, ok } from "../base/index.ts";
import type { AcceptedBatch, Configured, LogRecord, Protocol } from "../consensus/index.ts";
import { type BatchChain, chainShape, chainValue } from "../pipelined-pbft/index.ts";
import { type Committee, configOf } from "./config.ts";
import { encodeMessage } from "./messages.ts";
import { type ConflictingVotes, judge } from "./misbehaviour.ts";
import { PbftParticipant } from "./participant.ts";
import { batchesPerRange, certificateOf, verifyRange } from "./range.ts";
import {
  type DecidedRecord,
  guardCoveredBy,
  type PbftRecord,
  type RequestRecord,
  readDecidedRecord,
  readRecord,
} from "./records.ts";
import { acceptedBatch, segmentsOf } from "./request.ts";

function batchOf(record: LogRecord, parts: readonly LogRecord[]): AcceptedBatch {
  const requests = parts.map((part) => (part as RequestRecord).request);
  return acceptedBatch((record as DecidedRecord).decided.header, requests);
}

/** Returns the algorithm among the writers of one epoch. */
export function sequentialProtocol(
  configured: Configured,
  committee: Committee,
): Protocol<BatchChain, ConflictingVotes> {
  const config = configOf(committee);
  return {
    configured,
    genesisDigest: config.genesisDigest,
    participant: (parts) => new PbftParticipant(config, parts),
    // The longest frame is the response to a fetch, and own or relayed requests may wait behind it.
    linkBytesMax: () =>
      Math.min(
        limits.frameBytesMax,
        limits.fetchBytesMax + 2 * config.keys.length * limits.payloadBytesMax,
      ),
    readRecord: (type, bytes) => readRecord(type, bytes, config),
    batchOf,
    isOnlyPart: (record) => (record as PbftRecord).kind === "request",
    payloadOf: (record) =>
      (record as PbftRecord).kind === "request"
        ? segmentsOf((record as RequestRecord).request)
        : [],
    isVouchedFor: (records, { guard }) =>
      guard === 0 || records.some((record) => guardCoveredBy(record as PbftRecord) >= guard),
    toleratesFailedWrites: () => true,
    rangeOf: (batches) =>
      ok({
        batches: batches
          .flatMap(({ record, parts }) => (parts === undefined ? [] : { wire: record, parts }))
          .slice(0, batchesPerRange(config)),
        certificate: undefined,
      }),
    certificateIn: (batches) => {
      const last = batches.at(-1);
      const record = last && readDecidedRecord(last.record);
      return record?.ok ? certificateOf(record.value.decided) : undefined;
    },
    rangeValue: chainValue,
    rangeShape: chainShape,
    outlineOf: ({ batches }) => batches.map(({ wire }) => wire),
    isEmptyRange: ({ batches }) => batches.length === 0,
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
