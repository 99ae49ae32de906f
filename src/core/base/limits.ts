import { assert } from "./assert.ts";

/**
 * Every shared bound of the system, with the unit at the end of its name. Each comment states what is bounded, and what
 * happens beyond the bound. `docs/reference/limits.md` is generated from this object.
 */
export const limits = {
  /** Items in one encoded value from an untrusted source. Decoding stops there and refuses the value. */
  decodeItemsMax: 300_000,
  /** Writers in one committee. A configuration with more is refused. */
  committeeWritersMax: 64,
  /** Highest epoch number of a network. A higher one is refused. */
  epochsMax: 999_999_999,
  /** Length of a checkpoint with its cosignatures. A longer one is refused. */
  noteBytesMax: 65_536,
  /** Encoded configuration of an epoch, in bytes. A longer one is refused. */
  configurationBytesMax: 131_072,
  /** One hop (epoch-change proof: checkpoint, inclusion proof, configuration), in bytes. A longer one is refused. */
  hopBytesMax: 262_144,
  /** Hops in one proof, or in the file where a client caches them. A longer chain is ignored. */
  hopsKept: 100_000,
  /** Hops in one response. The client requests the rest. */
  hopsAtOnce: 256,
  /** Order time that an ending epoch waits for its writers' fresh keys. Then it ends without them. */
  epochEndingMs: 10_000,
  /** Shortest order time after which an epoch can be set to end by itself. A shorter one is refused. */
  epochLengthMsMin: 60_000,
  /** Longest epoch length, ten years. A longer one is refused. */
  epochLengthMsMax: 315_360_000_000,
  /** Target size of a piece of a state snapshot, in bytes. The entry that reaches it ends the piece. */
  snapshotPieceBytes: 262_144,
  /** One piece with its last entry, in bytes. A longer one is refused. */
  snapshotPieceBytesMax: 1_048_576,
  /** Pieces of one snapshot. A larger state gets none, and new hosts replay the order from its beginning. */
  snapshotPiecesMax: 98_304,
  /** Encoded list of a snapshot's pieces, in bytes. A longer one is refused. */
  snapshotListBytesMax: 4_194_304,
  /** Administrators that one change can appoint. A longer list is refused. */
  administratorsMax: 64,
  /** Changes by administrators that are planned for the next epoch. Further ones are refused until some take effect. */
  plannedChangesMax: 256,
  /** Changes that one administrator proposed and that lack signatures. A further one is refused. */
  proposalsPerAdministratorMax: 16,
  /** Order time that a proposed change may wait for signatures. Then it expires; a later deadline is refused. */
  proposalMs: 2_592_000_000,
  /** Address or URL of a host, in characters. A longer one is refused. */
  hostAddressMax: 255,
  /** One label of a host, in characters. A longer one is refused. */
  labelMax: 64,
  /** Payload of one block, in bytes. A larger block is invalid; a writer puts the rest into its next one. */
  payloadBytesMax: 524_288,
  /** Messages in one payload that are not plain application messages. A payload with more is invalid. */
  protocolMessagesMax: 1024,
  /** Segments (batches of messages of one kind) in one payload. A payload with more is invalid. */
  segmentsMax: 4096,
  /** One message of the totally ordered broadcast, in bytes. A larger one is refused with 413. */
  messageBytesMax: 65_536,
  /** One message of any other kind, in bytes. A payload with a larger one is invalid. */
  protocolMessageBytesMax: 262_144,
  /** Clients of the broadcast whose sequence numbers are remembered. The least recently served one is evicted. */
  appendersMax: 65_536,
  /** Encoded block header, in bytes. A larger one is invalid. */
  headerBytesMax: 16_384,
  /** Commit votes in one header. A writer includes only its newest ones. */
  commitVotesMax: 64,
  /** One proof of misbehaviour, in bytes. A larger one stays with the host that found it, and is not ordered. */
  evidenceBytesMax: 262_144,
  /** Proofs against one host that the order accepts. Further ones prove nothing new and are ignored. From protocol version 5 on, one is enough against a reader. */
  evidencePerHostMax: 16,
  /** Proofs against readers that this host found and that are not ordered yet. Further ones are refused. */
  pendingReaderProofsMax: 64,
  /** Ordered proofs against readers, per reporting writer. The newest replaces the oldest. */
  readerProofsPerWriterMax: 1024,
  /** A split plan with the opinions that justify it, in bytes. A longer one is refused. */
  splitPlanBytesMax: 400_000,
  /** Reason that an administrator or an operator gives, in bytes of UTF-8. A longer one is refused. */
  reasonBytesMax: 200,
  /** A signed takedown notice, with its reason, path and trees. A longer one is refused. */
  noticeBytesMax: 3000,
  /** Takedowns of the same content by one publisher. Further ones are refused. */
  noticesPerContentMax: 16,
  /** Takedown notices that use up a publisher's hourly quota. Further ones are refused. */
  noticesPerHour: 1000,
  /** Rounds kept below the last committed leader; older blocks are never ordered. */
  gcRounds: 50,
  /** Rounds that a pushed block may be ahead of this host's round. One further ahead is dropped and counted. */
  roundsAheadMax: 500,
  /** Suspended blocks per charged writer, plus eight rounds of the committee. The highest rounds are evicted. */
  suspendedBlocksMax: 150,
  /** Bytes of those suspended blocks, plus one round of full payloads. The highest rounds are evicted. */
  suspendedBytesMax: 16_777_216,
  /** Payload that waits to be proposed, in bytes. Above it `append` and `publish` return 503. */
  pendingPayloadBytesMax: 16_777_216,
  /** Blocks that one commit orders. The next commit orders the others, which have higher rounds. */
  commitBlocksMax: 4096,
  /** Bytes of the blocks that one commit orders, so that it fits a response. The next commit orders the others. */
  commitBytesMax: 33_554_432,
  /** Commits that a host may be behind f+1 writers. Beyond that it drops blocks and catches up by state transfer. */
  commitLagMax: 200,
  /** Commits in one response to a lagging writer or a follower. A longer one is refused; hosts send up to 500. */
  syncCommitsMax: 1000,
  /** Bytes in one response to a lagging writer or a follower. The first commit is always sent, however large. */
  syncBytesMax: 8_388_608,
  /** Blocks requested in one fetch. A longer request is a fault of the peer. */
  fetchRefsMax: 64,
  /** Blocks named in one inventory, the lowest rounds first. A longer inventory is a fault of the peer. */
  inventoryRefsMax: 1024,
  /** Bytes of blocks in one fetch response. The others are left out, and requested again. */
  fetchBytesMax: 8_388_608,
  /** One frame between hosts, in bytes. A longer one closes the link. */
  frameBytesMax: 67_108_864,
  /** Bytes queued towards one peer. Above it the link is dropped, and the peer catches up by state transfer. */
  peerQueueBytesMax: 67_108_864,
  /** Bytes received from one peer and not processed yet. Above it the host stops reading from the peer. */
  peerInboxBytesMax: 67_108_864,
  /** Overhead that each frame is charged in those queues, in addition to its length. */
  frameOverheadBytes: 512,
  /** Invalid messages from one peer. One more closes its link, and the peer is avoided for a while. */
  peerFaultsMax: 32,
  /** Cosignatures kept per writer for log sizes that this host has not reached. The oldest is dropped. */
  cosignaturesPendingMax: 64,
  /** Accepted, unfinished updates. To admit one more, the newest of the busiest publisher is refused as `busy`. */
  pendingUpdatesMax: 4096,
  /** Accepted updates of one publisher that are not finished. One more is refused as `busy`. */
  pendingPerPublisherMax: 256,
  /** Updates per hour for a publisher without a quota of its own. One more is refused as `over-quota`. */
  updatesPerHour: 100_000,
  /** One pattern of a grant: `import:` if any, a tree's name, `*` or a path. A longer one is refused. */
  grantBytesMax: 200,
  /** Approvers in one multi-signature grant. A longer list is refused. */
  approversMax: 64,
  /** Approver entries in all multi-signature grants: a group of k takes k². A grant that exceeds this is refused. */
  approversTotalMax: 65_536,
  /** Embargoes of a network. An update that begins another one is refused as `busy`. */
  embargoesMax: 256,
  /** Embargoes of one publisher. An update that begins another one is refused as `busy`. */
  embargoesPerPublisherMax: 16,
  /** How far a refounding, the end of an embargo, or the time of a new batch under `pbft` may be ahead of a host's own clock when the host acts on it. */
  clockAheadMs: 300_000,
  /** Longest order time until an embargo ends. An update that names a later time is malformed. */
  embargoMs: 31_622_400_000,
  /** Threshold keys of a network. A change that creates another one is refused. */
  thresholdKeysMax: 16,
  /** Threshold-signing requests in the replicated state. One more is ignored, and retried later. */
  signingsMax: 4096,
  /** Unfinished signing requests of one writer for one key. One more is ignored, and retried later. */
  signingsPerWriterMax: 48,
  /** Age at which an open signing request gives way to a new one of its writer, milliseconds. */
  signingAbandonedMs: 60_000,
  /** Message of one signing request, in bytes. A longer one is ignored. */
  signedBytesMax: 16_384,
  /** Name of the kind of source that an update was imported from, in bytes. A longer one is malformed. */
  sourceKindBytesMax: 16,
  /** URL of an import's source, in bytes. A longer one is malformed. */
  sourceUrlBytesMax: 2048,
  /** Order time that an update may stay incomplete. Then it is refused as `expired`. */
  pendingUpdateMs: 86_400_000,
  /** Order time that an update may lack approvals, from protocol version 4 on. Then it is refused as `expired`. */
  pendingApprovalMs: 2_592_000_000,
  /** Open stages of large updates. The first part of another one is refused as `busy`. */
  stagesMax: 256,
  /** Open stages of one publisher. A further one replaces an abandoned one, or one of its tree; otherwise it is `busy`. */
  stagesPerPublisherMax: 4,
  /** Order time that a stage may wait for its next part. Then the next published update removes it. */
  stageIdleMs: 604_800_000,
  /** Order time without a part after which a stage counts as abandoned, so that its publisher's others may end it. */
  stageAbandonedMs: 3_600_000,
  /** Changes by others to a tree between two parts of a large update of it. More are a conflict. */
  stageMergeChangesMax: 50_000,
  /** Encoded change list, in bytes. A larger one is refused; a large update is staged in several. */
  changeListBytesMax: 268_435_456,
  /** Changes in one change list. A longer list is refused. */
  changesMax: 1_000_000,
  /** Changes of one publisher in a commit of a new network. Administrators can raise it up to `changesMax`. */
  commitChanges: 100_000,
  /** Bytes that a change list needs for each change beyond the first 64. A denser list is refused. */
  bytesPerChangeMin: 32,
  /** Bytes that a change list needs for each parent directory beyond the first 256. A denser list is refused. */
  bytesPerDirectoryMin: 20,
  /** One component of a path, in bytes of UTF-8. A longer one is refused. */
  nameBytesMax: 255,
  /** A whole path, in bytes of UTF-8. A longer one is refused. */
  pathBytesMax: 4096,
  /** Components of one path. A deeper one is refused. */
  pathDepthMax: 128,
  /** Target of a symbolic link, in bytes of UTF-8. A longer one is refused. */
  symlinkBytesMax: 4096,
  /** A proof for offline verification, in bytes. A longer one is refused. */
  proofBytesMax: 1_048_576,
  /** Name of a tree, in bytes. A longer one is refused. */
  treeNameBytesMax: 64,
  /** Publishers in the policy. A grant for one more is refused. */
  publishersMax: 10_000,
  /** Tree patterns of one publisher. A longer list is refused. */
  grantsMax: 256,
  /** Tree patterns of all publishers, which every host keeps in its state. A grant that exceeds this is refused. */
  grantsTotalMax: 65_536,
  /** Name of a register, in bytes. A longer one is refused. */
  registerNameBytesMax: 200,
  /** Value of a register, in bytes. A longer one is refused: publish a file, and store its digest here. */
  registerValueBytesMax: 4096,
  /** Earlier values kept for a register. The oldest is dropped. */
  registerPastMax: 8,
  /** Bytes that each writer stores for one client of registers. Above it, its writes are refused as `OVER_QUOTA`. */
  registerBytesPerClientMax: 1_073_741_824,
  /** One response of a writer to a register request, in bytes. A longer one is refused. */
  registerResponseBytesMax: 4_194_304,
  /** Target size of a response that lists registers, in bytes. The client requests the rest. */
  registerPageBytes: 1_048_576,
  /** Registers in one such response. The client requests the rest. */
  registersListedMax: 4096,
  /** Register requests that a client sends in one batch. The others follow in the next batch. */
  registersAtOnce: 256,
  /** Registers that a new writer requests at once. It requests the others afterwards. */
  registersFetchedMax: 1024,
  /** Entries in one bucket of a directory. A fuller one is split sixteen ways. */
  nodeEntriesMax: 16,
  /** Conflicting paths named in a refusal. The others are left out. */
  conflictPathsMax: 100,
  /** Bytes of those paths together, so that a log leaf fits the 16 bits of C2SP tlog-tiles. The others are left out. */
  conflictBytesMax: 32_768,
  /** Largest blob that is packed into a segment file, in bytes. A larger one gets a file of its own. */
  packedBlobBytesMax: 131_072,
  /** One pack file or log segment, in bytes. A full one is followed by the next. */
  segmentBytesMax: 268_435_456,
  /** Chunk of a large blob, in bytes. Each chunk is verified before it is served. */
  blobChunkBytes: 262_144,
  /** Largest blob, in bytes. A change list with a larger one is malformed. */
  blobBytesMax: 1_099_511_627_776,
  /** Digests in one bulk request. A longer one is refused. */
  bulkDigestsMax: 4096,
  /** Bytes in one bulk response. The client requests the rest. */
  bulkBytesMax: 33_554_432,
  /** Body of a JSON or record request, in bytes. A larger one is refused with 413. */
  requestBytesMax: 1_048_576,
  /** Body of one append request of the broadcast, in bytes. A larger one is refused with 413. */
  appendBytesMax: 262_144,
  /** Open HTTP connections. The listener closes further ones. A writer keeps 16 of them for each other writer. */
  httpConnectionsMax: 4096,
  /** Long-poll requests of one kind (follow, head, receipt, tail). One more ends the oldest of the busiest origin. */
  httpWaitersMax: 1024,
  /** Large responses (over 128 KiB, or many small files) in progress; beyond the first 128, a download from the disk counts a quarter. One more aborts a stalled one, or gets a 503. */
  httpFlowsMax: 1024,
  /** Pipelined requests that the fast path serves without yielding. Further ones wait. */
  httpPipelinedMax: 64,
  /** Unanswered requests of one connection. One more closes it. */
  httpPipelineLengthMax: 1024,
  /** Estimated memory of all request bodies and pipelined requests. More closes a connection of the address that has the most. */
  httpRequestMemoryBytesMax: 100_663_296,
  /** Small blobs that an upload or a relay collects before it stores them. */
  uploadBatchBytes: 4_194_304,
  /** Estimated memory of the uploads in progress of one publisher; all may take three times that. More get 503. */
  uploadMemoryBytesMax: 268_435_456,
  /** Connections of one client (IPv4 address or IPv6 /64) whose request is queued. One more gets a 503. */
  httpQueuedPerClientMax: 2048,
  /** Message in an error response from another host, in bytes. The rest is truncated. */
  errorMessageBytesMax: 1000,
  /** Headers of one HTTP request, in bytes. A request with longer ones is refused. */
  httpHeaderBytesMax: 16_384,
  /** Mirror record, in bytes. A longer one is refused, and the neighbour that sent it is dropped. */
  mirrorRecordBytesMax: 6144,
  /** Tree patterns in a mirror's settings. A configuration with more is refused. */
  mirroredTreesMax: 16,
  /** Under-replicated trees that a mirror adopts by itself. It adopts no more. */
  adoptedTreesMax: 16,
  /** Mirror records in one gossip exchange. An exchange with more is refused. */
  mirrorRecordsAtOnce: 8,
  /** Seconds for which a mirror record is valid. Its host signs a new one before it expires. */
  mirrorRecordS: 3600,
  /** Mirrors that a writer audits. One more replaces one that never passed, or one from the busiest subnet or domain. */
  auditedMirrorsMax: 512,
  /** Bytes of a large file that one audit challenge covers. A longer challenge is refused. */
  possessionBytesMax: 65_536,
  /** Audit report of a writer, in bytes. A longer one is refused; mirrors that hold something come first in it. */
  auditReportBytesMax: 262_144,
  /** Seconds that a mirror record may be ahead of this host's clock. One further ahead is ignored. */
  mirrorClockSlackS: 300,
} as const;

assert(
  limits.payloadBytesMax + limits.headerBytesMax < limits.fetchBytesMax,
  "one block fits a fetch response",
);
assert(
  limits.fetchBytesMax + limits.payloadBytesMax < limits.frameBytesMax,
  "a response fits a frame",
);
const votesBytesMax = limits.committeeWritersMax * limits.headerBytesMax;
assert(
  limits.syncBytesMax + limits.commitBytesMax + votesBytesMax < 0.75 * limits.frameBytesMax,
  "a response with the largest commit fits a frame, together with the chain to its votes",
);
assert(
  limits.syncBytesMax + limits.payloadBytesMax < limits.frameBytesMax,
  "a state-transfer response fits a frame",
);
assert(limits.frameBytesMax <= limits.peerInboxBytesMax, "an inbox holds a frame");
assert(
  limits.snapshotPieceBytes + 2 * limits.evidenceBytesMax < limits.snapshotPieceBytesMax,
  "a snapshot piece can hold the longest entry",
);
assert(
  limits.snapshotPiecesMax * 42 < limits.snapshotListBytesMax,
  "the list of a snapshot can hold all pieces",
);
assert(
  limits.snapshotPiecesMax * 3 < limits.decodeItemsMax,
  "a decoder accepts the list of all pieces",
);
assert(limits.evidenceBytesMax <= limits.protocolMessageBytesMax, "a proof is a message");
assert(2 * limits.protocolMessageBytesMax <= limits.payloadBytesMax, "a message fits a block");
assert(limits.appendBytesMax < limits.payloadBytesMax, "an append fits a block");
assert(limits.messageBytesMax <= limits.appendBytesMax, "a message fits an append");
assert(limits.packedBlobBytesMax < limits.bulkBytesMax, "a packed blob fits a bulk response");
assert(
  limits.possessionBytesMax < limits.packedBlobBytesMax,
  "an audit can challenge this much of every large file",
);
assert(limits.roundsAheadMax > limits.gcRounds, "the window ahead is wider than the one behind");
