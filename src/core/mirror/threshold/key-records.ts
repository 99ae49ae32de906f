import { assert, type Digest, PublicKey, type Steps, toHex } from "../../base/index.ts";
import { isSoundKey, writeElement } from "../../crypto/index.ts";
import { type DealtNumber, joinCoefficients, shareAt } from "../../secret/index.ts";
import type { MirrorConfig } from "../execution.ts";
import { stateKeys } from "../keys.ts";
import type { Ledger } from "../ledger.ts";
import { withJointKey } from "../update/policy.ts";
import {
  type Custody,
  decodeCustody,
  decodeHandover,
  encodeCustody,
  encodeHandover,
  type Handover,
  type JointKey,
  type Words,
} from "./key-state.ts";
import { type SignedJointWord, signersOf } from "./messages.ts";
import type { Signings } from "./signings.ts";

/** The maximum number of earlier sharings that a key keeps. */
export const fallbacksMax = 3;

/** A DKG session without any dealings. */
export function emptySession(epoch: number): Handover {
  return { epoch, dealings: new Map(), liars: new Set(), agreed: new Set(), enoughMs: 0 };
}

/** Decodes the stored session of an epoch. Returns an empty one if the stored session is for another epoch. */
export function handoverTo(stored: Uint8Array | undefined, epoch: number): Handover {
  const session = stored && decodeHandover(stored);
  return session?.epoch === epoch ? session : emptySession(epoch);
}

/** The number of dealings that a session needs: one for an import, otherwise a threshold of the dealers. */
export function dealingsNeeded(
  source: Custody | undefined,
  session: Handover,
  { configuration }: Pick<MirrorConfig, "configuration">,
): number {
  if (session.dealings.has(0)) return 1;
  return (source?.holders ?? signersOf(configuration)).needs;
}

/** Extracts the VSS dealings from their messages. */
export function dealtIn(dealings: Words): ReadonlyMap<number, DealtNumber> {
  return new Map(
    [...dealings].map(([index, { says: body }]) => {
      assert(body.kind === "deals", "a session has only dealings");
      return [index, body];
    }),
  );
}

/** Whether a resharing shares its dealer's own share. Any other secret would change the key. */
export function isShareOf(
  { coefficients: [constant] }: DealtNumber,
  { coefficients }: Custody,
  index: number,
): boolean {
  return (
    constant !== undefined && toHex(constant) === toHex(writeElement(shareAt(coefficients, index)))
  );
}

/** Reads and writes the records of threshold keys in the ledger of one batch. Both protocol versions use it. */
export class KeyRecords {
  readonly ledger: Ledger;
  readonly config: MirrorConfig;
  readonly signings: Signings;

  constructor(ledger: Ledger, config: MirrorConfig, signings: Signings) {
    this.ledger = ledger;
    this.config = config;
    this.signings = signings;
  }

  /** Replaces or removes a key. Its revision changes, which tells writers that they may have something to send. */
  setKey(name: string, key: JointKey | undefined): void {
    const thresholdKeys = new Map(this.ledger.state.jointKeys);
    if (key === undefined) thresholdKeys.delete(name);
    else thresholdKeys.set(name, { ...key, words: key.words + 1 });
    this.ledger.state = { ...this.ledger.state, jointKeys: thresholdKeys };
  }

  sharing(storeKey: string): Custody | undefined {
    const stored = this.ledger.get(storeKey);
    return stored && decodeCustody(stored);
  }

  setSharing(storeKey: string, sharing: Custody | undefined): void {
    this.ledger.writes.set(storeKey, sharing && encodeCustody(sharing));
  }

  setSession(storeKey: string, session: Handover | undefined): void {
    this.ledger.writes.set(storeKey, session && encodeHandover(session));
  }

  /** Replaces the earlier sharings of a key, and ends their sessions. */
  setFallbacks(name: string, fallbacks: readonly Custody[]): void {
    assert(fallbacks.length <= fallbacksMax, "every fallback has a slot");
    for (let slot = 0; slot < fallbacksMax; slot++) {
      this.setSharing(stateKeys.jointBefore(name, slot), fallbacks[slot]);
      this.setSession(stateKeys.jointRepair(name, slot), undefined);
    }
  }

  /** Deletes a key with all its records. It can never sign again. */
  forget(name: string): void {
    this.setSharing(stateKeys.jointNow(name), undefined);
    this.setSession(stateKeys.jointNext(name), undefined);
    this.setFallbacks(name, []);
    this.signings.forget(name);
    this.setKey(name, undefined);
  }

  /**
   * Makes the shares of a finished session the current ones. `fallbacks` are kept until the new shares are confirmed.
   */
  install(
    [name, key]: readonly [string, JointKey],
    { dealings, agreed: confirmed, liars: faulty }: Handover,
    fallbacks: readonly Custody[],
  ): void {
    const { configuration } = this.config;
    const { epoch } = configuration;
    const isResharing = key.round > 0;
    const coefficients = joinCoefficients(dealtIn(dealings), isResharing);
    const publicKey = PublicKey(toHex(coefficients[0] ?? new Uint8Array(32)));
    assert(isSoundKey(publicKey), "no dealer can cancel what others dealt");
    assert(!isResharing || publicKey === key.publicKey, "new holders have the same key");
    const holders = signersOf(configuration);
    const sharing = {
      epoch,
      holders,
      dealings,
      isAgain: isResharing,
      coefficients,
      agreed: confirmed,
      liars: faulty,
    };
    this.setSharing(stateKeys.jointNow(name), sharing);
    this.setFallbacks(name, fallbacks);
    this.setSession(stateKeys.jointNext(name), undefined);
    this.signings.forgetOpen(name);
    this.setKey(name, { ...key, publicKey, epoch, round: key.round + 1 });
    if (!isResharing) this.#announce(name, publicKey, key.by);
  }

  /** Adds a new key to the policy, so that clients can verify which public key has this name. */
  #announce(name: string, publicKey: PublicKey, changeId: Digest): void {
    const { publishers } = this.ledger.state.policy;
    // The key may have been granted permissions while it was being imported. The import would replace them.
    if (publishers.some((publisher) => publisher.key === publicKey)) return this.forget(name);
    const policy = withJointKey(this.ledger.state.policy, { name, key: publicKey });
    this.ledger.state = { ...this.ledger.state, policy };
    this.ledger.rise({ by: changeId, tree: "", changes: undefined, changesBytes: 0 });
    this.ledger.events.push({ type: "joint-key", name, publicKey });
  }
}

/** The rules by which one protocol version generates and reshares keys. */
export interface SharingRules {
  /** Executes a message whose sender is verified. Returns an error code if it has no effect. */
  execute(message: SignedJointWord, key: JointKey): Steps<string | undefined>;
  /** Finishes a key's sessions that are due. Called after all messages of a batch. */
  advance(name: string, key: JointKey): void;
}

/** Work of checking one proof or share, in the units of `Steps`. */
export const dealingWork = 200;
