import {
  assert,
  type Digest,
  fromHex,
  isRegisterName,
  limits,
  type PublicKey,
} from "../base/index.ts";
import {
  bytes,
  decode,
  digest,
  encode,
  exactBytes,
  fields,
  natural,
  optional,
  publicKey,
  require,
  type Shape,
  text,
  type Value,
} from "../codec/index.ts";
import { type Signer, signingBytes, taggedDigest, type Verifier } from "../crypto/index.ts";

/** When a value was written. The larger `n` is later; if both are equal, the larger key is. */
export interface Timestamp {
  readonly n: number;
  readonly client: PublicKey;
}

/** Earlier than every write. */
export const zeroTimestamp: Timestamp = { n: 0, client: "0".repeat(64) as PublicKey };

/** Whether `a` is later than `b`. */
export function isLater(a: Timestamp, b: Timestamp): boolean {
  return a.n > b.n || (a.n === b.n && a.client > b.client);
}

/**
 * Whether the record `a` replaces `b`. Two committees may each certify a value for one timestamp, if its client signed
 * both. They count as two writes, in the order of their ids.
 */
export function supersedes(
  a: Pick<Proposal, "at" | "id">,
  b: Pick<Proposal, "at" | "id">,
): boolean {
  return isLater(a.at, b.at) || (!isLater(b.at, a.at) && a.id > b.id);
}

interface ProposalContent {
  readonly group: Digest;
  readonly name: string;
  readonly at: Timestamp;
  /** At most `registerValueBytesMax` bytes; `undefined` removes the name. */
  readonly value: Uint8Array | undefined;
}

/** A write that a client proposes. The client signs all of it, and only one value for each timestamp. */
export interface Proposal extends ProposalContent {
  /** Digest of `body`, by which certificates name the proposal. */
  readonly id: Digest;
  /** The signed part. */
  readonly body: Uint8Array;
  readonly signature: Uint8Array;
}

/** Signs a proposal. */
export function signProposal(content: ProposalContent, signer: Signer): Proposal {
  const { group, name, at, value } = content;
  assert(isLater(at, zeroTimestamp), "a write is later than the zero timestamp");
  const body = encode([fromHex(group), name, at.n, fromHex(at.client), value ?? null]);
  const id = taggedDigest("register", body);
  return { group, name, at, value, id, body, signature: signer.sign(signingBytes("register", id)) };
}

/** Largest `n`. Writes never reach it, since each one only increments an earlier `n`. */
export const timestampMax: number = 2 ** 48 - 1;

/** Reads `n` and the client's key. */
export const timestampShape: Shape<Timestamp> = (value, what) => {
  const [n, client] = fields(2)(value, what);
  return { n: natural(timestampMax)(n, `${what}.n`), client: publicKey(client, `${what}.client`) };
};

const contentShape: Shape<ProposalContent> = (value, what) => {
  const [group, name, n, client, rawValue] = fields(5)(value, what);
  const decodedValue = optional(bytes(limits.registerValueBytesMax))(rawValue, `${what}.value`);
  const decodedName = text(limits.registerNameBytesMax)(name, `${what}.name`);
  require(isRegisterName(decodedName), `${what}.name is a valid register name`);
  return {
    group: digest(group, `${what}.group`),
    name: decodedName,
    at: timestampShape([n ?? null, client ?? null], `${what}.at`),
    value: decodedValue ?? undefined,
  };
};

/** Bytes of the signed part besides name and value. */
const overheadBytes = 128;
/** Longest signed part of a proposal. */
export const bodyBytesMax: number =
  limits.registerValueBytesMax + limits.registerNameBytesMax + overheadBytes;

/** The form in which a proposal is sent and stored. */
export function proposalValue({ body, signature }: Pick<Proposal, "body" | "signature">): Value {
  return [body, signature];
}

/** Reads {@link proposalValue}; checks neither group nor signature. */
export const proposalShape: Shape<Proposal> = (value, what) => {
  const [signed, signature] = fields(2)(value, what);
  const body = bytes(bodyBytesMax)(signed, `${what}.body`);
  const decoded = decode(body);
  require(decoded.ok, `${what}.body is canonical`);
  return Object.assign(contentShape(decoded.value, what), {
    body,
    id: taggedDigest("register", body),
    signature: exactBytes(64)(signature, `${what}.signature`),
  });
};

/** Whether the proposal is for this group and signed by its client. */
export function isSignedFor(
  group: Digest,
  proposal: Pick<Proposal, "group" | "id" | "at" | "signature">,
  verifier: Verifier,
): boolean {
  const { id, at, signature } = proposal;
  return (
    proposal.group === group && verifier.verify(at.client, signingBytes("register", id), signature)
  );
}
