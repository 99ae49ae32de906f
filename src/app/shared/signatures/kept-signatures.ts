import { CodedError, readBigEndian } from "../../../core/base/index.ts";
import {
  dearmour,
  readPackets,
  readSignaturePacket,
  type SignaturePacket,
} from "./openpgp-packets.ts";

/** Largest signature block that is parsed, bytes. */
const blockBytesMax = 16_384;
/** A packet tag, and two subpacket types. */
const signatureTag = 2;
const issuerFingerprint = 33;
const creationTime = 2;

/** The content of an `InRelease` or `Release.gpg` file. */
export interface SignatureFile {
  /** The text of a cleartext signature as Latin-1, with the line ending that precedes the signatures. */
  readonly text: string | undefined;
  readonly signatures: readonly SignaturePacket[];
}

/** Parses a cleartext signature, or a detached one with or without armour; `undefined` if the file is neither. */
export function readSignatureFile(bytes: Uint8Array): SignatureFile | undefined {
  const content = Buffer.from(bytes).toString("latin1");
  const start = `\n${content}`.indexOf("\n-----BEGIN PGP SIGNATURE-----");
  if (bytes.length - start > blockBytesMax) return undefined;
  const signatures = readSignatures(
    start < 0 ? bytes : dearmour(content.slice(start), "SIGNATURE"),
  );
  if (signatures.length === 0) return undefined;
  if (!content.startsWith("-----BEGIN PGP SIGNED MESSAGE-----"))
    return { text: undefined, signatures };
  const blankLine = /\n\r?(?=\n)/.exec(content);
  if (blankLine === null) return undefined;
  const escaped = content.slice(blankLine.index + blankLine[0].length, start);
  return { text: escaped.replaceAll("\n- ", "\n").slice(1), signatures };
}

/** Returns nothing unless every packet is a well-formed signature. */
function readSignatures(bytes: Uint8Array): readonly SignaturePacket[] {
  try {
    const packets = [...readPackets(bytes)].map(([tag, body]) =>
      tag === signatureTag ? readSignaturePacket(body) : undefined,
    );
    return packets.every((packet) => packet !== undefined) ? packets : [];
  } catch (error) {
    if (error instanceof CodedError) return [];
    throw error;
  }
}

/**
 * Whether a published signature file consists of the signatures in the publisher's, followed by the writers' one. The
 * publisher's file may be a copy from a tree, with an earlier signature of the writers.
 */
export function extendsSignatures(published: Uint8Array, own: Uint8Array): boolean {
  const [all, kept] = [published, own].map((bytes) => readSignatureFile(bytes)?.signatures);
  if (all === undefined || kept === undefined) return false;
  const joined = (packets: readonly SignaturePacket[]): Buffer =>
    Buffer.concat(packets.map(({ body }) => body));
  const issuer = (packet?: SignaturePacket): string | undefined =>
    packet?.subpackets.get(issuerFingerprint)?.join();
  const others = kept.filter((packet) => issuer(packet) !== issuer(all.at(-1)));
  return others.length > 0 && joined(all.slice(0, -1)).equals(joined(others));
}

/** The time of the earliest signature in a file, POSIX milliseconds; `undefined` if it has none that can be read. */
export function signedAtMs(bytes: Uint8Array): number | undefined {
  const times = (readSignatureFile(bytes)?.signatures ?? []).map(({ subpackets }) =>
    readBigEndian(subpackets.get(creationTime)?.subarray(0, 4) ?? new Uint8Array(0)),
  );
  return times.length === 0 ? undefined : 1000 * Math.min(...times);
}
