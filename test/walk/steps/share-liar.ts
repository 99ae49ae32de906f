import { randomBytes } from "node:crypto";
import { join } from "node:path";
import { loadBlockKeys } from "../../../src/app/host/committee/index.ts";
import { type Digest, Prng, type PublicKey } from "../../../src/core/base/index.ts";
import type { Signer } from "../../../src/core/crypto/index.ts";
import {
  isShareMessageSigned,
  type SignedShareMessage,
  signShareMessage,
} from "../../../src/core/mirror/embargo/share-message.ts";
import {
  decryptShare,
  findHolder,
  messageKinds,
  readShareMessage,
  readSharings,
  readThresholdMessage,
  type SignedThresholdMessage,
  type ThresholdMessageBody,
} from "../../../src/core/mirror/index.ts";
import {
  dealingContext,
  isThresholdMessageSigned,
  signThresholdMessage,
  type ThresholdMessage,
} from "../../../src/core/mirror/threshold/messages.ts";
import { dealPedPop, dealVss, isLabelled } from "../../../src/core/secret/index.ts";
import { type LoadedKey, loadKeyFile } from "../../../src/io/files/index.ts";
import { learnSecret } from "../../support/mirror/threshold-lies.ts";
import type { ObservedHost, ObservedWorld } from "../observed-world.ts";
import { postMessage } from "../post-message.ts";
import type { Submission, Tap } from "../tap.ts";
import type { Transcript } from "../transcript.ts";
import {
  embargoLies,
  framingKeyLies,
  privateKeyLies,
  publicKeyLies,
  type Strategy,
} from "./share-lies.ts";

type Dealing = Extract<ThresholdMessageBody, { kind: "deals" }>;

/** Longest delay until the liar replays something after an honest message, milliseconds. */
const replayMs = 1500;

interface LiarOptions {
  readonly name: string;
  readonly seed: number;
  readonly tap: Tap;
  readonly transcript: Transcript;
}

/**
 * A writer that lies about shares. Its host is unmodified; the liar rewrites what that host submits, and never erases a
 * key. It also sends everything by HTTP, so it keeps acting after it was convicted, replaced or switched off.
 */
export class ShareLiar {
  /** All block keys that its host ever had. */
  readonly blockKeys: Map<PublicKey, LoadedKey> = new Map();
  readonly host: ObservedHost;
  /** What it does at present; `undefined` for lies that it draws anew in each step. */
  strategy: Strategy | undefined;
  /** Whether it has sent a complaint of protocol version 1. Hosts cannot tell that from an honest one, which leaks. */
  hasComplained = false;
  readonly #world: ObservedWorld;
  readonly #tap: Tap;
  readonly #transcript: Transcript;
  #random: Prng;
  #drawn: Strategy = {};
  #nodeKey: LoadedKey | undefined;

  constructor(world: ObservedWorld, { name, seed, tap, transcript }: LiarOptions) {
    this.#world = world;
    this.host = world.host(name);
    this.#tap = tap;
    this.#transcript = transcript;
    this.#random = new Prng(seed);
  }

  get #group(): Digest {
    return this.#world.net.trust.network.group;
  }

  #pick<T>(items: readonly T[]): T | undefined {
    return items[this.#random.below(items.length || 1)];
  }

  /** Draws the lies for the next step. Most of them convict it, so it often tells the truth. */
  drawStrategy(random: Prng): void {
    const { protocol } = this.#world.model;
    const keyLies = [
      ...publicKeyLies,
      ...(protocol >= 2 ? privateKeyLies : []),
      ...(protocol >= 5 ? framingKeyLies : []),
    ];
    this.#random = random;
    this.#drawn = {
      key: this.#random.below(3) === 0 ? undefined : this.#pick(keyLies),
      embargo: this.#random.below(3) === 0 ? this.#pick(embargoLies) : undefined,
      withholdsAnnouncements: this.#random.below(6) === 0,
    };
  }

  /** Stops its random lies until the next step. */
  tellTruth(): void {
    this.#drawn = {};
  }

  /** Copies the keys of its host, if that still has a disk. */
  async copyKeys(): Promise<void> {
    const directory = join(this.host.home, "config", "keys");
    const keys = await loadBlockKeys(directory).catch(() => []);
    for (const [publicKey, key] of keys) this.blockKeys.set(publicKey, key);
    this.#nodeKey ??= await loadKeyFile(join(directory, "node.json"), "node");
  }

  /** Takes over a message of its host, and acts on it after a delay in milliseconds. */
  onOwnMessage(submission: Submission, delayMs: number): void {
    this.#tap.later(delayMs, async () => {
      await this.copyKeys();
      const bytes = this.#rewrite(submission, this.strategy ?? this.#drawn);
      if (bytes !== undefined) await this.#send(submission.kind, bytes);
    });
  }

  /** Sometimes follows an honest message with an old one: as it was, or with the liar's index and signature. */
  onHonestMessage(): void {
    if (this.strategy !== undefined || this.#random.below(4) > 0) return;
    this.#tap.later(this.#random.below(replayMs), async () => {
      const old = this.#pick(this.#transcript.submissions);
      if (old === undefined) return;
      await this.#send(old.kind, this.#random.below(2) === 0 ? old.bytes : this.#forge(old));
    });
  }

  async #send(kind: number, bytes: Uint8Array): Promise<void> {
    this.#transcript.markSeen(bytes);
    const message = kind === messageKinds.joint ? readThresholdMessage(bytes) : undefined;
    this.hasComplained ||= message?.ok === true && message.value.body.kind === "complains";
    this.#tap.submit({ host: this.host.name, kind, bytes }, []);
    await postMessage({ kind, bytes }, this.#world.honest.slice(0, 1));
  }

  /** Signs an honest message with any of its keys. It claims the index that it has in the genesis. */
  #forge({ kind, bytes }: Submission): Uint8Array {
    const signer = this.#pick([...this.blockKeys.values()])?.signer;
    const { writers } = this.#world.net.trust.network;
    const index = 1 + writers.findIndex(({ name }) => name === this.host.name);
    const [key, share] = [readThresholdMessage(bytes), readShareMessage(bytes)];
    if (signer !== undefined && kind === messageKinds.joint && key.ok)
      return signThresholdMessage({ ...key.value, index }, signer, this.#group);
    if (signer !== undefined && kind === messageKinds.share && share.ok)
      return signShareMessage({ ...share.value, index }, signer, this.#group);
    return bytes;
  }

  #rewrite({ kind, bytes }: Submission, strategy: Strategy): Uint8Array | undefined {
    const [key, share] = [readThresholdMessage(bytes), readShareMessage(bytes)];
    if (kind === messageKinds.joint && key.ok) return this.#rewriteKey(key.value, strategy);
    if (kind === messageKinds.share && share.ok) return this.#rewriteShare(share.value, strategy);
    return strategy.withholdsAnnouncements === true ? undefined : bytes;
  }

  /** Finds the key with which its host signed; `undefined` for a message that the host only relays. */
  #signerOf(isSignedBy: (key: PublicKey) => boolean): Signer | undefined {
    const keys = [this.#nodeKey ?? [], ...this.blockKeys.values()].flat();
    return keys.findLast(({ publicKey }) => isSignedBy(publicKey))?.signer;
  }

  #rewriteShare(message: SignedShareMessage, { embargo }: Strategy): Uint8Array | undefined {
    const context = { verifier: this.#world.net.trust.verifier, group: this.#group };
    const signer = this.#signerOf((holderKey) =>
      isShareMessageSigned(message, { ...context, holderKey }),
    );
    const lie = embargo === undefined ? message : embargo(message, this.#transcript);
    return signer && lie && signShareMessage(lie, signer, this.#group);
  }

  #rewriteKey(message: SignedThresholdMessage, { key }: Strategy): Uint8Array | undefined {
    const context = { verifier: this.#world.net.trust.verifier, group: this.#group };
    const signer = this.#signerOf((signingKey) =>
      isThresholdMessageSigned(message, { ...context, signingKey }),
    );
    // Only its own dealings are wrong.
    if (signer === undefined || message.body.kind === "blames") return undefined;
    if (message.body.kind === "deals") this.#learnShares(message.key);
    const view = {
      word: message,
      history: this.#transcript.keyMessages,
      transcript: this.#transcript,
      blockKey: this.blockKeys.get(signer.publicKey),
      dealt: (secret: bigint): Dealing => redeal(message, secret, signer.publicKey),
    };
    const body = key === undefined ? message.body : key(message.body, view);
    return body && signThresholdMessage({ ...message, body }, signer, this.#group);
  }

  /** Decrypts its shares of a key. A resharing with wrong shares passes only if it is of the right secret. */
  #learnShares(name: string): void {
    const replica = this.#tap.replica(this.host);
    if (replica === undefined) return;
    const { current, fallbacks } = readSharings(name, replica);
    for (const sharing of [current ?? [], fallbacks].flat()) {
      const findBlockKey = (key: PublicKey): LoadedKey | undefined => this.blockKeys.get(key);
      const holder = findHolder(sharing.holders.keys, { findBlockKey });
      const own = holder && decryptShare(sharing, holder);
      if (own !== undefined) learnSecret(own.share);
    }
  }
}

/** Deals another secret in place of a dealing. Version 1 does not name its recipients, so `fallback` gets all shares. */
function redeal(message: ThresholdMessage, secret: bigint, fallback: PublicKey): Dealing {
  const dealing = message.body as Dealing;
  const { encryption, shares, coefficients, to } = dealing;
  const keys = encryption?.recipients ?? shares.map(() => fallback);
  const holders = { keys, threshold: coefficients.length };
  const options = {
    holders,
    context: dealingContext(message, to),
    random: randomBytes,
    labelsProofs: isLabelled(dealing.proof),
  };
  return { ...dealing, ...(encryption ? dealPedPop : dealVss)(secret, options) };
}
