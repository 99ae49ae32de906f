import { type Author, Digest } from "../../src/core/base/index.ts";
import { sha256 } from "../../src/core/crypto/index.ts";
import { type Block, blockFromWire, type VerifiedBlock } from "../../src/core/dag/index.ts";
import { decodeMessage, encodeMessage } from "../consensus/messages.ts";
import type { Outgoing } from "../consensus/outgoing.ts";
import type { AdversaryName } from "../consensus/plan.ts";
import type { SimWriter } from "../consensus/sim-writer.ts";
import type { WorldContext } from "../consensus/world-context.ts";

/** One kind of Byzantine behaviour. In every other respect the writer runs the unmodified host. */
export interface Adversary {
  readonly name: AdversaryName;
  /** What the adversary does, in one sentence. */
  readonly description: string;
  /** Turns a writer into this adversary. Called before the writer starts. */
  readonly corrupt: (writer: SimWriter, world: WorldContext) => void;
}

type OutgoingFrames = ReturnType<Outgoing>;

/** Returns the block in a frame if `writer` is its author. */
export function ownBlock(writer: SimWriter, frame: Uint8Array): VerifiedBlock | undefined {
  const message = decodeMessage(frame);
  if (!message.ok || message.value.type !== "block") return undefined;
  const block = blockFromWire(message.value.wire);
  return block.ok && block.value.ref.author === writer.author ? block.value : undefined;
}

export function blockFrame(block: Block): Uint8Array {
  return encodeMessage({ type: "block", wire: block.wire });
}

/** Returns what an adversary sends to a peer instead of a frame or block; `undefined` leaves it unchanged. */
export type Mutation<T> = (
  original: T,
  context: { readonly world: WorldContext; readonly writer: SimWriter; readonly peer: Author },
) => OutgoingFrames | undefined;

/**
 * Adds an interceptor for the outgoing frames of a writer. It runs after earlier ones, so adversaries can be combined.
 */
export function interceptOutgoing(writer: { outgoing: Outgoing }, next: Outgoing): void {
  const previous = writer.outgoing;
  writer.outgoing = (frame, peer) =>
    previous(frame, peer).flatMap((outgoing) =>
      next(outgoing.frame, peer).map((changed) => ({
        frame: changed.frame,
        extraMs: (outgoing.extraMs ?? 0) + (changed.extraMs ?? 0),
      })),
    );
}

/** Returns an adversary that may replace each outgoing frame. */
export function perFrame(
  name: AdversaryName,
  description: string,
  change: Mutation<Uint8Array>,
): Adversary {
  return {
    name,
    description,
    corrupt: (writer, world) => {
      interceptOutgoing(writer, (frame, peer) => {
        const changed = change(frame, { world, writer, peer });
        if (changed === undefined) return [{ frame }];
        world.countMisbehaviour(name);
        return changed;
      });
    },
  };
}

/** Returns an adversary that changes its own blocks before it sends them to some peers. */
export function perBlock(
  name: AdversaryName,
  description: string,
  change: Mutation<VerifiedBlock>,
): Adversary {
  return perFrame(name, description, (frame, context) => {
    const block = ownBlock(context.writer, frame);
    return block && change(block, context);
  });
}

export const randomDigest = (world: WorldContext): Digest =>
  Digest(sha256(Buffer.from(`${world.random.next()}`)));
