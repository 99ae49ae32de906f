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

/** Earlier sharings that a key keeps at most. */
export const fallbacksMax = 3;

/** A session in which nobody has dealt yet. */
export function emptySession(epoch: number): Handover {
  return { epoch, dealings: new Map(), liars: new Set(), agreed: new Set(), enoughMs: 0 };
}

/** The stored session for the writers of an epoch; an empty one if another epoch began meanwhile. */
export function handoverTo(stored: Uint8Array | undefined, epoch: number): Handover {
  const found = stored && decodeHandover(stored);
  return found?.epoch === epoch ? found : emptySession(epoch);
}

/** How many dealings a session takes: the owner's one, or one from each of a quorum of the dealers. */
export function dealingsNeeded(
  source: Custody | undefined,
  session: Handover,
  { configuration }: Pick<MirrorConfig, "configuration">,
): number {
  if (session.dealings.has(0)) return 1;
  return (source?.holders ?? signersOf(configuration)).needs;
}

/** What each dealer dealt. */
export function dealtIn(dealings: Words): ReadonlyMap<number, DealtNumber> {
  return new Map(
    [...dealings].map(([place, { says }]) => {
      assert(says.kind === "deals", "a session has only dealings");
      return [place, says];
    }),
  );
}

/** Whether a dealing shares its dealer's own share. Any other secret would change the key. */
export function isShareOf(
  { coefficients: [constant] }: DealtNumber,
  { coefficients }: Custody,
  place: number,
): boolean {
  return (
    constant !== undefined && toHex(constant) === toHex(writeElement(shareAt(coefficients, place)))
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

  /** Replaces or removes a key. Writers notice from its counter that they may have something to send. */
  setKey(name: string, key: JointKey | undefined): void {
    const jointKeys = new Map(this.ledger.state.jointKeys);
    if (key === undefined) jointKeys.delete(name);
    else jointKeys.set(name, { ...key, words: key.words + 1 });
    this.ledger.state = { ...this.ledger.state, jointKeys };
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

  /** Removes a key with all its records. Nobody can sign with it again. */
  forget(name: string): void {
    this.setSharing(stateKeys.jointNow(name), undefined);
    this.setSession(stateKeys.jointNext(name), undefined);
    this.setFallbacks(name, []);
    this.signings.forget(name);
    this.setKey(name, undefined);
  }

  /** Makes the shares of a finished session the current ones. `fallbacks` stay until they are confirmed. */
  install(
    [name, key]: readonly [string, JointKey],
    { dealings, agreed, liars }: Handover,
    fallbacks: readonly Custody[],
  ): void {
    const { configuration } = this.config;
    const { epoch } = configuration;
    const isAgain = key.round > 0;
    const coefficients = joinCoefficients(dealtIn(dealings), isAgain);
    const publicKey = PublicKey(toHex(coefficients[0] ?? new Uint8Array(32)));
    assert(isSoundKey(publicKey), "no dealer can cancel what others dealt");
    assert(!isAgain || publicKey === key.publicKey, "new holders have the same key");
    const holders = signersOf(configuration);
    const sharing = { epoch, holders, dealings, isAgain, coefficients, agreed, liars };
    this.setSharing(stateKeys.jointNow(name), sharing);
    this.setFallbacks(name, fallbacks);
    this.setSession(stateKeys.jointNext(name), undefined);
    this.signings.forgetOpen(name);
    this.setKey(name, { ...key, publicKey, epoch, round: key.round + 1 });
    if (!isAgain) this.#announce(name, publicKey, key.by);
  }

  /** Names a new key in the policy, so that everybody can check which one it is. */
  #announce(name: string, publicKey: PublicKey, by: Digest): void {
    const { publishers } = this.ledger.state.policy;
    // Meanwhile, somebody may have got rights with a key that is being imported. They would be lost.
    if (publishers.some((one) => one.key === publicKey)) return this.forget(name);
    const policy = withJointKey(this.ledger.state.policy, { name, key: publicKey });
    this.ledger.state = { ...this.ledger.state, policy };
    this.ledger.rise({ by, tree: "", changes: undefined, changesBytes: 0 });
    this.ledger.events.push({ type: "joint-key", name, publicKey });
  }
}

/** The rules by which one protocol version generates and reshares keys. */
export interface SharingRules {
  /** Executes a message whose sender is verified. Returns a code if it changes nothing. */
  execute(message: SignedJointWord, key: JointKey): Steps<string | undefined>;
  /** Does what is due for a key after all messages of a batch. */
  advance(name: string, key: JointKey): void;
}

/** Work of checking one proof or share, in the units of `Steps`. */
export const dealingWork = 200;
