import type { Digest, LinkId } from "../../src/core/base/index.ts";
import type { Network } from "../../src/core/committee/index.ts";
import { type Signer, sha256, type Verifier } from "../../src/core/crypto/index.ts";
import {
  blockSigningBytes,
  dagConfigOf,
  decodeDagMessage,
  encodeDagMessage,
  encodeHeader,
  headerDigest,
  verifyBlock,
  wireOf,
} from "../../src/core/dag/index.ts";
import {
  configOf,
  decodeMessage,
  encodeMessage,
  headerOf,
  type PbftMessage,
  type SignedBallot,
  signVote,
} from "../../src/core/pbft/index.ts";
import {
  decodePbftMessage,
  isPbftMessage,
  votingConfigOf,
} from "../../src/core/pipelined-pbft/index.ts";

/** A frame, and the peers that receive it. */
interface Multicast {
  readonly to: readonly LinkId[];
  readonly frame: Uint8Array;
}
/** Returns what a Byzantine writer sends instead of a broadcast. */
export type BroadcastInterceptor = (
  to: readonly LinkId[],
  frame: Uint8Array,
) => readonly Multicast[];

/** Sends blocks and proposals to one peer only: the others must request them, or change the view. */
export const withholding: BroadcastInterceptor = (to, frame) =>
  isBlock(frame) || isProposal(frame) ? [{ to: to.slice(0, 1), frame }] : [{ to, frame }];

/** What an equivocating writer signs with. */
interface Equivocator {
  readonly network: Network;
  readonly signer: Signer;
  readonly verifier: Verifier;
}

/** Equivocates: one peer gets each block, proposal or prepare vote, the others get a twin with a valid signature. */
export function equivocating(writer: Equivocator): BroadcastInterceptor {
  const isDag = writer.network.configuration.consensus.algorithm === "dag";
  return (to, frame) => {
    const twin = (isDag ? twinBlock : twinVote)(frame, writer);
    if (twin === undefined) return [{ to, frame }];
    return [
      { to: to.slice(0, 1), frame },
      { to: to.slice(1), frame: twin },
    ];
  };
}

function isBlock(frame: Uint8Array): boolean {
  const message = decodeDagMessage(frame);
  return message.ok && message.value.type === "block";
}

function isProposal(frame: Uint8Array): boolean {
  const message = isPbftMessage(frame) ? decodePbftMessage(frame) : decodeMessage(frame);
  return message.ok && ["propose", "proposal"].includes(message.value.type);
}

/** Creates a twin of the proposal or the prepare vote in a frame; `undefined` for other messages. */
function twinVote(frame: Uint8Array, { network, signer }: Equivocator): Uint8Array | undefined {
  const decoded = decodeMessage(frame);
  if (!decoded.ok || !["proposal", "prepare"].includes(decoded.value.type)) return undefined;
  const message = decoded.value as PbftMessage & { readonly type: "proposal" | "prepare" };
  const config = configOf(votingConfigOf(network));
  const voteFor = (digest: Digest): SignedBallot =>
    signVote(
      { ...message.vote, digest },
      { config, self: message.vote.author, sign: (bytes) => signer.sign(bytes) },
    );
  if (message.type !== "proposal")
    return encodeMessage({ ...message, vote: voteFor(sha256(frame)) });
  const header = headerOf({ ...message.header, tsMs: message.header.tsMs + 1 });
  return encodeMessage({ ...message, header, vote: voteFor(header.digest) });
}

/** Creates a twin of the block in a frame; `undefined` for other messages. */
function twinBlock(
  frame: Uint8Array,
  { network, signer, verifier }: Equivocator,
): Uint8Array | undefined {
  const message = decodeDagMessage(frame);
  if (!message.ok || message.value.type !== "block") return undefined;
  const block = verifyBlock(message.value.wire, dagConfigOf(network), verifier);
  if (!block.ok) return undefined;
  const { header, payload } = block.value;
  const other = { ...header, tsMs: header.tsMs + 1 };
  const bytes = encodeHeader(other);
  const signature = signer.sign(blockSigningBytes(headerDigest(other, bytes)));
  return encodeDagMessage({ type: "block", wire: wireOf({ bytes, signature }, payload) });
}
