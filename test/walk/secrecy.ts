import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { bigEndian, concatBytes, defined, toHex } from "../../src/core/base/index.ts";
import { epochOf, type Network } from "../../src/core/committee/index.ts";
import {
  type EncodedElement,
  elementOfKey,
  readElement,
  scalars,
  sentBytes,
  sha512,
  writeElement,
  writeMultiple,
} from "../../src/core/crypto/index.ts";
import { decryptUpdates } from "../../src/core/mirror/embargo/embargo-terms.ts";
import {
  dealingContext,
  isKind,
  type KeyMessage,
} from "../../src/core/mirror/threshold/messages.ts";
import {
  combineResharings,
  decryptVssShare,
  deriveShareKey,
  type EncryptedShare,
  type HolderKey,
  reconstructKey,
  revealShare,
  verificationShare,
} from "../../src/core/secret/index.ts";
import { element } from "../support/mirror/forged-proofs.ts";
import type { SealRecord, Transcript } from "./transcript.ts";
import type { World } from "./world.ts";

/** What one faulty writer has: its block keys, and the ECDH secrets that honest writers published. */
interface Knowledge {
  readonly keys: readonly HolderKey[];
  readonly secrets: readonly EncodedElement[];
}

function subtract(a: EncodedElement, b: EncodedElement): EncodedElement {
  const [left, right] = [a, b].map(readElement);
  return writeElement(defined(left, "a point").subtract(defined(right, "a point")));
}

/** The ECDH secret of each honest complaint or blame, and what it becomes if the liar had blinded the ephemeral key. */
function publishedSecrets(transcript: Transcript, network: Network): readonly EncodedElement[] {
  const secrets = transcript.keyMessages.flatMap(({ body, epoch, index }) => {
    if (body.kind !== "blames" && body.kind !== "complains") return [];
    const blockKey = epochOf(network, epoch)?.writers[index - 1]?.blockKey;
    const shareKeys = transcript.keyMessages.flatMap((message) =>
      isKind(message, "deals") ? (message.body.encryption?.recipients[index - 1] ?? []) : [],
    );
    const point = readElement(body.value);
    const unblinded = [...new Set([blockKey ?? [], shareKeys].flat())].flatMap(
      (key) => point?.subtract(defined(elementOfKey(key), "a key")) ?? [],
    );
    return [body.value, ...unblinded.map(writeElement)];
  });
  return [...new Map(secrets.map((secret) => [toHex(sentBytes(secret)), secret])).values()];
}

/** The indexes of the shares in a dealing that the attacker can decrypt. */
function knownShares(dealing: KeyMessage<"deals">, { keys, secrets }: Knowledge): number[] {
  const { body } = dealing;
  const context = dealingContext(dealing, body.to);
  return body.shares.flatMap(({ ciphertext }, i) => {
    const index = i + 1;
    const commitment = verificationShare(body.coefficients, index);
    const decrypts = (secret: EncodedElement): boolean => {
      const pad = scalars.from(
        sha512(sentBytes(secret), concatBytes([context, bigEndian(index, 2)])),
      );
      return element(writeMultiple(scalars.subtract(scalars.from(ciphertext), pad))).equals(
        commitment,
      );
    };
    const isOwn = (key: HolderKey): boolean =>
      decryptVssShare(body, { index, key, context }) !== undefined;
    return secrets.some(decrypts) || keys.some(isOwn) ? [index] : [];
  });
}

/** Decrypts the attacker's own share among ElGamal ciphertexts for these keys. */
function ownShare(
  shares: readonly EncryptedShare[],
  recipients: readonly string[],
  { keys }: Knowledge,
): readonly [number, EncodedElement] | undefined {
  for (const key of keys.flatMap((block) => [block, deriveShareKey(block, "embargo")])) {
    const index = recipients.indexOf(key.publicKey);
    const share = shares[index];
    if (share !== undefined)
      return [
        index + 1,
        revealShare({ context: new Uint8Array(0), share }, key, randomBytes).value,
      ];
  }
  return undefined;
}

/** Guesses at the shares of other holders: each ciphertext, decrypted with each published secret. */
function guesses(
  shares: readonly EncryptedShare[],
  { secrets }: Knowledge,
): [number, EncodedElement][] {
  return shares.flatMap(({ ciphertext }, i) =>
    secrets.map((secret): [number, EncodedElement] => [i + 1, subtract(ciphertext, secret)]),
  );
}

/** Guesses at the shares of honest holders from their resharings, each of which two shares determine. */
function resharedGuesses(
  { about, epoch }: SealRecord,
  { transcript, network }: { readonly transcript: Transcript; readonly network: Network },
  knowledge: Knowledge,
): [number, EncodedElement][] {
  return transcript.shareMessages.flatMap(({ body, index: number, keys, ...message }) => {
    if (body.kind !== "dealt" || message.context !== about || message.epoch !== epoch) return [];
    const blockKeys = epochOf(network, body.epoch)?.writers.map(({ blockKey }) => blockKey);
    const own = ownShare(body.shares, keys?.recipients ?? blockKeys ?? [], knowledge);
    if (own === undefined) return [];
    const others = guesses(body.shares, knowledge).filter(([index]) => index !== own[0]);
    return others.map((guess): [number, EncodedElement] => {
      const points = [own, guess].map(
        ([index, p]) => [index, [{ ephemeralKey: p, ciphertext: p }]] as const,
      );
      return [
        number,
        defined(combineResharings(new Map(points))[0], "an interpolation").ciphertext,
      ];
    });
  });
}

/** Whether the attacker's own share and one of its guesses open an embargo. */
function opens(
  record: SealRecord,
  context: Parameters<typeof resharedGuesses>[1],
  knowledge: Knowledge,
): boolean {
  const { shares, recipients, holders, body } = record.seal;
  const own = ownShare(shares, recipients ?? holders.keys, knowledge);
  if (own === undefined) return false;
  const all = [...guesses(shares, knowledge), ...resharedGuesses(record, context, knowledge)];
  const candidates = [[own], ...all.filter(([i]) => i !== own[0]).map((guess) => [own, guess])];
  return candidates.some((points) => decryptUpdates(reconstructKey(new Map(points)), body).ok);
}

/** Dealing → the number of published secrets that were tried against it. */
const triedSecrets = new WeakMap<object, number>();

/**
 * Attacks all secrets as one faulty writer would. It may have one share of each honest dealing: one more is a leak, even
 * if the threshold is higher. It may open no embargo whose time has not come.
 */
export async function assertSecrecy(world: World): Promise<void> {
  if (world.observer === undefined) return;
  const { transcript, liar } = world.observer;
  const closed = [...transcript.seals.values()].filter(({ id }) => !world.model.lifted.has(id));
  for (const { body, context: about } of transcript.shareMessages)
    assert.ok(
      body.kind !== "shown" || !closed.some((record) => record.about === about),
      "no honest writer reveals a share of a closed embargo",
    );
  if (liar === undefined) return;
  await liar.copyKeys();
  const context = { transcript, network: await world.newestNetwork() };
  const secrets = publishedSecrets(transcript, context.network);
  const knowledge = { keys: [...liar.blockKeys.values()], secrets };
  for (const record of closed)
    assert.ok(!opens(record, context, knowledge), "one writer cannot open a closed embargo");
  for (const dealing of transcript.keyMessages.filter((message) => isKind(message, "deals"))) {
    if (triedSecrets.get(dealing) === secrets.length) continue;
    triedSecrets.set(dealing, secrets.length);
    const known = knownShares(dealing, knowledge);
    assert.ok(known.length <= 1, `one writer knows shares ${known} of key ${dealing.key}`);
  }
}
