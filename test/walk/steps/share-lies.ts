import { randomBytes } from "node:crypto";
import { defined } from "../../../src/core/base/index.ts";
import {
  type EncodedElement,
  groupGenerator,
  readElement,
  writeElement,
} from "../../../src/core/crypto/index.ts";
import type { ShareMessage } from "../../../src/core/mirror/embargo/share-message.ts";
import type { ThresholdMessageBody } from "../../../src/core/mirror/index.ts";
import { isKind } from "../../../src/core/mirror/threshold/messages.ts";
import { garbled } from "../../support/mirror/forged-proofs.ts";
import {
  framesTheHonest,
  jointLies,
  type LiarView,
  withWrongShares,
} from "../../support/mirror/threshold-lies.ts";
import type { Transcript } from "../transcript.ts";

/** Each lie takes what the liar's host would send, and returns what the liar signs instead; `undefined` is silence. */
export type KeyLie = (
  body: ThresholdMessageBody,
  view: LiarView & { readonly transcript: Transcript },
) => ThresholdMessageBody | undefined;
export type EmbargoLie = (
  message: ShareMessage,
  transcript: Transcript,
) => ShareMessage | undefined;

/** How a liar treats the messages of its host. It sends the truth about whatever is left out. */
export interface Strategy {
  readonly key?: KeyLie | undefined;
  readonly embargo?: EmbargoLie | undefined;
  readonly withholdsAnnouncements?: boolean;
}

export const silence: Strategy = {
  key: () => undefined,
  embargo: () => undefined,
  withholdsAnnouncements: true,
};

/** Adds the generator to an ephemeral key. A check for equal keys misses that, and the liar can undo it in a blame. */
function blinded(mask: EncodedElement): EncodedElement {
  return writeElement(defined(readElement(mask), "an ephemeral key").add(groupGenerator));
}

/** Deals with the ephemeral keys of an embargo and of an honest dealing, so that a blame would decrypt their shares. */
export const reuseEphemeralKeys: KeyLie = (body, { transcript }) => {
  if (body.kind !== "deals") return body;
  const dealing = transcript.keyMessages.findLast((message) => isKind(message, "deals"))?.body;
  const sources = [[...transcript.seals.values()].at(-1)?.seal.shares, dealing?.shares];
  const shares = body.shares.map((own, i) => {
    const { ephemeralKey } = (sources[i % 2] ?? sources[1 - (i % 2)])?.[i] ?? own;
    return {
      ephemeralKey: i < 2 ? ephemeralKey : blinded(ephemeralKey),
      ciphertext: randomBytes(32),
    };
  });
  return { ...body, shares };
};

/** Deals a wrong share to the writer with this index, from 1 on, and is honest otherwise. */
export function cheat(victim: number): KeyLie {
  return (body, { word }) => (body.kind === "deals" ? withWrongShares(word, [victim]) : body);
}

/** Sends the body of an honest message of one of these kinds under its own name. */
function replay(when: ThresholdMessageBody["kind"], kind: ThresholdMessageBody["kind"]): KeyLie {
  return (body, { history }) =>
    body.kind === when ? (history.findLast(({ body }) => body.kind === kind)?.body ?? body) : body;
}

/** Lies about threshold keys that protocol version 1 tolerates too. */
export const publicKeyLies: readonly KeyLie[] = [
  jointLies["replays another dealing"],
  jointLies["deals another share than its own"],
  jointLies["complains of the honest"],
  jointLies["asks, and never signs"],
  jointLies["gives a wrong part"],
  replay("signs", "signs"),
];

/** Lies that can leave an honest writer without a share in protocol version 1, or an epoch open for an hour. */
export const privateKeyLies: readonly KeyLie[] = [
  ...[1, 2, 3, 4].map(cheat),
  reuseEphemeralKeys,
  jointLies["replays the ephemeral keys of another dealing"],
  jointLies["says nothing"],
  (body) => (body.kind === "confirms" ? undefined : body),
  (body) => (body.kind === "confirms" ? undefined : body),
  replay("confirms", "confirms"),
  replay("confirms", "blames"),
];

/** Lies that only protocol version 5 tolerates. */
export const framingKeyLies: readonly KeyLie[] = [framesTheHonest, framesTheHonest];

export const falseProof: EmbargoLie = (message) => ({
  ...message,
  body: { ...message.body, proof: garbled(message.body.proof) },
});

/** The newest honest message of the same kind, of any embargo and epoch. */
function similar({ body }: ShareMessage, { shareMessages }: Transcript): ShareMessage | undefined {
  return shareMessages.findLast((other) => other.body.kind === body.kind);
}

export const embargoLies: readonly EmbargoLie[] = [
  () => undefined,
  falseProof,
  // The revealed share or the resharing of another holder.
  (message, transcript) => ({ ...message, body: (similar(message, transcript) ?? message).body }),
  // The same, and it claims that holder's ciphertext and key.
  (message, transcript) => {
    const { context, epoch, index } = message;
    return { ...(similar(message, transcript) ?? message), context, epoch, index };
  },
  // Its true message, for another embargo.
  (message, { seals }) => {
    const other = [...seals.values()].findLast(({ about }) => about !== message.context);
    const share = other?.seal.shares[message.index - 1];
    return other && share
      ? { ...message, context: other.about, epoch: other.epoch, share }
      : message;
  },
];
