import {
  assert,
  bigEndian,
  concatBytes,
  equalBytes,
  fail,
  fromBase64,
  fromHex,
  limits,
  ok,
  type PublicKey,
  type Result,
  readBigEndian,
  toBase64,
  utf8,
} from "../base/index.ts";
import { sha256Bytes } from "./digest.ts";
import type { Signer, Verifier } from "./signature.ts";

/** Size and root of a transparency log (C2SP tlog-checkpoint): `size` in leaves, `root` 32 bytes. */
export interface Checkpoint {
  readonly origin: string;
  /** Epoch of the committee that cosigns it. An extension line names it, except for epoch 0. */
  readonly epoch: number;
  readonly size: number;
  readonly root: Uint8Array;
}

/** A writer that may cosign: its name on the signature line, and its cosigning key. */
export interface Cosigner {
  readonly name: string;
  readonly key: PublicKey;
}

/** One `cosignature/v1` (C2SP tlog-cosignature): `timeS` in POSIX seconds, `signature` 64 bytes. */
export interface Cosignature {
  readonly name: string;
  readonly timeS: number;
  readonly signature: Uint8Array;
}

function checkpointBody({ origin, epoch, size, root }: Checkpoint): string {
  assert(root.length === 32, "a root has 32 bytes");
  assert(Number.isSafeInteger(size) && size >= 0, "a log has a natural number of leaves");
  const extension = epoch === 0 ? "" : `epoch ${epoch}\n`;
  return `${origin}\n${size}\n${toBase64(root)}\n${extension}`;
}

function cosignedBytes(checkpoint: Checkpoint, timeS: number): Uint8Array {
  return utf8(`cosignature/v1\ntime ${timeS}\n${checkpointBody(checkpoint)}`);
}

/** Key id of a C2SP cosigner: SHA-256(name ‖ "\n" ‖ 0x04 ‖ key), first 4 bytes. */
function keyId(cosigner: Cosigner): Uint8Array {
  return sha256Bytes(utf8(`${cosigner.name}\n`), Uint8Array.of(4), fromHex(cosigner.key)).slice(
    0,
    4,
  );
}

/** Cosigns a checkpoint (C2SP tlog-cosignature, Ed25519 v1). */
export function cosign(
  checkpoint: Checkpoint,
  options: { readonly name: string; readonly signer: Signer; readonly timeS: number },
): Cosignature {
  return {
    name: options.name,
    timeS: options.timeS,
    signature: options.signer.sign(cosignedBytes(checkpoint, options.timeS)),
  };
}

/** Whether the cosigner signed this checkpoint with this time. */
export function verifyCosignature(
  checkpoint: Checkpoint,
  cosignature: Cosignature,
  options: { readonly cosigner: Cosigner; readonly verifier: Verifier },
): boolean {
  if (options.cosigner.name !== cosignature.name) return false;
  const message = cosignedBytes(checkpoint, cosignature.timeS);
  return options.verifier.verify(options.cosigner.key, message, cosignature.signature);
}

/** Longest line of one cosignature, in characters: a name of at most 87, and 76 bytes in base64. */
const signatureLineMax = 256;
assert(
  limits.committeeWritersMax * signatureLineMax < limits.noteBytesMax,
  "a note can hold the cosignatures of the largest committee",
);

/** Writes a checkpoint as a C2SP signed note: body, empty line, one line per cosignature. Omits unknown cosigners. */
export function writeNote(
  checkpoint: Checkpoint,
  cosignatures: readonly Cosignature[],
  cosigners: readonly Cosigner[],
): string {
  let note = `${checkpointBody(checkpoint)}\n`;
  for (const cosignature of cosignatures) {
    const cosigner = cosigners.find((known) => known.name === cosignature.name);
    if (cosigner === undefined) continue;
    assert(cosignature.signature.length === 64, "an Ed25519 signature has 64 bytes");
    const blob = concatBytes([
      keyId(cosigner),
      bigEndian(0, 2),
      bigEndian(cosignature.timeS, 6),
      cosignature.signature,
    ]);
    note += `— ${cosignature.name} ${toBase64(blob)}\n`;
  }
  assert(note.length <= limits.noteBytesMax, "a note can be read back");
  return note;
}

const signatureLine = /^— (\S+) (\S+)$/;

/** Parses a note without verifying it. Ignores unknown kinds of signatures, as the format demands. */
export function readNote(
  note: string,
): Result<{ readonly checkpoint: Checkpoint; readonly lines: readonly NoteLine[] }> {
  if (note.length > limits.noteBytesMax) return fail("MALFORMED_NOTE", "the note is too long");
  const separator = note.indexOf("\n\n");
  if (separator < 0 || !note.endsWith("\n"))
    return fail("MALFORMED_NOTE", "no empty line between body and signatures");
  const [origin, sizeText, rootText, ...extensions] = note.slice(0, separator).split("\n");
  const epoch = parseEpoch(extensions);
  if (!origin || sizeText === undefined || rootText === undefined || epoch === undefined) {
    return fail(
      "MALFORMED_NOTE",
      "the body must consist of origin, size, root and an optional epoch",
    );
  }
  const root = fromBase64(rootText);
  const size = Number(sizeText);
  if (!/^(0|[1-9][0-9]{0,15})$/.test(sizeText) || !Number.isSafeInteger(size)) {
    return fail("MALFORMED_NOTE", "the size must be a decimal number");
  }
  if (root?.length !== 32) return fail("MALFORMED_NOTE", "the root must be 32 bytes in base64");
  const lines = parseSignatureLines(note.slice(separator + 2, -1));
  return lines.ok ? ok({ checkpoint: { origin, epoch, size, root }, lines: lines.value }) : lines;
}

assert(limits.epochsMax < 10 ** 9, "a note can name every epoch in nine digits");

/** Reads the epoch from at most one extension line. Only one form is valid, so equal checkpoints have equal text. */
function parseEpoch(extensions: readonly string[]): number | undefined {
  if (extensions.length === 0) return 0;
  const [, digits] = /^epoch ([1-9][0-9]{0,8})$/.exec(extensions[0] ?? "") ?? [];
  return digits === undefined || extensions.length > 1 ? undefined : Number(digits);
}

function parseSignatureLines(text: string): Result<readonly NoteLine[]> {
  const lines: NoteLine[] = [];
  for (const line of text.split("\n")) {
    const [, name, blobText] = signatureLine.exec(line) ?? [];
    const blob = blobText === undefined ? undefined : fromBase64(blobText);
    if (name === undefined || blob === undefined)
      return fail("MALFORMED_NOTE", "a line after the body is not a signature");
    lines.push(...parseCosignature(name, blob));
  }
  return ok(lines);
}

/** One signature line of a note, unverified. */
export interface NoteLine {
  readonly name: string;
  readonly keyId: Uint8Array;
  readonly timeS: number;
  readonly signature: Uint8Array;
}

/** Notes are written with times of 48 bits, nine million years. */
const cosignedTimeSMax = 2 ** 48 - 1;

/** Returns the cosignature in a line; none if the signature is of another kind. */
function parseCosignature(name: string, blob: Uint8Array): NoteLine[] {
  if (blob.length !== 76) return [];
  const timeS = readBigEndian(blob.subarray(4, 12));
  if (timeS > cosignedTimeSMax) return [];
  return [{ name, keyId: blob.slice(0, 4), timeS, signature: blob.slice(12) }];
}

/**
 * Returns the lease of a note whose cosignatures were all verified, one per cosigner: see {@link CertifiedCheckpoint}.
 * Returns 0 if they do not form a quorum.
 */
export function leaseOf(note: string, quorum: number): number {
  assert(quorum > 0, "a quorum has writers");
  const parsed = readNote(note);
  const times = parsed.ok ? parsed.value.lines.map(({ timeS }) => timeS) : [];
  return times.sort((a, b) => b - a)[quorum - 1] ?? 0;
}

/** A checkpoint that a quorum cosigned. Times are POSIX seconds by the cosigners' clocks. */
export interface CertifiedCheckpoint {
  readonly checkpoint: Checkpoint;
  readonly signers: readonly string[];
  /** The note reduced to its verified cosignatures. Keep, compare and pass on this one. */
  readonly note: string;
  readonly newestS: number;
  /**
   * The freshness lease: a whole quorum cosigned this checkpoint as the newest one at this time or later. An honest
   * writer never cosigns an older one after a newer one (C2SP tlog-cosignature), so no newer one was certified before.
   */
  readonly leaseS: number;
}

/**
 * Verifies that `quorum` distinct known cosigners signed a note for the expected origin and epoch. Error codes:
 * MALFORMED_NOTE, WRONG_ORIGIN, OTHER_EPOCH, NO_QUORUM.
 */
export function verifyNote(
  note: string,
  expected: {
    readonly origin: string;
    readonly epoch: number;
    readonly cosigners: readonly Cosigner[];
    readonly quorum: number;
    readonly verifier: Verifier;
  },
): Result<CertifiedCheckpoint> {
  assert(expected.quorum > 0, "a quorum has writers");
  const parsed = readNote(note);
  if (!parsed.ok) return parsed;
  const { checkpoint, lines } = parsed.value;
  if (checkpoint.origin !== expected.origin) {
    return fail(
      "WRONG_ORIGIN",
      `the checkpoint belongs to ${checkpoint.origin}, not to ${expected.origin}`,
    );
  }
  if (checkpoint.epoch !== expected.epoch)
    return fail(
      "OTHER_EPOCH",
      `the checkpoint belongs to epoch ${checkpoint.epoch}, not to epoch ${expected.epoch}`,
    );
  const valid = new Map<string, Cosignature>();
  for (const line of lines) {
    const cosigner = expected.cosigners.find((known) => known.name === line.name);
    if (cosigner === undefined || valid.has(line.name) || !equalBytes(keyId(cosigner), line.keyId))
      continue;
    if (!verifyCosignature(checkpoint, line, { cosigner, verifier: expected.verifier })) continue;
    valid.set(line.name, line);
  }
  assert(valid.size <= expected.cosigners.length, "each cosigner counts once");
  if (valid.size < expected.quorum) {
    return fail(
      "NO_QUORUM",
      `${valid.size} of the ${expected.quorum} cosignatures needed are valid`,
    );
  }
  const times = [...valid.values()].map(({ timeS }) => timeS).sort((a, b) => b - a);
  const leaseS = times[expected.quorum - 1] ?? 0;
  return ok({
    checkpoint,
    signers: [...valid.keys()],
    // Rewritten from the verified lines, so that no line that a source added is stored or passed on.
    note: writeNote(checkpoint, [...valid.values()], expected.cosigners),
    newestS: times[0] ?? 0,
    leaseS,
  });
}
