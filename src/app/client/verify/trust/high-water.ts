import { mkdir, readFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import * as v from "valibot";
import { encodeEvidence } from "../../../../core/accountability/index.ts";
import {
  Author,
  CodedError,
  type Digest,
  equalBytes,
  fail,
  fromBase64,
  isDigest,
  ok,
  type Result,
  toBase64,
} from "../../../../core/base/index.ts";
import { epochOf, lineageOf } from "../../../../core/committee/index.ts";
import { readNote, verifyConsistency } from "../../../../core/crypto/index.ts";
import type { Trust, VerifiedHead } from "../../../../core/proof/index.ts";
import { verifyCertified } from "../../../../core/proof/index.ts";
import { replaceFile } from "../../../../io/files/index.ts";

/** The newest head that a client has seen. The client rejects older heads as a rollback. */
export interface HighWaterMark {
  readonly height: number;
  /** Number of leaves in the transparency log. */
  readonly logSize: number;
  /** Root hash of the transparency log, 32 bytes. */
  readonly logRoot: Uint8Array;
  /** When a quorum confirmed the checkpoint as the newest, POSIX seconds. */
  readonly leaseS: number;
  /** The checkpoint, as a signed note. */
  readonly note: string;
  /** The newest height that was used under a policy of log witnesses. */
  readonly witnessedHeight?: number | undefined;
  /** The root of the newest takedown notices that were read, and a height at which they held. */
  readonly notices?: { readonly root: Digest; readonly height: number } | undefined;
  /** A later state, from a receipt. The next head must extend both, which saves a publisher one consistency proof. */
  readonly receipt?: Omit<HighWaterMark, "receipt"> | undefined;
}

/** Stores the mark of a client. A write must be durable before it resolves. */
export interface MarkStore {
  /** Returns the last mark written, `undefined` at first. */
  read(): Promise<HighWaterMark | undefined>;
  /** Replaces the mark. */
  write(mark: HighWaterMark): Promise<void>;
}

/** Keeps the mark in memory. */
export class MemoryMarkStore implements MarkStore {
  #mark: HighWaterMark | undefined;

  async read(): Promise<HighWaterMark | undefined> {
    return this.#mark;
  }

  async write(mark: HighWaterMark): Promise<void> {
    this.#mark = mark;
  }
}

/** The servers' newest state is too old. `code` says why. */
export class StaleError extends CodedError {
  override readonly name = "StaleError";
  /**
   * STALE: no recent lease. CLOCK_WRONG: the local clock is behind, so the age is unknown. ROLLED_BACK: older than a
   * state seen before. REFOUNDED: a state seen before was lost when the network was refounded.
   */
  declare readonly code: "STALE" | "CLOCK_WRONG" | "ROLLED_BACK" | "REFOUNDED";
  constructor(code: StaleError["code"], message: string) {
    super(code, message);
  }
}

/**
 * How long servers may lag behind what a client has seen, milliseconds. A change does not reach all hosts at once, and
 * another program of the same user may already have seen it.
 */
const lagMs = 2000;

/** Retries for a short time while the servers are behind what this client has seen. */
export async function retryWhileBehind<T>(request: () => Promise<T>): Promise<T> {
  const startedMs = performance.now();
  for (;;) {
    try {
      return await request();
    } catch (error) {
      const isBehind = error instanceof StaleError && error.code === "ROLLED_BACK";
      if (!isBehind || performance.now() - startedMs > lagMs) throw error;
    }
    await new Promise((done) => setTimeout(done, lagMs / 8));
  }
}

/**
 * Two certified heads contradict each other, so more than f writers are Byzantine. `evidence` convicts those that
 * signed both.
 */
export class ForkError extends CodedError {
  override readonly name = "ForkError";
  declare readonly code: "FORK";
  readonly evidence: readonly Uint8Array[];
  constructor(message: string, evidence: readonly Uint8Array[]) {
    super("FORK", message);
    this.evidence = evidence;
  }
}

const markFields = {
  height: v.pipe(v.number(), v.safeInteger(), v.minValue(0)),
  logSize: v.pipe(v.number(), v.safeInteger(), v.minValue(0)),
  logRoot: v.pipe(
    v.string(),
    v.transform((text) => fromBase64(text) ?? new Uint8Array(0)),
    v.length(32),
  ),
  leaseS: v.pipe(v.number(), v.safeInteger(), v.minValue(0)),
  note: v.string(),
};

const markSchema = v.object({
  version: v.literal(1),
  ...markFields,
  witnessedHeight: v.optional(markFields.height),
  notices: v.optional(v.object({ root: v.custom<Digest>(isDigest), height: markFields.height })),
  receipt: v.optional(v.object(markFields)),
});

/** Error for a newest state from before the current epoch. */
export function pastEpochError(height: number, epoch: number): StaleError {
  return new StaleError(
    "ROLLED_BACK",
    `the newest state that the servers show is height ${height}, from before epoch ${epoch}: they lag behind, or withhold newer states`,
  );
}

/**
 * Stores the mark of one network in the file `GROUP.json` below `directory`, which is replaced atomically and synced.
 */
export class MarkFile implements MarkStore {
  readonly path: string;

  constructor(directory: string, group: Digest) {
    this.path = join(directory, `${group}.json`);
  }

  /** Throws MARK_MALFORMED if the file exists but cannot be parsed. Ignoring it would allow a rollback. */
  async read(): Promise<HighWaterMark | undefined> {
    const text = await readFile(this.path, "utf8").catch((error: NodeJS.ErrnoException) => {
      if (error.code === "ENOENT") return undefined;
      throw error;
    });
    if (text === undefined) return undefined;
    try {
      return v.parse(markSchema, JSON.parse(text));
    } catch {
      // Reported below.
    }
    const advice = "this client cannot detect a rollback; remove the file to start afresh";
    throw new CodedError("MARK_MALFORMED", `${this.path} is damaged: ${advice}`);
  }

  /** The mark is durable when the promise resolves. */
  async write({ logRoot, ...mark }: HighWaterMark): Promise<void> {
    await mkdir(dirname(this.path), { recursive: true, mode: 0o700 });
    const receipt = mark.receipt && { ...mark.receipt, logRoot: toBase64(mark.receipt.logRoot) };
    const json = { version: 1, ...mark, logRoot: toBase64(logRoot), receipt };
    await replaceFile(this.path, `${JSON.stringify(json)}\n`);
  }
}

/** Whether a state is newer than another one, or was confirmed later. */
export function isNewer(
  a: Pick<VerifiedHead, "logSize" | "leaseS">,
  b: Pick<VerifiedHead, "logSize" | "leaseS">,
): boolean {
  return a.logSize > b.logSize || (a.logSize === b.logSize && a.leaseS > b.leaseS);
}

/** Returns the mark after a head that extends it; the same object if nothing changes. It lowers no field. */
export function advanceMark(
  mark: HighWaterMark | undefined,
  head: VerifiedHead,
  witnessed: number | undefined,
): HighWaterMark {
  const witnessedHeight = advanceWitnessed(mark, witnessed);
  const { notices, receipt } = mark ?? {};
  const kept = {
    ...(notices && { notices }),
    ...(receipt && receipt.logSize > head.logSize && { receipt }),
  };
  const next = mark === undefined || isNewer(head, mark) ? { ...markOf(head), ...kept } : mark;
  return next.witnessedHeight === witnessedHeight ? next : { ...next, witnessedHeight };
}

/** Like {@link advanceMark}, for a state that has not been compared with the mark. */
export function withSeen(mark: HighWaterMark | undefined, state: VerifiedHead): HighWaterMark {
  if (mark === undefined) return markOf(state);
  return state.logSize > (mark.receipt ?? mark).logSize
    ? { ...mark, receipt: markOf(state) }
    : mark;
}

/** Returns the witnessed height to store. Throws ROLLED_BACK if `height` is below the one in the mark. */
export function advanceWitnessed(
  mark: HighWaterMark | undefined,
  height: number | undefined,
): number | undefined {
  const seen = mark?.witnessedHeight;
  if (height === undefined || height >= (seen ?? 0)) return height ?? seen;
  throw new StaleError(
    "ROLLED_BACK",
    `the log witnesses cover height ${height}, but this client has used the witnessed height ${seen}: the servers lag behind, or withhold newer cosignatures`,
  );
}

export function markOf(head: VerifiedHead): HighWaterMark {
  const { height, logSize, logRoot, leaseS, note } = head;
  return { height, logSize, logRoot, leaseS, note };
}

/**
 * Checks that a head extends the newest one seen before. `fetchProof` fetches a consistency proof (RFC 6962 §2.1.2)
 * from the older log size to the newer. Error code: UNPROVEN if the proof does not show that the older transparency log is a
 * prefix of the newer. Throws {@link StaleError}, {@link ForkError}.
 */
export async function compareWithMark(
  trust: Trust,
  { mark, head }: { readonly mark: HighWaterMark; readonly head: VerifiedHead },
  fetchProof: (from: number, to: number) => Promise<readonly Uint8Array[]>,
): Promise<Result<void>> {
  const refounding = refoundingAfter(trust, mark);
  if (refounding !== undefined) throw refounding;
  const headEpoch = epochOfNote(head.note, trust);
  const markEpoch = epochOfNote(mark.note, trust);
  if (headEpoch < markEpoch)
    throw new StaleError(
      "ROLLED_BACK",
      `the newest state that the servers show is from epoch ${headEpoch}, but this client has seen epoch ${markEpoch}: they lag behind, or an old committee signed it`,
    );
  if (head.logSize < mark.logSize)
    throw new StaleError(
      "ROLLED_BACK",
      `the newest state that the servers show is height ${head.height}, but this client has seen height ${mark.height}: they lag behind, or withhold it`,
    );
  if (head.logSize === mark.logSize) {
    if (equalBytes(head.logRoot, mark.logRoot)) return ok(undefined);
    throw new ForkError(
      `two certified checkpoints of ${mark.logSize} leaves contradict one another: more than f writers are Byzantine`,
      contradictions(trust, mark.note, head.note),
    );
  }
  const older = { size: mark.logSize, root: mark.logRoot };
  const newer = { size: head.logSize, root: head.logRoot };
  if (verifyConsistency(older, newer, await fetchProof(older.size, newer.size)))
    return ok(undefined);
  return fail(
    "UNPROVEN",
    `no proof that the log of ${newer.size} leaves extends the log of ${older.size} leaves that this client has seen`,
  );
}

/** Returns an error if the network was refounded from a point before the mark: what followed is lost. */
export function refoundingAfter(trust: Trust, mark: HighWaterMark): StaleError | undefined {
  const { network } = trust;
  const markEpoch = epochOfNote(mark.note, trust);
  const refounded = lineageOf(network).find(({ group, epoch, parent }) => {
    // A group that split off restarts its epoch numbers.
    const isLater =
      group === network.group && epoch > markEpoch && parent?.at.refounded !== undefined;
    return isLater && mark.logSize > parent.at.size;
  });
  if (refounded === undefined) return undefined;
  return new StaleError(
    "REFOUNDED",
    `the committee of epoch ${refounded.epoch - 1} was lost, and ${refounded.parent?.at.refounded?.signers.length} administrators refounded the network from leaf ${refounded.parent?.at.size}; this client has seen leaf ${mark.logSize}, height ${mark.height}: everything published in between is lost. To continue: smalti epoch accept`,
  );
}

/** Whether a state that once verified is no part of the history that led to the current epoch. */
export function isAbandoned(trust: Trust, { note }: VerifiedHead): boolean {
  return epochOfNote(note, trust) < trust.network.epoch && !verifyCertified(trust, note).ok;
}

/** Epoch of a checkpoint; −1 if it is of the group from which this one split off, which counts its own epochs. */
function epochOfNote(note: string, { network }: Trust): number {
  const parsed = readNote(note);
  if (!parsed.ok) return 0;
  const { origin, epoch } = parsed.value.checkpoint;
  return origin === network.origin ? epoch : -1;
}

/** Evidence against every writer that cosigned both notes: two roots for one log size. */
function contradictions({ network }: Trust, older: string, newer: string): readonly Uint8Array[] {
  const first = readNote(older);
  const second = readNote(newer);
  if (!first.ok || !second.ok) return [];
  const { size, epoch } = second.value.checkpoint;
  const epochNetwork = epochOf(network, epoch);
  // Only signatures of one committee can contradict each other.
  if (epochNetwork === undefined || first.value.checkpoint.epoch !== epoch) return [];
  const cosignature = (note: typeof first.value, name: string) => {
    const line = note.lines.find((candidate) => candidate.name === name);
    return line && { root: note.checkpoint.root, timeS: line.timeS, signature: line.signature };
  };
  return epochNetwork.cosigners.flatMap(({ name }, i) => {
    const olderSignature = cosignature(first.value, name);
    const newerSignature = cosignature(second.value, name);
    if (olderSignature === undefined || newerSignature === undefined) return [];
    const evidence = {
      kind: "contradicting-checkpoint",
      author: Author(i),
      size,
      first: olderSignature,
      second: newerSignature,
    } as const;
    return [encodeEvidence(epochNetwork, evidence)];
  });
}
