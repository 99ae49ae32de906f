import { hasRule, protocolVersions } from "../base/index.ts";
import type {
  Algorithm,
  Configured,
  LogRecord,
  ParticipantParts,
  Protocol,
} from "../consensus/index.ts";
import {
  type BatchChain,
  createVotingAlgorithm,
  pipelinedProtocol,
  type VotingConfig,
} from "../pipelined-pbft/index.ts";
import { judgeVoting, votingMisbehaviours } from "./judge-only.ts";
import { sequentialProtocol } from "./protocol.ts";
import { isDecidedRecord, isRecordType } from "./records.ts";

/**
 * Returns both forms of PBFT as one protocol. A configuration does not name its protocol version, so clients cannot know
 * which form an epoch runs. They need not: its honest writers sign only in one, so only that one can be certified.
 */
function eitherProtocol(configured: Configured, config: VotingConfig): Protocol<BatchChain> {
  const sequential: Protocol<BatchChain> = sequentialProtocol(configured, config);
  const pipelined = pipelinedProtocol(configured, config) as Protocol<BatchChain>;
  const ofVersion = (
    rules: ParticipantParts["rules"] = { protocol: protocolVersions.newest },
  ): Protocol<BatchChain> => (hasRule("sequentialPbft", rules) ? sequential : pipelined);
  const ofRecord = ({ type }: Pick<LogRecord, "type">): Protocol<BatchChain> =>
    isRecordType(type) ? sequential : pipelined;
  const ofBatch = (bytes: Uint8Array | undefined): Protocol<BatchChain> =>
    bytes === undefined || isDecidedRecord(bytes) ? sequential : pipelined;
  return {
    // Both forms give their parts the kind "request", so `isOnlyPart` serves both.
    ...sequential,
    participant: (parts) => ofVersion(parts.rules).participant(parts),
    linkBytesMax: (rules) => ofVersion(rules).linkBytesMax?.(rules),
    readRecord: (type, bytes) => ofRecord({ type }).readRecord(type, bytes),
    batchOf: (record, parts) => ofRecord(record).batchOf(record, parts),
    payloadOf: (record) => ofRecord(record).payloadOf?.(record) ?? [],
    isVouchedFor: (records, signer) =>
      [sequential, pipelined].some((form) =>
        form.isVouchedFor(
          records.filter((record) => ofRecord(record) === form),
          signer,
        ),
      ),
    toleratesFailedWrites: (rules) => ofVersion(rules) === sequential,
    rangeOf: (batches, certificate) => ofBatch(batches[0]?.record).rangeOf(batches, certificate),
    certificateIn: (batches, after) => ofBatch(batches[0]?.record).certificateIn?.(batches, after),
    outlineOf: (range) => ofBatch(range.batches[0]?.wire).outlineOf?.(range) ?? null,
    verifyRange: (range, after, options) =>
      ofBatch(range.batches[0]?.wire).verifyRange(range, after, options),
    rangeFrame: (range) => pipelined.rangeFrame(range),
    judge: (proof, verifier) => judgeVoting(proof, config, verifier),
  };
}

/** The algorithm that a genesis calls `pbft`: one height at a time, or pipelined before protocol version 6. */
export const pbft: Algorithm = createVotingAlgorithm(
  "to-everybody",
  votingMisbehaviours,
  eitherProtocol,
);
