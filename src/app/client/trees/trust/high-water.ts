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
  ok,
  type Result,
  toBase64,
} from "../../../../core/base/index.ts";
import { epochOf, lineageOf } from "../../../../core/committee/index.ts";
import { readNote, verifyConsistency } from "../../../../core/crypto/index.ts";
import type { Trust, VerifiedHead } from "../../../../core/proof/index.ts";
import { writeDurably } from "../durable-file.ts";

/** The newest head that a client has seen. It accepts no older one as the newest. */
export interface HighWaterMark {
  readonly height: number;
  readonly logSize: number;
  /** 32 bytes. */
  readonly logRoot: Uint8Array;
  readonly leaseS: number;
  /** The checkpoint, as a signed note. */
  readonly note: string;
}

/** Stores the mark of a client. A write must be durable before it resolves. */
export interface MarkStore {
  /** Returns the last mark written, `undefined` at first. */
  read(): Promise<HighWaterMark | undefined>;
  /** Replaces the mark. */
  write(mark: HighWaterMark): Promise<void>;
}

/** Keeps the mark in memory. */
export class Marks implements MarkStore {
  #mark: HighWaterMark | undefined;

  async read(): Promise<HighWaterMark | undefined> {
    return this.#mark;
  }

  async write(mark: HighWaterMark): Promise<void> {
    this.#mark = mark;
  }
}

/** The servers' newest state is too old. `code` says why. */
export class StaleError extends Error {
  override readonly name = "StaleError";
  /**
   * STALE: no recent lease. CLOCK_WRONG: nobody can say how recent it is. ROLLED_BACK: older than seen before. REFOUNDED:
   * what was seen before is lost.
   */
  readonly code: "STALE" | "CLOCK_WRONG" | "ROLLED_BACK" | "REFOUNDED";
  constructor(code: StaleError["code"], message: string) {
    super(message);
    this.code = code;
  }
}

/**
 * How long servers may lag behind what a client has seen, milliseconds. After a change, not all hosts have it at once;
 * and another program of the same user may have seen it meanwhile.
 */
const lagMs = 2000;

/** Asks again while the servers are behind what this client has seen, for a short time. */
export async function whenCaughtUp<T>(ask: () => Promise<T>): Promise<T> {
  const startedMs = performance.now();
  for (;;) {
    try {
      return await ask();
    } catch (error) {
      const isBehind = error instanceof StaleError && error.code === "ROLLED_BACK";
      if (!isBehind || performance.now() - startedMs > lagMs) throw error;
    }
    await new Promise((done) => setTimeout(done, lagMs / 8));
  }
}

/** Two certified heads contradict each other: more than f writers lie. `evidence` convicts those that signed both. */
export class ForkError extends Error {
  override readonly name = "ForkError";
  readonly code = "FORK";
  readonly evidence: readonly Uint8Array[];
  constructor(message: string, evidence: readonly Uint8Array[]) {
    super(message);
    this.evidence = evidence;
  }
}

const markSchema = v.object({
  version: v.literal(1),
  height: v.pipe(v.number(), v.safeInteger(), v.minValue(0)),
  logSize: v.pipe(v.number(), v.safeInteger(), v.minValue(0)),
  logRoot: v.string(),
  leaseS: v.pipe(v.number(), v.safeInteger(), v.minValue(0)),
  note: v.string(),
});

/** Error for a newest state from before the current epoch. */
export function pastEpochError(height: number, epoch: number): StaleError {
  return new StaleError(
    "ROLLED_BACK",
    `the newest state that the servers show is height ${height}, from before epoch ${epoch}: they lag behind, or withhold newer states`,
  );
}

/** Stores the mark of one network in a file that is replaced atomically and synced. */
export class MarkFile implements MarkStore {
  readonly path: string;

  constructor(directory: string, group: Digest) {
    this.path = join(directory, `${group}.json`);
  }

  /** Throws MARK_MALFORMED if the file exists but cannot be parsed. Ignoring it would allow a rollback. */
  async read(): Promise<HighWaterMark | undefined> {
    const written = await readFile(this.path, "utf8").catch((error: NodeJS.ErrnoException) => {
      if (error.code === "ENOENT") return undefined;
      throw error;
    });
    if (written === undefined) return undefined;
    try {
      const mark = v.parse(markSchema, JSON.parse(written));
      const logRoot = fromBase64(mark.logRoot);
      if (logRoot?.length === 32) return { ...mark, logRoot };
    } catch {
      // Reported below.
    }
    const advice = "this client cannot detect a rollback; remove the file to start afresh";
    throw new CodedError("MARK_MALFORMED", `${this.path} is damaged: ${advice}`);
  }

  /** The mark is durable when the promise resolves. */
  async write({ logRoot, ...mark }: HighWaterMark): Promise<void> {
    await mkdir(dirname(this.path), { recursive: true, mode: 0o700 });
    const written = { version: 1, ...mark, logRoot: toBase64(logRoot) };
    await writeDurably(this.path, `${JSON.stringify(written)}\n`);
  }
}

/** Whether a state is newer than another one, or was confirmed later. */
export function isNewer(
  a: Pick<VerifiedHead, "logSize" | "leaseS">,
  b: Pick<VerifiedHead, "logSize" | "leaseS">,
): boolean {
  return a.logSize > b.logSize || (a.logSize === b.logSize && a.leaseS > b.leaseS);
}

export function markOf(head: VerifiedHead): HighWaterMark {
  const { height, logSize, logRoot, leaseS, note } = head;
  return { height, logSize, logRoot, leaseS, note };
}

/**
 * Checks that a head extends the newest one seen before. `hashes` fetches a consistency proof (RFC 6962 §2.1.2) from
 * the older log size to the newer. Fault: UNPROVEN if the proof does not show that the older log is a prefix of the
 * newer. Throws {@link StaleError}, {@link ForkError}.
 */
export async function compareWithMark(
  trust: Trust,
  { mark, head }: { readonly mark: HighWaterMark; readonly head: VerifiedHead },
  hashes: (from: number, to: number) => Promise<readonly Uint8Array[]>,
): Promise<Result<void>> {
  const refounding = refoundingAfter(trust, mark);
  if (refounding !== undefined) throw refounding;
  const [shown, seen] = [epochOfNote(head.note, trust), epochOfNote(mark.note, trust)];
  if (shown < seen)
    throw new StaleError(
      "ROLLED_BACK",
      `the newest state that the servers show is from epoch ${shown}, but this client has seen epoch ${seen}: they lag behind, or an old committee signed it`,
    );
  if (head.logSize < mark.logSize)
    throw new StaleError(
      "ROLLED_BACK",
      `the newest state that the servers show is height ${head.height}, but this client has seen height ${mark.height}: they lag behind, or withhold it`,
    );
  if (head.logSize === mark.logSize) {
    if (equalBytes(head.logRoot, mark.logRoot)) return ok(undefined);
    throw new ForkError(
      `two certified checkpoints of ${mark.logSize} leaves contradict one another: more than f writers cheat`,
      contradictions(trust, mark.note, head.note),
    );
  }
  const older = { size: mark.logSize, root: mark.logRoot };
  const newer = { size: head.logSize, root: head.logRoot };
  if (verifyConsistency(older, newer, await hashes(older.size, newer.size))) return ok(undefined);
  return fail(
    "UNPROVEN",
    `no proof that the log of ${newer.size} leaves extends the log of ${older.size} leaves that this client has seen`,
  );
}

/** Returns an error if the network was refounded from a point before the mark: what followed is lost. */
function refoundingAfter(trust: Trust, mark: HighWaterMark): StaleError | undefined {
  const { network } = trust;
  const seen = epochOfNote(mark.note, trust);
  const anew = lineageOf(network).find(({ group, epoch, parent }) => {
    // A group that split off counts its epochs anew.
    const isLater = group === network.group && epoch > seen && parent?.at.refounded !== undefined;
    return isLater && mark.logSize > parent.at.size;
  });
  if (anew === undefined) return undefined;
  return new StaleError(
    "REFOUNDED",
    `the committee of epoch ${anew.epoch - 1} was lost, and ${anew.parent?.at.refounded?.signers.length} administrators refounded the network from leaf ${anew.parent?.at.size}; this client has seen leaf ${mark.logSize}, height ${mark.height}: everything published in between is lost. To continue: smalti epoch accept`,
  );
}

/** Epoch of a checkpoint; −1 if it is of the group from which this one split off, which counts its own epochs. */
function epochOfNote(note: string, { network }: Trust): number {
  const read = readNote(note);
  if (!read.ok) return 0;
  const { origin, epoch } = read.value.checkpoint;
  return origin === network.origin ? epoch : -1;
}

/** Evidence against every writer that cosigned both notes: two roots for one log size. */
function contradictions({ network }: Trust, older: string, newer: string): readonly Uint8Array[] {
  const [first, second] = [readNote(older), readNote(newer)];
  if (!first.ok || !second.ok) return [];
  const { size, epoch } = second.value.checkpoint;
  const of = epochOf(network, epoch);
  // Only signatures of one committee can contradict each other.
  if (of === undefined || first.value.checkpoint.epoch !== epoch) return [];
  const signed = (by: typeof first.value, name: string) => {
    const line = by.lines.find((one) => one.name === name);
    return line && { root: by.checkpoint.root, timeS: line.timeS, signature: line.signature };
  };
  return of.cosigners.flatMap(({ name }, i) => {
    const [one, other] = [signed(first.value, name), signed(second.value, name)];
    if (one === undefined || other === undefined) return [];
    const evidence = {
      kind: "contradicting-checkpoint",
      author: Author(i),
      size,
      first: one,
      second: other,
    } as const;
    return [encodeEvidence(of, evidence)];
  });
}
