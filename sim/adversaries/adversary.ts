import { type Author, Digest } from "../../src/core/base/index.ts";
import { sha256 } from "../../src/core/crypto/index.ts";
import { type Block, blockFromWire, type VerifiedBlock } from "../../src/core/dag/index.ts";
import type { SimWriter } from "../consensus/host.ts";
import { decodeMessage, encodeMessage } from "../consensus/messages.ts";
import type { Outgoing } from "../consensus/outgoing.ts";
import type { AdversaryName } from "../consensus/plan.ts";
import type { Realm } from "../consensus/realm.ts";

/** A way for a writer to cheat. In all else it runs the unmodified host. */
export interface Adversary {
  readonly name: AdversaryName;
  /** What it does, in a sentence. */
  readonly says: string;
  /** Turns a writer into this cheater. Called before the writer starts. */
  readonly corrupt: (writer: SimWriter, world: Realm) => void;
}

type Sent = ReturnType<Outgoing>;

/** Returns the block in a frame if `writer` is its author. */
export function ownBlock(writer: SimWriter, frame: Uint8Array): VerifiedBlock | undefined {
  const message = decodeMessage(frame);
  if (!message.ok || message.value.type !== "block") return undefined;
  const block = blockFromWire(message.value.wire);
  return block.ok && block.value.ref.author === writer.author ? block.value : undefined;
}

export function frameOf(block: Block): Uint8Array {
  return encodeMessage({ type: "block", wire: block.wire });
}

/** Returns what a cheater sends to a peer in place of a frame or block; `undefined` leaves it unchanged. */
export type Change<T> = (
  what: T,
  at: { readonly world: Realm; readonly writer: SimWriter; readonly peer: Author },
) => Sent | undefined;

/** Adds a change to the outgoing frames of a writer. It applies after earlier ones, so a cheater can combine cheats. */
export function through(writer: { outgoing: Outgoing }, next: Outgoing): void {
  const before = writer.outgoing;
  writer.outgoing = (frame, peer) =>
    before(frame, peer).flatMap((sent) =>
      next(sent.frame, peer).map((changed) => ({
        frame: changed.frame,
        extraMs: (sent.extraMs ?? 0) + (changed.extraMs ?? 0),
      })),
    );
}

export function perFrame(name: AdversaryName, says: string, change: Change<Uint8Array>): Adversary {
  return {
    name,
    says,
    corrupt: (writer, world) => {
      through(writer, (frame, peer) => {
        const changed = change(frame, { world, writer, peer });
        if (changed === undefined) return [{ frame }];
        world.misdeed(name);
        return changed;
      });
    },
  };
}

/** Returns an adversary that changes its own blocks on their way to some peers. */
export function perBlock(
  name: AdversaryName,
  says: string,
  change: Change<VerifiedBlock>,
): Adversary {
  return perFrame(name, says, (frame, at) => {
    const block = ownBlock(at.writer, frame);
    return block && change(block, at);
  });
}

export const randomDigest = (world: Realm): Digest =>
  Digest(sha256(Buffer.from(`${world.random.next()}`)));
