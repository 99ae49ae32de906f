import { assert, type Digest, equalBytes, fromHex, limits } from "../base/index.ts";
import { bytes, encode, fields, list, natural, type Shape, type Value } from "../codec/index.ts";
import { epochOf, type Network } from "../committee/index.ts";
import { type Signer, signingBytes, taggedDigest, type Verifier } from "../crypto/index.ts";

import { isSignedBy, plainSignatureBytes, signatureBytesMax } from "./batch-signature.ts";

/**
 * What a server declares about a proposal, in a form that anybody can verify. `register-consent`, before the write: it
 * consents to no other value for that timestamp. `register-stored`: the record is durable on its disk.
 */
export type RegisterStatement = "register-consent" | "register-stored";

/** One server's signature, with its index in the committee. */
type Vote = readonly [author: number, signature: Uint8Array];

/** The same statement by exactly a quorum of one epoch's servers, in ascending order, so that nobody can pad it. */
export interface Certificate {
  readonly epoch: number;
  readonly votes: readonly Vote[];
}

/** Builds a certificate from a quorum of the votes, or from all of them if there are fewer. */
export function buildCertificate(
  { epoch, quorum }: Pick<Network, "epoch" | "quorum">,
  votes: Iterable<Vote>,
): Certificate {
  const sorted = [...votes].sort(([a], [b]) => a - b);
  return { epoch, votes: sorted.slice(0, quorum) };
}

/** The bytes that a server signs to make a statement. */
export function statementBytes(
  statement: RegisterStatement,
  { epoch, id }: { epoch: number; id: Digest },
): Uint8Array {
  return signingBytes(statement, taggedDigest(statement, encode([epoch, fromHex(id)])));
}

/** Whether writer `author` of the network's epoch made the statement. */
export function isStatementSigned(
  statement: RegisterStatement,
  { network, verifier }: { readonly network: Network; readonly verifier: Verifier },
  {
    id,
    author,
    signature,
  }: { readonly id: Digest; readonly author: number; readonly signature: Uint8Array },
): boolean {
  const key = network.writers[author]?.cosignKey;
  const { epoch } = network;
  const message = statementBytes(statement, { epoch, id });
  return key !== undefined && isSignedBy(key, { message, signature }, verifier);
}

/** The verifying server itself. Signing again is faster than verifying its own signature. */
interface LocalSigner {
  readonly author: number;
  readonly signer: Signer;
}

/** Whether a quorum of the certificate's epoch made the statement. */
export function isCertified(
  statement: RegisterStatement,
  {
    network,
    verifier,
    own,
  }: { readonly network: Network; readonly verifier: Verifier; readonly own?: LocalSigner },
  { id, certificate }: { readonly id: Digest; readonly certificate: Certificate },
): boolean {
  const { epoch, votes } = certificate;
  const committee = epochOf(network, epoch);
  const isAscending = votes.every(([author], i) => author > (votes[i - 1]?.[0] ?? -1));
  if (committee === undefined || votes.length !== committee.quorum || !isAscending) return false;
  const message = statementBytes(statement, { epoch, id });
  for (const [author, signature] of votes) {
    const key = committee.writers[author]?.cosignKey;
    const isOwn =
      author === own?.author && committee === network && signature.length === plainSignatureBytes;
    const isValid = isOwn
      ? equalBytes(signature, own.signer.sign(message))
      : key !== undefined && isSignedBy(key, { message, signature }, verifier);
    // Stop at the first bad signature, so that a forged certificate causes no more work.
    if (!isValid) return false;
  }
  const { n, f } = committee.faults;
  assert(2 * votes.length > n + f, "two certificates share an honest server");
  return true;
}

/** The form in which a certificate is sent and stored. */
export function certificateValue({ epoch, votes }: Certificate): Value {
  return [epoch, votes.map(([author, signature]) => [author, signature])];
}

const voteShape: Shape<Vote> = (value, what) => {
  const [author, signature] = fields(2)(value, what);
  return [
    natural(limits.committeeWritersMax)(author, `${what}.author`),
    bytes(signatureBytesMax)(signature, `${what}.signature`),
  ];
};

/** Reads {@link certificateValue}; verifies no signature. */
export const certificateShape: Shape<Certificate> = (value, what) => {
  const [epoch, votes] = fields(2)(value, what);
  return {
    epoch: natural(limits.epochsMax)(epoch, `${what}.epoch`),
    votes: list(voteShape, limits.committeeWritersMax)(votes, `${what}.votes`),
  };
};
