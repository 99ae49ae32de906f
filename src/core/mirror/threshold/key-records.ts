import {
  assert,
  type Digest,
  defined,
  equalBytes,
  hasRule,
  type PublicKey,
  type RuleContext,
  type Steps,
} from "../../base/index.ts";
import {
  canonicalBytes,
  type EncodedElement,
  isSoundKey,
  keyOfElement,
  readElement,
  sentBytes,
} from "../../crypto/index.ts";
import { combineCommitments, type VssDealing, verificationShare } from "../../secret/index.ts";
import type { MirrorConfig } from "../execution.ts";
import { stateKeys } from "../keys.ts";
import type { Ledger } from "../ledger.ts";
import { withThresholdKey } from "../update/policy.ts";
import {
  decodeSession,
  decodeSharing,
  encodeSession,
  encodeSharing,
  type MessagesByIndex,
  type SessionRecord,
  type Sharing,
  type ThresholdKey,
} from "./key-state.ts";
import { type KeyMessage, type SignedThresholdMessage, thresholdKeyHolders } from "./messages.ts";
import type { Signings } from "./signings.ts";

/** The maximum number of earlier sharings that a key keeps. */
export const fallbacksMax = 3;

/** A DKG session without any dealings. */
export function emptySession(epoch: number): SessionRecord {
  return {
    epoch,
    dealings: new Map(),
    faulty: new Set(),
    confirmed: new Set(),
    completeSinceMs: 0,
  };
}

/** Decodes the stored session of an epoch. Returns an empty one if the stored session is for another epoch. */
export function sessionForEpoch(stored: Uint8Array | undefined, epoch: number): SessionRecord {
  const session = stored && decodeSession(stored);
  return session?.epoch === epoch ? session : emptySession(epoch);
}

/** The number of dealings that a session needs: one for an import, otherwise a threshold of the dealers. */
export function dealingsNeeded(
  source: Sharing | undefined,
  session: SessionRecord,
  { configuration }: Pick<MirrorConfig, "configuration">,
): number {
  if (session.dealings.has(0)) return 1;
  return (source?.holders ?? thresholdKeyHolders(configuration)).threshold;
}

/** Extracts the VSS dealings from their messages. */
export function vssDealings(dealings: MessagesByIndex): ReadonlyMap<number, VssDealing> {
  return new Map(
    [...dealings].map(([index, { body }]) => {
      assert(body.kind === "deals", "a session has only dealings");
      return [index, body];
    }),
  );
}

/** Whether a resharing shares its dealer's own share. Any other secret would change the key. */
export function resharesOwnShare(
  { body, index }: KeyMessage<"deals">,
  { coefficients }: Sharing,
  state: Pick<RuleContext, "protocol">,
): boolean {
  const [constant] = body.coefficients;
  if (constant === undefined) return false;
  const own = verificationShare(coefficients, index);
  return hasRule("containedShareFaults", state)
    ? readElement(constant)?.equals(own) === true
    : equalBytes(sentBytes(constant), canonicalBytes(own));
}

/** The public key of a sharing, or of a sound dealing. */
export function dealtKey({
  coefficients,
}: {
  readonly coefficients: readonly EncodedElement[];
}): PublicKey {
  const [constant] = coefficients;
  return keyOfElement(defined(constant && readElement(constant), "coefficients were checked"));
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
  setKey(name: string, key: ThresholdKey | undefined): void {
    const thresholdKeys = new Map(this.ledger.state.thresholdKeys);
    if (key === undefined) thresholdKeys.delete(name);
    else thresholdKeys.set(name, { ...key, revision: key.revision + 1 });
    this.ledger.state = { ...this.ledger.state, thresholdKeys };
  }

  sharing(storeKey: string): Sharing | undefined {
    const stored = this.ledger.get(storeKey);
    return stored && decodeSharing(stored);
  }

  setSharing(storeKey: string, sharing: Sharing | undefined): void {
    this.ledger.writeSharing(storeKey, sharing && encodeSharing(sharing));
  }

  setSession(storeKey: string, session: SessionRecord | undefined): void {
    this.ledger.writes.set(storeKey, session && encodeSession(session));
  }

  /** Replaces the earlier sharings of a key, and ends their sessions. */
  setFallbacks(name: string, fallbacks: readonly Sharing[]): void {
    assert(fallbacks.length <= fallbacksMax, "every fallback has a slot");
    for (let slot = 0; slot < fallbacksMax; slot++) {
      this.setSharing(stateKeys.fallbackSharing(name, slot), fallbacks[slot]);
      this.setSession(stateKeys.repairSession(name, slot), undefined);
    }
  }

  /** Deletes a key with all its records. It can never sign again. */
  forget(name: string): void {
    this.setSharing(stateKeys.currentSharing(name), undefined);
    this.setSession(stateKeys.dkgSession(name), undefined);
    this.setFallbacks(name, []);
    this.signings.forget(name);
    this.setKey(name, undefined);
  }

  /**
   * Makes the shares of a finished session the current ones. `fallbacks` are kept until the new shares are confirmed.
   */
  install(
    [name, key]: readonly [string, ThresholdKey],
    { dealings, confirmed, faulty }: SessionRecord,
    fallbacks: readonly Sharing[],
  ): void {
    const { configuration } = this.config;
    const { epoch } = configuration;
    const isResharing = key.round > 0;
    const coefficients = combineCommitments(vssDealings(dealings), isResharing);
    const publicKey = dealtKey({ coefficients });
    assert(isSoundKey(publicKey), "no dealer can cancel what others dealt");
    assert(!isResharing || publicKey === key.publicKey, "new holders have the same key");
    const holders = thresholdKeyHolders(configuration);
    const sharing = {
      epoch,
      holders,
      dealings,
      isResharing,
      coefficients,
      confirmed,
      faulty,
    };
    this.setSharing(stateKeys.currentSharing(name), sharing);
    this.setFallbacks(name, fallbacks);
    this.setSession(stateKeys.dkgSession(name), undefined);
    this.signings.forgetOpen(name);
    this.setKey(name, { ...key, publicKey, epoch, round: key.round + 1 });
    if (!isResharing) this.#announce(name, publicKey, key.changeId);
  }

  /** Adds a new key to the policy, so that clients can verify which public key has this name. */
  #announce(name: string, publicKey: PublicKey, changeId: Digest): void {
    const { publishers } = this.ledger.state.policy;
    // The key may have been granted permissions while it was being imported. The import would replace them.
    if (publishers.some((publisher) => publisher.key === publicKey)) return this.forget(name);
    const policy = withThresholdKey(this.ledger.state.policy, { name, key: publicKey });
    this.ledger.state = { ...this.ledger.state, policy };
    this.ledger.raiseHeight({ by: changeId, tree: "", changes: undefined, changesBytes: 0 });
    this.ledger.events.push({ type: "joint-key", name, publicKey });
  }
}

/** The rules by which one protocol version generates and reshares keys. */
export interface DkgRules {
  /** Executes a message whose sender is verified. Returns an error code if it has no effect. */
  execute(message: SignedThresholdMessage, key: ThresholdKey): Steps<string | undefined>;
  /** Finishes a key's sessions that are due. Called after all messages of a batch. */
  advance(name: string, key: ThresholdKey): void;
}

/** Work of checking one proof or share, in the units of `Steps`. */
export const dealingWork = 200;
