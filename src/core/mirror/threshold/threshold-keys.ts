import {
  type Digest,
  defined,
  fail,
  hasRule,
  limits,
  ok,
  type PublicKey,
  type Result,
  type Steps,
  toHex,
} from "../../base/index.ts";
import { type CommitteeChange, configurationDigest } from "../../committee/index.ts";
import { sentBytes } from "../../crypto/index.ts";
import { noRecipient } from "../../secret/index.ts";
import type { MirrorConfig, OrderedMessage } from "../execution.ts";
import { stateKeys } from "../keys.ts";
import type { Ledger } from "../ledger.ts";
import { isPlainTreeName } from "../tree/path.ts";
import { DkgV1 } from "./dkg-v1.ts";
import { DkgV2, holdersNeeded } from "./dkg-v2.ts";
import { type DkgRules, dealtKey, emptySession, KeyRecords } from "./key-records.ts";
import { senderFault } from "./key-sender.ts";
import { decodeSession, type ThresholdKey } from "./key-state.ts";
import {
  isDealingSound,
  isKind,
  readThresholdMessage,
  readVssDealing,
  type SignedThresholdMessage,
  signingId,
  thresholdKeyHolders,
} from "./messages.ts";
import { areAnnounced } from "./share-keys.ts";
import { Signings, type ThresholdSignedUpdate } from "./signings.ts";

type KeyChange = Extract<CommitteeChange, { kind: "joint-key" }>;

/** With a higher threshold, the record of a DKG session might not fit into a snapshot. */
const signersMax = 44;

/**
 * Creates and deletes threshold keys on the ledger of one batch. It passes each message to the distributed key
 * generation (DKG) and resharing of the current protocol version, or to FROST signing.
 */
export class ThresholdKeys {
  readonly #ledger: Ledger;
  readonly #config: MirrorConfig;
  readonly #signings: Signings;
  readonly #records: KeyRecords;
  readonly #dkg: DkgRules;

  constructor(ledger: Ledger, config: MirrorConfig) {
    this.#ledger = ledger;
    this.#config = config;
    this.#signings = new Signings(ledger, config);
    this.#records = new KeyRecords(ledger, config, this.#signings);
    const Rules = hasRule("shareKeys", ledger.state) ? DkgV2 : DkgV1;
    this.#dkg = new Rules(this.#records);
  }

  get #epoch(): number {
    return this.#config.configuration.epoch;
  }

  /** Starts the DKG of a new key, or the import of an existing key that its owner has dealt. Error codes: BAD_CHANGE. */
  begin(changeId: Digest, change: KeyChange): Result<void> {
    const { name, brought: imported, allowsAbsent } = change;
    const unfinished = this.#ledger.state.thresholdKeys.get(name);
    if (allowsAbsent && imported === undefined && unfinished?.round === 0)
      return ok(this.#allowAbsent(name, unfinished));
    const fault = this.#creationFault(name);
    if (fault !== undefined) return fail("BAD_CHANGE", fault);
    const { tsMs } = this.#ledger.state;
    const epoch = this.#epoch;
    const createdS = imported?.createdS ?? Math.floor(tsMs / 1000);
    const key = { changeId, createdS, publicKey: undefined, epoch, round: 0, revision: 0 };
    const importResult = imported && this.#import(changeId, change, imported.dealt);
    if (importResult?.ok === false) return importResult;
    const dkg = allowsAbsent === undefined ? {} : { dkg: { allowsAbsent, offenders: [], epoch } };
    this.#records.setKey(name, {
      ...key,
      certificate: undefined,
      keyNumber: imported?.number,
      ...dkg,
    });
    return ok(undefined);
  }

  /** Opens the session of an imported key with its owner's dealing. Error codes: BAD_CHANGE. */
  #import(changeId: Digest, { name, allowsAbsent }: KeyChange, encoded: Uint8Array): Result<void> {
    const message = this.#ownerDealing(changeId, name, encoded);
    if (message === undefined)
      return fail(
        "BAD_CHANGE",
        "the shares of the key are invalid, or were dealt to other writers; import it again",
      );
    if (!allowsAbsent && !this.#hasEnoughRecipients(message))
      return fail(
        "BAD_CHANGE",
        "some writers would get no share; start them, or use --allow-absent",
      );
    if (this.#isPublisherKey(message))
      return fail("BAD_CHANGE", "the key already belongs to a publisher or is a threshold key");
    const dealings = new Map([[0, message]]);
    const session = {
      ...emptySession(this.#epoch),
      dealings,
      completeSinceMs: this.#ledger.state.tsMs,
    };
    return ok(this.#records.setSession(stateKeys.dkgSession(name), session));
  }

  /** Whether enough writers can decrypt their shares of an imported key for the honest ones alone to sign. */
  #hasEnoughRecipients({ body }: SignedThresholdMessage): boolean {
    const { configuration } = this.#config;
    const recipients = body.kind === "deals" ? body.encryption?.recipients : undefined;
    const absent = recipients?.filter((key) => key === noRecipient).length ?? 0;
    return (
      configuration.faults.n - absent >= holdersNeeded({ configuration, state: this.#ledger.state })
    );
  }

  /** Lets a key that still waits for absent writers finish without them. */
  #allowAbsent(name: string, key: ThresholdKey): undefined {
    const dkg = { offenders: [], epoch: this.#epoch, ...key.dkg, allowsAbsent: true };
    this.#records.setKey(name, { ...key, dkg });
  }

  /** Whether an imported key already has permissions as a publisher. The import would replace them. */
  #isPublisherKey({ body }: SignedThresholdMessage): boolean {
    const { state } = this.#ledger;
    const [constant] = body.kind === "deals" ? body.coefficients : [];
    if (constant === undefined) return false;
    const key = hasRule("containedShareFaults", state)
      ? dealtKey({ coefficients: [constant] })
      : toHex(sentBytes(constant));
    return state.policy.publishers.some((publisher) => publisher.key === key);
  }

  /** Returns the reason why a key with this name cannot be created, or `undefined`. */
  #creationFault(name: string): string | undefined {
    const { thresholdKeys, policy } = this.#ledger.state;
    const isFull =
      thresholdKeys.size >= limits.thresholdKeysMax ||
      policy.publishers.length >= limits.publishersMax;
    if (!this.#config.hasThresholdKeys(this.#ledger.state))
      return "this network does not support threshold keys yet; run: smalti epoch upgrade";
    if (!isPlainTreeName(name)) return `${JSON.stringify(name)} is not a valid key name`;
    if (thresholdKeys.has(name)) return `a threshold key named ${name} already exists`;
    if (isFull) return "the network has reached its limit of threshold keys or publishers";
    const { threshold } = thresholdKeyHolders(this.#config.configuration);
    if (threshold > signersMax && hasRule("shareKeys", this.#ledger.state))
      return `a key can have at most ${signersMax} signers, and the quorum is ${threshold}`;
    return threshold < 2 && !hasRule("soleWriterKeys", this.#ledger.state)
      ? "a sole writer can hold a key only from protocol version 4 on; add writers, or run: smalti epoch upgrade"
      : undefined;
  }

  /**
   * Wraps the owner's dealing of an imported key as a message; `undefined` if it is invalid or for another committee.
   */
  #ownerDealing(
    changeId: Digest,
    name: string,
    encoded: Uint8Array,
  ): SignedThresholdMessage | undefined {
    const { configuration } = this.#config;
    const dealing = readVssDealing(encoded);
    if (!dealing.ok) return undefined;
    const { encryption } = dealing.value;
    // Protocol version 1 has no announced keys. Older clients encrypt to the block keys, whatever the version.
    const registry = { shareKeys: this.#ledger.state.shareKeys, configuration };
    if (encryption && !areAnnounced(encryption.recipients, registry, "dkg")) return undefined;
    const body = {
      kind: "deals",
      to: configurationDigest(configuration),
      ...dealing.value,
    } as const;
    const message = {
      key: name,
      changeId,
      round: 0,
      epoch: this.#epoch,
      index: 0,
      body,
    };
    return isDealingSound(message, configuration)
      ? { ...message, signature: new Uint8Array(64) }
      : undefined;
  }

  /** Deletes a key whose permissions were revoked. It can never sign again. */
  forget(publicKey: PublicKey): void {
    for (const [name, key] of this.#ledger.state.thresholdKeys)
      if ((key.publicKey ?? this.#keyBeingImported(name)) === publicKey) this.#records.forget(name);
  }

  #keyBeingImported(name: string): PublicKey | undefined {
    if (!hasRule("uniformGrants", this.#ledger.state)) return undefined;
    const stored = this.#ledger.get(stateKeys.dkgSession(name));
    const body = stored && decodeSession(stored).dealings.get(0)?.body;
    return body?.kind === "deals" ? dealtKey(body) : undefined;
  }

  /**
   * Executes a writer's DKG or signing message. Returns the signed update if the message completes the signature of
   * one.
   */
  *onMessage({ bytes, author }: OrderedMessage): Steps<ThresholdSignedUpdate | undefined> {
    const decoded = readThresholdMessage(bytes);
    if (!decoded.ok) return void this.#ledger.ignore(decoded.error.code, author);
    const message = decoded.value;
    const get = (storeKey: string): Uint8Array | undefined => this.#ledger.get(storeKey);
    const fault = senderFault(message, { ...this.#config, state: this.#ledger.state, get });
    if (fault !== undefined) return void this.#ledger.ignore(fault, author);
    // A finished request is evicted when the table is full. After that, only this keeps others from opening it again.
    const isReplayable = isKind(message, "asks") && message.index !== author + 1;
    if (isReplayable && hasRule("robustSigning", this.#ledger.state))
      return void this.#ledger.ignore("NOT_OWN_REQUEST", author);
    const key = defined(
      this.#ledger.state.thresholdKeys.get(message.key),
      "the key that the message names",
    );
    const result = yield* this.#execute(message, key);
    if (typeof result !== "string") return result;
    this.#ledger.ignore(result, author);
    return undefined;
  }

  /** Returns an error code if the message has no effect. */
  *#execute(
    message: SignedThresholdMessage,
    key: ThresholdKey,
  ): Steps<string | ThresholdSignedUpdate | undefined> {
    if (hasRule("endedImports", this.#ledger.state) && this.#isEndedImport(message.key, key))
      return "NOT_PENDING";
    if (!isKind(message, "asks") && !isKind(message, "signs"))
      return yield* this.#dkg.execute(message, key);
    const current = this.#records.sharing(stateKeys.currentSharing(message.key));
    if (current === undefined || key.epoch !== this.#epoch) return "NOT_PENDING";
    const signers = {
      key,
      coefficients: current.coefficients,
      threshold: current.holders.threshold,
    };
    if (isKind(message, "asks")) return yield* this.#signings.onRequest(message, signers);
    // Finding a false share takes ten times as long as signing.
    const isBounded = hasRule("boundedRepeats", this.#ledger.state);
    if (isBounded && this.#signings.isExcluded(signers, message.index)) return "KNOWN_LIAR";
    return yield* this.#signings.onSignatureShares(message, signers);
  }

  /** Deletes the finished signing of an update, so that the writers can sign it again. */
  forgetSigned(body: Uint8Array): void {
    for (const key of this.#ledger.state.thresholdKeys.values())
      this.#signings.forgetOne(signingId(key, { kind: "update", body }));
  }

  /** Finishes sessions and expires signings whose time has come. Called after all messages of a batch. */
  advance(): void {
    const { thresholdKeys, signings } = this.#ledger.state;
    for (const [name, key] of thresholdKeys) {
      if (this.#isEndedImport(name, key)) this.#records.forget(name);
      else this.#dkg.advance(name, key);
    }
    if (signings.size > 0) this.#signings.expire();
  }

  /** Whether the owner dealt an imported key to a committee whose epoch has ended. */
  #isEndedImport(name: string, key: ThresholdKey): boolean {
    if (key.round !== 0 || key.epoch === this.#epoch) return false;
    const stored = this.#ledger.get(stateKeys.dkgSession(name));
    return stored !== undefined && decodeSession(stored).dealings.has(0);
  }
}
