import { type Digest, toHex } from "../../src/core/base/index.ts";
import type { Seal } from "../../src/core/mirror/embargo/embargo-state.ts";
import type { SignedShareMessage } from "../../src/core/mirror/embargo/share-message.ts";
import {
  decodeSeal,
  messageKinds,
  readShareMessage,
  readThresholdMessage,
  type SignedThresholdMessage,
  stateKeys,
} from "../../src/core/mirror/index.ts";
import type { Replica, Submission } from "./tap.ts";

const kinds: readonly number[] = [messageKinds.joint, messageKinds.share, messageKinds.shareKeys];

/** Whether a message is about a threshold key, a share of an embargo, or the keys that encrypt shares. */
export const isAboutShares = ({ kind }: Submission): boolean => kinds.includes(kind);

/** The shares of an embargo in one epoch. */
export interface SealRecord {
  readonly id: Digest;
  readonly about: Digest;
  readonly epoch: number;
  readonly seal: Seal;
}

/** Everything about shares that honest writers and publishers have published. */
export class Transcript {
  readonly submissions: Submission[] = [];
  readonly keyMessages: SignedThresholdMessage[] = [];
  readonly shareMessages: SignedShareMessage[] = [];
  readonly seals: Map<string, SealRecord> = new Map();
  readonly #seen = new Set<string>();

  /** Returns true for a message that is new, and false from then on. */
  markSeen(bytes: Uint8Array): boolean {
    const { size } = this.#seen;
    return this.#seen.add(toHex(bytes)).size > size;
  }

  add(submission: Submission): void {
    const { kind, bytes } = submission;
    this.submissions.push(submission);
    const keyMessage = kind === messageKinds.joint ? readThresholdMessage(bytes) : undefined;
    if (keyMessage?.ok === true) this.keyMessages.push(keyMessage.value);
    const shareMessage = kind === messageKinds.share ? readShareMessage(bytes) : undefined;
    if (shareMessage?.ok === true) this.shareMessages.push(shareMessage.value);
  }

  /** Records the encrypted shares of the embargoes in a replica. A resharing overwrites them there. */
  addSeals({ state, get }: Replica): void {
    for (const [id, { context, epoch }] of state.embargoes) {
      const stored = this.seals.has(`${id} ${epoch}`) ? undefined : get(stateKeys.seal(id));
      if (stored)
        this.seals.set(`${id} ${epoch}`, { id, about: context, epoch, seal: decodeSeal(stored) });
    }
  }
}
