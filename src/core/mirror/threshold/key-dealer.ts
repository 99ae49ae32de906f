import { BoundedMap, type Digest, hasRule, type PublicKey } from "../../base/index.ts";
import { configurationDigest } from "../../committee/index.ts";
import { type Signer, sha256Text } from "../../crypto/index.ts";
import {
  blame,
  combineShares,
  decryptVssShare,
  deriveShareKey,
  type HolderKey,
  randomScalar,
} from "../../secret/index.ts";
import type { MirrorState } from "../state.ts";
import { quorumSufficesAtMs } from "./dkg-v1.ts";
import { finishesAtMs } from "./dkg-v2.ts";
import { dealingsNeeded } from "./key-records.ts";
import {
  type DkgSession,
  dealingRecipients,
  type KeyView,
  openSessions,
  type Sharings,
  sharingId,
} from "./key-sessions.ts";
import type { MessagesByIndex, Sharing, ThresholdKey } from "./key-state.ts";
import {
  dealingContext,
  dealTo,
  isKind,
  signThresholdMessage,
  type ThresholdMessage,
  type ThresholdMessageBody,
  thresholdKeyHolders,
  thresholdMessageId,
  transcriptDigest,
} from "./messages.ts";

/** A block key with its secret. */
export type BlockKey = HolderKey & { readonly signer: Signer };

/** A writer's share of a threshold key, and its index among the holders. */
export interface KeyShare {
  readonly index: number;
  readonly share: bigint;
}

/** The secrets of one writer. */
export interface WriterSecrets {
  readonly group: Digest;
  readonly random: (count: number) => Uint8Array;
  readonly nodeKey: Signer;
  /** Returns this host's block key with the given public key, if it has one. */
  readonly findBlockKey: (publicKey: PublicKey) => BlockKey | undefined;
  /** Returns the share that this host saved before it erased its block key, by {@link sharingId}. */
  readonly savedShare: (sharing: Digest) => KeyShare | undefined;
  /** Called when this writer received an invalid share and cannot prove that safely. */
  readonly onInvalidShare?: (
    key: string,
    dealing: Pick<ThresholdMessage, "epoch" | "index">,
  ) => void;
}

/** A threshold key as a writer finds it in the replicated state. */
export interface KeyContext extends Sharings {
  readonly name: string;
  readonly key: ThresholdKey;
  readonly view: KeyView & { readonly state: Pick<MirrorState, "convicted"> };
}

/**
 * Queues a message under a name. `build` runs only if the name is new, and returns `undefined` if there is nothing to
 * send.
 */
export type Send = (name: string, build: () => Uint8Array | undefined) => void;

/** A writer's index among some holders, with its block key. */
export interface Holder {
  readonly index: number;
  readonly key: BlockKey;
}

/** Finds this host among holders that are identified by their block keys. */
export function findHolder(
  keys: readonly PublicKey[],
  { findBlockKey }: Pick<WriterSecrets, "findBlockKey">,
): Holder | undefined {
  for (const [i, publicKey] of keys.entries()) {
    const key = findBlockKey(publicKey);
    if (key !== undefined) return { index: i + 1, key };
  }
  return undefined;
}

/** Decrypts a holder's share of each dealing; `undefined` for an invalid one. */
function decryptAll(
  dealings: MessagesByIndex,
  holder: Holder,
): ReadonlyMap<number, bigint | undefined> {
  return new Map(
    [...dealings].map(([dealer, message]) => {
      if (!isKind(message, "deals")) return [dealer, undefined];
      return [
        dealer,
        decryptVssShare(message.body, {
          ...holder,
          context: dealingContext(message, message.body.to),
        }),
      ];
    }),
  );
}

/**
 * Returns a holder's share of a key; `undefined` if a dealer sent it an invalid share, or it had announced no share
 * keys.
 */
export function decryptShare(
  { dealings, isResharing }: Sharing,
  holder: Holder,
): KeyShare | undefined {
  const shares = new Map<number, bigint>();
  for (const [dealer, share] of decryptAll(dealings, holder)) {
    if (share === undefined) return undefined;
    shares.set(dealer, share);
  }
  return { index: holder.index, share: combineShares(shares, isResharing) };
}

/** The number of decrypted shares that are cached. */
const sharesMax = 64;

/**
 * A writer's side of the DKG and of resharing: it deals, and it confirms the shares that it received or blames their
 * dealer.
 */
export class KeyDealer {
  readonly #secrets: WriterSecrets;
  readonly #shares = new BoundedMap<Digest, KeyShare | undefined>(sharesMax, "oldest");

  constructor(secrets: WriterSecrets) {
    this.#secrets = secrets;
  }

  /** This writer's share in a sharing, if it has a valid one. */
  shareIn(sharing: Sharing): KeyShare | undefined {
    const id = sha256Text(`${sharingId(sharing)} ${sharing.epoch}`);
    const holder = findHolder(sharing.holders.keys, this.#secrets);
    if (holder === undefined) return this.#secrets.savedShare(sharingId(sharing));
    if (!this.#shares.has(id)) this.#shares.set(id, decryptShare(sharing, holder));
    return this.#shares.get(id);
  }

  /**
   * Queues this writer's outstanding DKG messages for a key; dealings only if `mayDeal`. Returns the order time at
   * which a session finishes without a further message, or infinity.
   */
  poll(context: KeyContext, send: Send, mayDeal: boolean): number {
    const { name, key, current, view } = context;
    const sessions = openSessions(name, context, view);
    for (const session of sessions) {
      if (mayDeal) this.#deal(context, session, send);
      if (session.completeSinceMs > 0)
        this.#verify(context, { ...session, round: key.round }, send);
    }
    // A share that is proven invalid needs no second proof: the key is already being reshared.
    const isV2 = hasRule("shareKeys", view.state);
    if (current?.epoch === view.configuration.epoch && !(isV2 && current.faulty.size > 0))
      this.#verify(context, { ...current, round: key.round - 1 }, send);
    return Math.min(...sessions.map((session) => finishTimeMs(context, session) ?? Infinity));
  }

  /** Deals a random contribution to a new key, or reshares this writer's share. */
  #deal({ name, key, view }: KeyContext, session: DkgSession, send: Send): void {
    const { group, random, nodeKey } = this.#secrets;
    const { configuration } = view;
    const { source, recipients, dealings, faulty } = session;
    if (dealings.size >= dealingsNeeded(source, session, view)) return;
    const holder = findHolder(
      (source?.holders ?? thresholdKeyHolders(configuration)).keys,
      this.#secrets,
    );
    const own = source === undefined ? holder : this.shareIn(source);
    const signer = holder?.key.signer ?? (recipients && nodeKey);
    if (own === undefined || signer === undefined) return;
    if (dealings.has(own.index) || faulty.has(own.index)) return;
    const { epoch } = source ?? configuration;
    const dealer = { key: name, changeId: key.changeId, round: key.round, epoch, index: own.index };
    const inputs = [
      key.changeId,
      configurationDigest(configuration),
      source && sharingId(source),
      recipients,
    ];
    send(`deal ${name} ${key.round} ${sha256Text(inputs.join(" "))}`, () => {
      const secret = "share" in own ? own.share : randomScalar(random);
      const labelsProofs = hasRule("labelledProofs", view.state);
      const body = dealTo(secret, dealer, { to: configuration, recipients, random, labelsProofs });
      return signThresholdMessage({ ...dealer, body }, signer, group);
    });
  }

  #verify(
    { name, key, view }: KeyContext,
    {
      dealings,
      confirmed,
      round,
    }: Pick<Sharing, "dealings" | "confirmed"> & { readonly round: number },
    send: Send,
  ): void {
    const { configuration, state } = view;
    const holder = findHolder(thresholdKeyHolders(configuration).keys, this.#secrets);
    if (holder === undefined || confirmed.has(holder.index)) return;
    const sender = {
      key: name,
      changeId: key.changeId,
      round,
      epoch: configuration.epoch,
      index: holder.index,
    };
    send(`verify ${name} ${round} ${transcriptDigest(dealings)}`, () => {
      const body = this.#verdict(dealings, holder, state);
      return (
        body && signThresholdMessage({ ...sender, body }, holder.key.signer, this.#secrets.group)
      );
    });
  }

  /**
   * A holder's response to a complete set of dealings; `undefined` if its share is invalid and it cannot prove that
   * safely.
   */
  #verdict(
    dealings: MessagesByIndex,
    holder: Holder,
    state: KeyView["state"],
  ): ThresholdMessageBody | undefined {
    const isV2 = hasRule("shareKeys", state);
    const recipient = dealingRecipients({ dealings })?.[holder.index - 1];
    if (recipient && recipient !== deriveShareKey(holder.key, "dkg").publicKey) return undefined;
    const [dealer] =
      [...decryptAll(dealings, holder)].find(([, share]) => share === undefined) ?? [];
    const invalid = dealer === undefined ? undefined : dealings.get(dealer);
    if (invalid === undefined && !isV2) return { kind: "agrees", dealers: [...dealings.keys()] };
    if (invalid === undefined) return { kind: "confirms", transcript: transcriptDigest(dealings) };
    if (!isKind(invalid, "deals")) return undefined;
    const context = dealingContext(invalid, invalid.body.to);
    const labelsProofs = hasRule("labelledProofs", state);
    const proof = blame(invalid.body, { ...holder, context, labelsProofs }, this.#secrets.random);
    if (proof === undefined) this.#secrets.onInvalidShare?.(invalid.key, invalid);
    return (
      proof && {
        kind: "blames",
        dealer: invalid.index,
        dealing: thresholdMessageId(invalid),
        ...proof,
      }
    );
  }
}

function finishTimeMs({ key, view }: KeyContext, session: DkgSession): number | undefined {
  if (session.isHeldBack === true) return undefined;
  if (hasRule("shareKeys", view.state)) return finishesAtMs(key, session, view);
  const hasQuorum = session.confirmed.size >= thresholdKeyHolders(view.configuration).threshold;
  return hasQuorum ? quorumSufficesAtMs(key, session) : undefined;
}
