import { type Digest, fromBase64, type PublicKey } from "../base/index.ts";
import {
  type CertifiedCheckpoint,
  leafHash,
  readNote,
  type Verifier,
  verifyInclusion,
  verifyNote,
} from "../crypto/index.ts";
import { decodeLeaf } from "../mirror/index.ts";

/** A checkpoint with the cosignature of one witness, and its last leaf with an inclusion proof, both in base64. */
export interface WitnessedLogProof {
  readonly checkpoint: string;
  readonly leaf: string;
  readonly proof: readonly string[];
}

/** A transparency log that one witness cosigned, and the state with which it ends. */
export interface WitnessedLog {
  readonly size: number;
  readonly root: Uint8Array;
  readonly height: number;
  readonly state: Digest;
  /** When the witness knew no longer log, POSIX seconds. */
  readonly timeS: number;
}

interface Expected {
  readonly origin: string;
  readonly key: PublicKey;
  readonly verifier: Verifier;
}

const cosignaturesMax = 8;
/** Printable ASCII without "+". Another name could make a whole note unreadable for other programs. */
const keyName = /^[!-*,-~]{1,200}$/;

/** Reduces a three-line checkpoint to the valid cosignature of one key; `undefined` if it has none. */
export function findCosignature(
  note: string,
  { origin, key, verifier }: Expected,
): CertifiedCheckpoint | undefined {
  const parsed = readNote(note);
  if (!parsed.ok || parsed.value.lines.length > cosignaturesMax) return undefined;
  const cosigners = parsed.value.lines.flatMap(({ name }) =>
    keyName.test(name) ? [{ name, key }] : [],
  );
  const verified = verifyNote(note, { origin, epoch: 0, cosigners, quorum: 1, verifier });
  return verified.ok ? verified.value : undefined;
}

/** Verifies an untrusted {@link WitnessedLogProof}. Its leaf keeps a server from understating the witnessed height. */
export function verifyWitnessedLog(
  { checkpoint, leaf, proof }: { readonly [Field in keyof WitnessedLogProof]?: unknown },
  expected: Expected,
): WitnessedLog | undefined {
  if (typeof checkpoint !== "string" || !Array.isArray(proof) || proof.length > 64)
    return undefined;
  const cosigned = findCosignature(checkpoint, expected);
  const bytes = decodeBase64(leaf);
  const hashes = proof.map(decodeBase64);
  if (cosigned === undefined || hashes.some(({ length }) => length !== 32)) return undefined;
  const { size, root } = cosigned.checkpoint;
  if (
    size === 0 ||
    !verifyInclusion({ hash: leafHash(bytes), index: size - 1 }, { size, root }, hashes)
  )
    return undefined;
  const last = decodeLeaf(bytes);
  if (!last.ok || last.value.kind !== "state") return undefined;
  return { size, root, height: last.value.height, state: last.value.state, timeS: cosigned.leaseS };
}

const decodeBase64 = (value: unknown): Uint8Array =>
  (typeof value === "string" ? fromBase64(value) : undefined) ?? new Uint8Array(0);
