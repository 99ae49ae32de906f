import type { LinkId } from "../../src/core/base/index.ts";
import type { Signer, Verifier } from "../../src/core/crypto/index.ts";
import {
  blockSigningBytes,
  type DagConfig,
  decodeDagMessage,
  encodeDagMessage,
  encodeHeader,
  headerDigest,
  verifyBlock,
  wireOf,
} from "../../src/core/dag/index.ts";
import { decodePbftMessage, isPbftMessage } from "../../src/core/pipelined-pbft/index.ts";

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

/** Equivocates: one peer gets the block of each round, the others get a twin with a valid signature. */
export function equivocating(options: {
  readonly config: DagConfig;
  readonly signer: Signer;
  readonly verifier: Verifier;
}): BroadcastInterceptor {
  return (to, frame) => {
    const twin = createTwin(frame, options);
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
  const message = isPbftMessage(frame) ? decodePbftMessage(frame) : undefined;
  return message?.ok === true && message.value.type === "propose";
}

/** Creates a twin of the block in a frame; `undefined` for other messages. */
function createTwin(
  frame: Uint8Array,
  { config, signer, verifier }: Parameters<typeof equivocating>[0],
): Uint8Array | undefined {
  const message = decodeDagMessage(frame);
  if (!message.ok || message.value.type !== "block") return undefined;
  const block = verifyBlock(message.value.wire, config, verifier);
  if (!block.ok) return undefined;
  const { header, payload } = block.value;
  const other = { ...header, tsMs: header.tsMs + 1 };
  const bytes = encodeHeader(other);
  const signature = signer.sign(blockSigningBytes(headerDigest(other, bytes)));
  return encodeDagMessage({ type: "block", wire: wireOf({ bytes, signature }, payload) });
}
