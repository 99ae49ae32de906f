import { keySpaces, padded } from "../../../core/mirror/index.ts";

/** First letters of the keys that index the write-ahead log. Those of the replicated state are in `keySpaces`. */
export const logSpaces = { batch: "c", certificate: "v", round: "r" } as const;

/** The key spaces that get a key per file, and whose keys are hashes. `b` and `f` are those of the blob store. */
export const hashedSpaces: readonly string[] = [
  ...["b", "f"],
  ...[keySpaces.node, keySpaces.history, keySpaces.lastChange, keySpaces.file],
];

/** State-store keys that are local to this host: the index of the write-ahead log, and metadata. */
export const logKeys = {
  /** Log positions of a batch: see {@link BatchEntry}. */
  batch: (index: number): string => `${logSpaces.batch}/${padded(index)}`,
  /** The certificate of the batches up to an index, as the algorithm encodes it. */
  certificate: (index: number): string => `${logSpaces.certificate}/${padded(index)}`,
  /** The newest certificate. */
  newestCertificate: "meta/newest-certificate",
  /**
   * Log positions of the records of a round (or sequence number) that left memory. The numbering restarts in every
   * epoch.
   */
  round: (round: number, epoch: number): string =>
    `${logSpaces.round}/${epoch === 0 ? "" : `${padded(epoch)}/`}${padded(round)}`,
  /** Log position from which a restart reads. */
  replayFrom: "meta/replay-from",
  /** Log position up to which everything is known to have been durable. */
  logEnd: "meta/log-end",
  /** Log position at which the current epoch began on this host. */
  epochStart: "meta/began",
  /** The snapshot of the replicated state that this host offers to others. */
  snapshot: "meta/snapshot",
  /** The snapshot that this host created and that no quorum has confirmed yet. */
  unconfirmedSnapshot: "meta/made-snapshot",
  /** The last snapshot from before a split, and its group. A replay begins there until the new group has its own. */
  inheritedSnapshot: "meta/inherited-snapshot",
  inheritedGroup: "meta/inherited-group",
  /** The digest of the last snapshot beside which this host stored a list of its history. */
  historyListOf: "meta/history-list-of",
  /** The newest snapshot whose pieces this host began to fetch. */
  fetching: "meta/fetching",
  /** The snapshot that is being installed. */
  transfer: "meta/transfer",
  /** Set while the state is being rewound to the beginning of an epoch. Until that is done, the data are unusable. */
  rewinding: "meta/rewinding",
  /** Set after the state was lost, until the certificates are restored from their copies. */
  restoring: "meta/restoring",
  /** The last batch before a gap. Some batches between it and the snapshot with which this host began are missing. */
  past: "meta/past",
  /** Set until the content of those batches was requested, after the last of them had arrived. */
  pastContent: "meta/past-content",
  /** Like `logEnd`, for the log of the batches before that snapshot. */
  pastEnd: "meta/past-end",
  /** The last batch up to which this state is known to contain every upgrade. Releases before 0.3.0 do not advance it. */
  upgradesUntil: "meta/upgrades-until",
  /** The group and epoch that the data belong to. */
  group: "meta/group",
} as const;
