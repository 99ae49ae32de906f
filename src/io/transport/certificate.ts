import { createPrivateKey, sign } from "node:crypto";
import type { PublicKey } from "../../core/base/index.ts";

/** Key and certificate for TLS, in PEM. */
export interface TlsCertificate {
  readonly key: string;
  readonly cert: string;
}

/** Encodes a DER value (ITU-T X.690): tag, length, content. */
function der(tag: number, ...parts: readonly Uint8Array[]): Buffer {
  const content = Buffer.concat(parts);
  const { length } = content;
  const size =
    length < 0x80 ? [length] : length < 0x100 ? [0x81, length] : [0x82, length >> 8, length];
  return Buffer.concat([Buffer.from([tag, ...size]), content]);
}

const sequence = (...parts: readonly Uint8Array[]): Buffer => der(0x30, ...parts);
const text = (tag: number, value: string): Buffer => der(tag, Buffer.from(value));
const oid = (...bytes: readonly number[]): Buffer => der(0x06, Buffer.from(bytes));
const bits = (bytes: Uint8Array): Buffer => der(0x03, Buffer.from([0]), bytes);

/** 1.3.101.112 (RFC 8410). */
const ed25519 = sequence(oid(0x2b, 0x65, 0x70));
/** From 2020 to 2120. */
const validity = sequence(text(0x17, "200101000000Z"), text(0x18, "21200101000000Z"));

/** A name with CN (2.5.4.3) and O (2.5.4.10). */
function distinguishedName(commonName: string, organization: string): Buffer {
  const attribute = (type: number, value: string): Buffer =>
    der(0x31, sequence(oid(0x55, 0x04, type), text(0x0c, value)));
  return sequence(attribute(3, commonName), attribute(10, organization));
}

function pem(label: string, bytes: Uint8Array): string {
  const lines =
    Buffer.from(bytes)
      .toString("base64")
      .match(/.{1,64}/g) ?? [];
  return `-----BEGIN ${label}-----\n${lines.join("\n")}\n-----END ${label}-----\n`;
}

/**
 * Creates a self-signed Ed25519 certificate (RFC 5280) for a host's identity. Peers do not verify the certificate itself.
 * They compare its key with the one they expect, and the handshake proves that the host has the private key.
 */
export function createSelfSigned(
  { publicKey, seed }: { readonly publicKey: PublicKey; readonly seed: Uint8Array },
  release: string,
): TlsCertificate {
  const key = sequence(der(0x02, Buffer.from([0])), ed25519, der(0x04, der(0x04, seed)));
  const name = distinguishedName(`smalti ${publicKey.slice(0, 16)}`, `release ${release}`);
  const version = der(0xa0, der(0x02, Buffer.from([2])));
  const serial = der(0x02, Buffer.from([1]));
  const subjectKey = sequence(ed25519, bits(Buffer.from(publicKey, "hex")));
  const body = sequence(version, serial, ed25519, name, validity, name, subjectKey);
  const signature = sign(null, body, createPrivateKey({ key, format: "der", type: "pkcs8" }));
  return {
    key: pem("PRIVATE KEY", key),
    cert: pem("CERTIFICATE", sequence(body, ed25519, bits(signature))),
  };
}
