import { cosign, sha256 } from "../../src/core/crypto/index.ts";
import {
  type Block,
  blockSigningBytes,
  encodeHeader,
  type Header,
  headerDigest,
  wireOf,
} from "../../src/core/dag/index.ts";
import { encodeMessage, type PeerMessage } from "../consensus/messages.ts";
import type { SimWriter } from "../consensus/sim-writer.ts";
import type { WorldContext } from "../consensus/world-context.ts";

/** Returns a copy of a block with a changed header, signed with the Byzantine writer's key. */
export function forgeBlock(
  { world, writer }: { readonly world: WorldContext; readonly writer: SimWriter },
  block: Block,
  change: Partial<Header>,
): Block {
  const header: Header = { ...block.header, ...change };
  const bytes = encodeHeader(header);
  const digest = headerDigest(header, bytes);
  const { block: signer } = world.signersOf(writer.author);
  const signature = signer.sign(blockSigningBytes(digest));
  return {
    ...block,
    header,
    ref: { round: header.round, author: header.author, digest },
    signed: { bytes, signature },
    wire: wireOf({ bytes, signature }, block.payload),
  };
}

/** Returns a copy of a cosignature message that signs a false root. */
export function forgeCosignature(
  world: WorldContext,
  writer: SimWriter,
  message: Extract<PeerMessage, { type: "cosignature" }>,
): Uint8Array {
  const root = Buffer.from(message.root);
  root[0] = (root[0] ?? 0) ^ 1;
  const checkpoint = { origin: world.network.origin, epoch: 0, size: message.size, root };
  const name = world.network.cosigners[writer.author]?.name ?? "";
  const { cosign: signer } = world.signersOf(writer.author);
  const { signature } = cosign(checkpoint, { name, signer, timeS: message.timeS });
  return encodeMessage({ ...message, root, signature });
}

/** Returns a copy of a block with another payload, and a header that matches it. */
export function withPayload(
  forger: { readonly world: WorldContext; readonly writer: SimWriter },
  block: Block,
  payload: Uint8Array,
): Block {
  const { segments } = block.header.payload;
  const payloadRef = { digest: sha256(payload), bytes: payload.length, segments };
  const { header, ref, signed } = forgeBlock(forger, block, { payload: payloadRef });
  return { ...block, header, ref, signed, payload, wire: wireOf(signed, payload) };
}
