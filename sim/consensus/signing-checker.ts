import type { Author } from "../../src/core/base/index.ts";
import { isMessage as isSequentialMessage } from "../../src/core/pbft/index.ts";
import { isPbftMessage } from "../../src/core/pipelined-pbft/index.ts";
import type { Fail } from "../kernel/checks.ts";
import { decodeMessage, unwrapRelayed } from "./messages.ts";
import { readSignedStatement, readViewChange } from "./signed-statements.ts";

/** An honest writer in one epoch. */
interface Sender {
  /** Names its disk, and `keys` what it signs with. Both differ between epochs. */
  readonly id: string;
  readonly keys: string;
  readonly author: Author;
  readonly hadDiskFault: boolean;
}

/** Checks what honest writers sign, in worlds with one committee and with many. */
export class SigningChecker {
  readonly #fail: Fail;
  /** `keys/slot` → digest signed for that slot. A slot is a round, a vote, or `c` and the size of a checkpoint. */
  readonly #signed = new Map<string, string>();
  readonly #sentPosition = new Map<string, number>();
  readonly #cosignedSize = new Map<string, number>();
  /** Sender → the highest view for which it signed a view change or a vote. */
  readonly #movedToView = new Map<string, number>();
  #lastFrame: Uint8Array | undefined;

  constructor(fail: Fail) {
    this.#fail = fail;
  }

  /** The highest round or index for which a sender has sent its signature. */
  sentPosition(id: string): number {
    return this.#sentPosition.get(id) ?? 0;
  }

  /** The largest size of the log for which a sender has sent its cosignature. */
  cosignedSize(id: string): number {
    return this.#cosignedSize.get(id) ?? 0;
  }

  /** Records that a sender has lost its guard, and knows it. It cosigns again what it executes again. */
  onGuardLost(id: string): void {
    this.#cosignedSize.delete(id);
  }

  /** I4: no honest key signs two statements for one slot, even across restarts. I5: nor a vote in a view that it left. */
  sent(sender: Sender, frame: Uint8Array): void {
    // A broadcast passes the same frame for each peer.
    if (frame === this.#lastFrame) return;
    this.#lastFrame = frame;
    const { id, keys, author } = sender;
    const inner = unwrapRelayed(frame);
    if (!isPbftMessage(inner) && !isSequentialMessage(inner)) this.#checkCosignature(sender, inner);
    const movedTo = this.#movedToView.get(id) ?? 0;
    const change = readViewChange(inner);
    if (change?.author === author) this.#movedToView.set(id, Math.max(movedTo, change.view));
    const signed = readSignedStatement(inner);
    if (signed?.author !== author) return;
    const { slot, digest, position, view = movedTo } = signed;
    if (!this.#signed.has(`${keys}/${slot}`) && view < movedTo && !sender.hadDiskFault)
      this.#fail("I5", `${id} signed ${slot} after it had moved to view ${movedTo}`);
    this.#movedToView.set(id, Math.max(movedTo, view));
    if (this.#conflicts(`${keys}/${slot}`, digest))
      this.#fail("I4", `${id} signed two statements for ${slot}`);
    this.#sentPosition.set(id, Math.max(this.sentPosition(id), position));
  }

  #checkCosignature({ id, keys }: Sender, frame: Uint8Array): void {
    const message = decodeMessage(frame);
    if (!message.ok)
      return this.#fail("I4", `${id} sent an unreadable message: ${message.error.code}`);
    if (message.value.type !== "cosignature") return;
    const { size, root } = message.value;
    this.#cosignedSize.set(id, Math.max(this.cosignedSize(id), size));
    if (this.#conflicts(`${keys}/c${size}`, Buffer.from(root).toString("hex")))
      this.#fail("I4", `${id} cosigned two roots of size ${size}`);
  }

  /** Records the first digest for a slot. Returns whether this one differs from it. */
  #conflicts(slot: string, digest: string): boolean {
    const first = this.#signed.get(slot) ?? digest;
    this.#signed.set(slot, first);
    return first !== digest;
  }
}
