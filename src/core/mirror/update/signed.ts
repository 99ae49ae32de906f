import {
  assert,
  type Digest,
  fail,
  limits,
  ok,
  type PublicKey,
  type Result,
} from "../../base/index.ts";
import { bytes, encode, exactBytes, fields, read, type Shape } from "../../codec/index.ts";
import {
  type Kind,
  type Signer,
  signingBytes,
  taggedDigest,
  type Verifier,
} from "../../crypto/index.ts";

/** A record with its identity and its signed encoding. */
export interface Signed<T> {
  readonly id: Digest;
  readonly record: T;
  readonly wire: Uint8Array;
}

/** Signs `body`, the encoding of a record, as one of its kind. */
export function signBody<T>(
  kind: Kind,
  {
    record,
    body,
    signer,
  }: { readonly record: T; readonly body: Uint8Array; readonly signer: Signer },
): Signed<T> {
  const id = taggedDigest(kind, body);
  const signature = signer.sign(signingBytes(kind, id));
  assert(signature.length === 64, "an Ed25519 signature has 64 bytes");
  return { id, record, wire: encode([body, signature]) };
}

const envelopeShape: Shape<{ body: Uint8Array; signature: Uint8Array }> = (value, what) => {
  const [body, signature] = fields(2)(value, what);
  return {
    body: bytes(limits.messageBytesMax)(body, `${what}.body`),
    signature: exactBytes(64)(signature, `${what}.signature`),
  };
};

/** Decoding stops after its three items. A message can have 65 000, which take as long as 400 signature checks. */
function readEnvelope(wire: Uint8Array, kind: Kind): Result<ReturnType<typeof envelopeShape>> {
  return read(wire, envelopeShape, kind, 3);
}

/**
 * Reads an untrusted signed record and verifies its signature. `groups` are the groups whose records are accepted;
 * `undefined` accepts all. Error codes: MALFORMED_*, NOT_CANONICAL, TOO_MANY_ITEMS, WRONG_GROUP, BAD_SIGNATURE.
 */
export function readSigned<T extends { readonly group: Digest }>(
  wire: Uint8Array,
  options: {
    readonly kind: Kind;
    readonly shape: Shape<T>;
    /** The most encoded items that `shape` accepts, if they are few. */
    readonly itemsMax?: number;
    readonly groups: ReadonlySet<Digest> | undefined;
    readonly verifier: Verifier;
    readonly signerKey: (record: T) => PublicKey;
  },
): Result<Signed<T>> {
  const envelope = readEnvelope(wire, options.kind);
  if (!envelope.ok) return envelope;
  const { body, signature } = envelope.value;
  const record = read(body, options.shape, options.kind, options.itemsMax);
  if (!record.ok) return record;
  if (options.groups?.has(record.value.group) === false)
    return fail("WRONG_GROUP", "the record is for another network");
  const id = taggedDigest(options.kind, body);
  if (
    !options.verifier.verify(
      options.signerKey(record.value),
      signingBytes(options.kind, id),
      signature,
    )
  ) {
    return fail("BAD_SIGNATURE", "the record is not signed by the key it names");
  }
  return ok({ id, record: record.value, wire });
}

/** Reads the record in an envelope. Its signature is not verified. */
export function readUnverified<T>(
  wire: Uint8Array,
  kind: Kind,
  shape: Shape<T>,
  itemsMax?: number,
): Result<T> {
  const envelope = readEnvelope(wire, kind);
  return envelope.ok ? read(envelope.value.body, shape, kind, itemsMax) : envelope;
}

/**
 * Returns the id of the record in an envelope; `undefined` if the envelope is malformed. Its signature is not verified.
 */
export function recordId(wire: Uint8Array, kind: Kind): Digest | undefined {
  const envelope = readEnvelope(wire, kind);
  return envelope.ok ? taggedDigest(kind, envelope.value.body) : undefined;
}
