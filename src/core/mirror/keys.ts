import { assert, type Digest, type Height, type PublicKey } from "../base/index.ts";
import { sha256Text } from "../crypto/index.ts";

/** Formats a number for a store key: fixed-width hexadecimal, so that keys of one kind sort numerically. */
export function padded(value: number): string {
  return value.toString(16).padStart(12, "0");
}

/**
 * The first letter of each kind of store key. `app/host/store/keys.ts` has those of the host's write-ahead log. `b` and
 * `f` belong to the blobs (`io/storage`).
 */
export const keySpaces = {
  node: "n",
  height: "h",
  update: "u",
  leaf: "l",
  hash: "m",
  history: "p",
  lastChange: "q",
  due: "s",
  checkpoint: "k",
  evidence: "e",
  offence: "o",
  conviction: "x",
  readerProof: "y",
  appender: "z",
  appenderSlot: "j",
  appended: "d",
  messages: "a",
  hop: "g",
  snapshot: "t",
  skip: "S",
  file: "w",
  seal: "i",
  thresholdKey: "J",
  timeReset: "T",
} as const;

const spaces = Object.values(keySpaces);
assert(new Set(spaces).size === spaces.length, "no two kinds of keys share a letter");
assert(
  spaces.every(({ length }) => length === 1),
  "snapshots tell the kinds of keys by one letter",
);

/** The keys of the state store. Each comment describes the value under the key. */
export const stateKeys = {
  /** The whole {@link MirrorState}. */
  mirror: "mirror",
  node: (root: Digest): string => `${keySpaces.node}/${root}`,
  /** The {@link HeightRecord} of a height. */
  height: (height: number): string => `${keySpaces.height}/${padded(height)}`,
  update: (id: Digest): string => `${keySpaces.update}/${id}`,
  leaf: (index: number): string => `${keySpaces.leaf}/${padded(index)}`,
  hash: (level: number, index: number): string =>
    `${keySpaces.hash}/${level.toString(16).padStart(2, "0")}/${padded(index)}`,
  /** The time at which a path changed, for one of the heights that changed it. `path` is a {@link hashedPath}. */
  history: (path: string, height: Height | number): string =>
    `${keySpaces.history}/${path}/${padded(height)}`,
  /** The {@link TimeReset} with this number, from 0. */
  timeReset: (number: number): string => `${keySpaces.timeReset}/${padded(number)}`,
  /** When a path last changed. */
  lastChange: (path: string): string => `${keySpaces.lastChange}/${path}/`,
  /** The {@link DueRecord} of a size of the log at which a checkpoint is due. */
  due: (size: number): string => `${keySpaces.due}/${padded(size)}`,
  /** A certified checkpoint, as a note. */
  checkpoint: (size: number): string => `${keySpaces.checkpoint}/${padded(size)}`,
  /** An ordered proof of misbehaviour. */
  evidence: (id: Digest): string => `${keySpaces.evidence}/${id}`,
  /** Marks an offence as proven, by the hash of its name. */
  offence: (hash: Digest): string => `${keySpaces.offence}/${hash}`,
  /** A copy of the {@link SkipLeaf} with this index in the log, so that skips can be listed. */
  skip: (leaf: number): string => `${keySpaces.skip}/${padded(leaf)}`,
  /** The certified skip leaves of a commit that this host knows of, from its own log or from other hosts. */
  knownSkips: (commit: number): string => `meta/known-skips/${padded(commit)}`,
  /** Proofs that this host found and that are not ordered yet. */
  foundEvidence: "meta/found-evidence",
  /** The {@link MirrorState} at the newest certified checkpoint. A split may start from it. */
  certifiedState: "meta/certified-state",
  /** Digest of the policy at the newest checkpoint of a height, if the height was made under another policy. */
  latestPolicy: (height: Height | number): string => `meta/policy/${padded(height)}`,
  /** The newest height up to which this host stores all content. */
  complete: "meta/complete",
  /** The height with which this host began, as long as content of earlier heights is missing. */
  firstHeight: "meta/begun",
  /** The heights whose content this host retains. */
  retainedHeights: "meta/kept",
  /** The height from which on this host has all directories, if it may lack earlier ones. */
  directoriesFrom: "meta/directories-from",
  /** Set while this host may store content that only directories name which it has lost. */
  directoriesLost: "meta/directories-lost",
  /** The latest time that retention has counted from. */
  retentionClock: "meta/retention-clock",
  /** Until when garbage collection waits for hosts that may have earlier directories; 0 once the wait is over. */
  directoriesDeadline: "meta/directories-deadline",
  /**
   * The trees that this host stores completely, and those that it adopted because they had too few copies
   * (`app/host/retention`).
   */
  holding: "meta/holding",
  /** The last blob that the scrubber read. */
  scrubbed: "meta/scrubbed",
  /** Proof that the network was refounded while its committee lived. It stops ordering until an operator decides. */
  contested: "meta/contested",
  /** The contested refoundings that this host's operator has resolved, by their documents. */
  decided: "meta/decided",
  /** Founding documents of the known groups with the same history. */
  splits: "meta/splits",
  /** The {@link ConvictionRecord} of a host. */
  conviction: (culprit: PublicKey): string => `${keySpaces.conviction}/${culprit}`,
  /** A slot for the {@link ReaderProof} that a writer reported. */
  readerProof: (reporter: number, slot: number): string =>
    `${keySpaces.readerProof}/${padded(reporter)}/${padded(slot)}`,
  /** The last records of a client of the broadcast. */
  appender: (client: PublicKey): string => `${keySpaces.appender}/${client}`,
  /** The client that last used this slot. It decides which client is evicted. */
  appenderSlot: (slot: number): string => `${keySpaces.appenderSlot}/${padded(slot)}`,
  /** For each client record of a commit, whether it was new or a repetition. */
  appended: (commit: number): string => `${keySpaces.appended}/${padded(commit)}`,
  /** The hop (epoch-change proof) from an epoch of a group to the next one. */
  hop: (group: Digest, epoch: number): string => `${keySpaces.hop}/${group}/${padded(epoch)}`,
  /** The {@link SnapshotRecord} of the state with which an epoch began. */
  snapshot: (epoch: number): string => `${keySpaces.snapshot}/${padded(epoch)}`,
  /** A threshold key's current {@link Sharing}, its earlier sharings, and its running DKG or resharing session. */
  currentSharing: (name: string): string => `${keySpaces.thresholdKey}/now/${name}`,
  fallbackSharing: (name: string, slot = 0): string =>
    `${keySpaces.thresholdKey}/before/${name}${slot === 0 ? "" : `/${slot}`}`,
  dkgSession: (name: string): string => `${keySpaces.thresholdKey}/next/${name}`,
  /** The session in which the holders of the fallback sharing in a slot reshare. */
  repairSession: (name: string, slot: number): string =>
    `${keySpaces.thresholdKey}/repair/${name}/${slot}`,
  /** The last batch that changed a sharing or a seal. */
  sharingsChanged: `${keySpaces.thresholdKey}/changed` as string,
  /** The {@link Signing} with this id. */
  signing: (id: Digest): string => `${keySpaces.thresholdKey}/signing/${id}`,
  /** The newest checkpoint that a threshold key signed. */
  signedCheckpoint: (name: string): string => `${keySpaces.thresholdKey}/checkpoint/${name}`,
  /** The {@link Seal} of an embargo. */
  seal: (id: Digest): string => `${keySpaces.seal}/${id}`,
  /** The height at which the last embargo for a tree began, or was withdrawn. */
  lastEmbargo: (tree: string): string => `${keySpaces.seal}/tree/${tree}`,
  /** A path, `TREE/path`, at which a file with this digest was published at a height. */
  fileAt: (digest: Digest, height: number, path: string): string =>
    `${keySpaces.file}/${digest.slice(0, 32)}/${padded(height)}/${shortHash(path)}`,
  /** A path at which a file of this name was published. */
  fileNamed: (name: string, path: string): string =>
    `${keySpaces.file}/name/${shortHash(name)}/${shortHash(path)}`,
  /** The prefix of all keys of the index of file names. */
  fileNames: (): string => `${keySpaces.file}/name/`,
  /** The newest height whose files can be found by digest and name. */
  indexed: "meta/indexed",
  /** First index of application messages → the commit that holds it. */
  messages: (index: number): string => `${keySpaces.messages}/${padded(index)}`,
} as const;

/** Represents a path of a tree in store keys: the first 20 bytes of a SHA-256, in hexadecimal. */
export function hashedPath(tree: string, path: string): string {
  return sha256Text(`${tree}/${path}`).slice(0, 40);
}

/**
 * Represents text in index keys. Collisions are harmless, because entries are checked against their targets. Empty text
 * stays empty.
 */
function shortHash(text: string): string {
  return text === "" ? "" : sha256Text(text).slice(0, 16);
}
