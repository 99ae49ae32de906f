// Counts the writers that have signed something. The product verifies the same signatures, so none of its verdicts is used.

import { read } from "../../src/core/codec/index.ts";
import type { Network } from "../../src/core/committee/index.ts";
import type { Certificate } from "../../src/core/consensus/index.ts";
import { signingBytes, taggedDigest } from "../../src/core/crypto/index.ts";
import {
  blockSigningBytes,
  dagConfigOf,
  readCertificate as readDagCertificate,
  verifySignedHeader as readSignedHeader,
} from "../../src/core/dag/index.ts";
import { bytesToSign, certificateShape, configOf } from "../../src/core/pbft/index.ts";
import { readCertificate, voteBytes, votingConfigOf } from "../../src/core/pipelined-pbft/index.ts";
import type { WorldContext } from "./world-context.ts";

type Committee = Pick<WorldContext, "network" | "signatures">;

interface Signed {
  readonly author: number;
  readonly message: Uint8Array;
  readonly signature: Uint8Array;
}

/** The commit that a certificate is for, and what writers have signed for it. */
interface Votes {
  readonly index: number;
  readonly digest: string;
  readonly signed: readonly Signed[];
}

function readSequentialVotes(bytes: Uint8Array, network: Network): Votes | undefined {
  const decoded = read(bytes, certificateShape, "certificate");
  if (!decoded.ok) return undefined;
  const { height: index, digest, signatures } = decoded.value;
  const message = bytesToSign(configOf(votingConfigOf(network)), {
    ...decoded.value,
    phase: "commit",
  });
  return { index, digest, signed: signatures.map((one) => ({ ...one, message })) };
}

function readPipelinedVotes(bytes: Uint8Array, network: Network): Votes | undefined {
  const decoded = readCertificate(bytes);
  if (!decoded.ok) return undefined;
  const message = voteBytes(network, { ...decoded.value, phase: "commit" });
  return { ...decoded.value, signed: decoded.value.votes.map((vote) => ({ ...vote, message })) };
}

function readDagVotes(bytes: Uint8Array, network: Network): Votes | undefined {
  const decoded = readDagCertificate(bytes);
  if (!decoded.ok) return undefined;
  const { index, digest, voters } = decoded.value;
  const signed = voters.flatMap((voter) => {
    const read = readSignedHeader(voter, dagConfigOf(network), { verify: () => true });
    if (!read.ok) return [];
    const { ref, header } = read.value;
    if (!header.commitVotes.some((vote) => vote.index === index && vote.digest === digest))
      return [];
    return { ...voter, author: ref.author, message: blockSigningBytes(ref.digest) };
  });
  return { index, digest, signed };
}

/** After a refounding, a signature may also cover the hop that opened its epoch. */
function signedForms(message: Uint8Array, { opening }: Network): readonly Uint8Array[] {
  if (opening === undefined) return [message];
  const bound = taggedDigest("opening", Buffer.concat([Buffer.from(opening, "hex"), message]));
  return [message, signingBytes("opening", bound)];
}

/** Returns the commit that a certificate is for and how many writers vouch for it, or `undefined` if it cannot be read. */
export function countSigners(
  { bytes }: Certificate,
  { network, signatures }: Committee,
): { readonly index: number; readonly digest: string; readonly writers: number } | undefined {
  const isDag = network.configuration.consensus.algorithm === "dag";
  const isValid = ({ author, message, signature }: Signed): boolean => {
    const key = network.writers[author]?.blockKey;
    const forms = signedForms(message, network);
    return (
      key !== undefined && forms.some((form) => signatures.verifier.verify(key, form, signature))
    );
  };
  // The certificates of both forms of PBFT look alike, and are valid in at most one.
  const readings = (isDag ? [readDagVotes] : [readPipelinedVotes, readSequentialVotes])
    .flatMap((readVotes) => readVotes(bytes, network) ?? [])
    .map((votes) => ({
      ...votes,
      writers: new Set(votes.signed.filter(isValid).map(({ author }) => author)).size,
    }));
  return readings.sort((a, b) => b.writers - a.writers)[0];
}

/** Whether so many writers have cosigned a checkpoint that any two such sets share an honest one. */
export function isCosigned(note: string, { network, signatures }: Committee): boolean {
  const [body = "", lines = ""] = note.split("\n\n");
  const isValid = ({ name, key }: Network["cosigners"][number], line: string): boolean => {
    if (!line.startsWith(`— ${name} `)) return false;
    // A key id of 4 bytes, a time of 8, and the signature.
    const blob = Buffer.from(line.split(" ")[2] ?? "", "base64");
    if (blob.length !== 76) return false;
    const message = Buffer.from(`cosignature/v1\ntime ${blob.readBigUInt64BE(4)}\n${body}\n`);
    return signatures.verifier.verify(key, message, blob.subarray(12));
  };
  const { cosigners, faults } = network;
  const valid = cosigners.filter((one) => lines.split("\n").some((line) => isValid(one, line)));
  return 2 * valid.length > cosigners.length + faults.f;
}
