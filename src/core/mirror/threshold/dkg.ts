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
import { quorumOf } from "../../consensus/index.ts";
import { noRecipient } from "../../secret/index.ts";
import type { MirrorConfig, OrderedMessage } from "../execution.ts";
import { stateKeys } from "../keys.ts";
import type { Ledger } from "../ledger.ts";
import { isPlainTreeName } from "../tree/path.ts";
import { SharingV1 } from "./dkg-v1.ts";
import { SharingV2 } from "./dkg-v2.ts";
import { emptySession, KeyRecords, type SharingRules } from "./key-records.ts";
import { senderFault } from "./key-sender.ts";
import { decodeHandover, type JointKey } from "./key-state.ts";
import {
  isDealingSound,
  isKind,
  readDealtNumber,
  readJointWord,
  type SignedJointWord,
  signersOf,
  signingId,
} from "./messages.ts";
import { areAnnounced } from "./share-keys.ts";
import { type SignedTogether, Signings } from "./signings.ts";

type KeyChange = Extract<CommitteeChange, { kind: "joint-key" }>;

/** With a higher threshold, the record of a DKG session might not fit into a snapshot. */
const signersMax = 44;

/** Begins and ends threshold keys on the ledger of one batch, and passes their messages to the DKG or to signing. */
export class JointKeys {
  readonly #ledger: Ledger;
  readonly #config: MirrorConfig;
  readonly #signings: Signings;
  readonly #records: KeyRecords;
  readonly #sharing: SharingRules;

  constructor(ledger: Ledger, config: MirrorConfig) {
    this.#ledger = ledger;
    this.#config = config;
    this.#signings = new Signings(ledger, config);
    this.#records = new KeyRecords(ledger, config, this.#signings);
    const Rules = hasRule("shareKeys", ledger.state) ? SharingV2 : SharingV1;
    this.#sharing = new Rules(this.#records);
  }

  get #epoch(): number {
    return this.#config.configuration.epoch;
  }

  /** Begins a key. `brought`: its owner has it already, and deals it. Faults: BAD_CHANGE. */
  begin(by: Digest, change: KeyChange): Result<void> {
    const { name, brought, allowsAbsent } = change;
    const unfinished = this.#ledger.state.jointKeys.get(name);
    if (allowsAbsent && brought === undefined && unfinished?.round === 0)
      return ok(this.#allowAbsent(name, unfinished));
    const fault = this.#faultOf(name);
    if (fault !== undefined) return fail("BAD_CHANGE", fault);
    const { tsMs } = this.#ledger.state;
    const epoch = this.#epoch;
    const createdS = brought?.createdS ?? Math.floor(tsMs / 1000);
    const key = { by, createdS, publicKey: undefined, epoch, round: 0, words: 0 };
    const imported = brought && this.#import(by, change, brought.dealt);
    if (imported?.ok === false) return imported;
    const dkg = allowsAbsent === undefined ? {} : { dkg: { allowsAbsent, excluded: [], epoch } };
    this.#records.setKey(name, { ...key, certificate: undefined, number: brought?.number, ...dkg });
    return ok(undefined);
  }

  /** Opens the session of an imported key with its owner's dealing. Faults: BAD_CHANGE. */
  #import(by: Digest, { name, allowsAbsent }: KeyChange, dealt: Uint8Array): Result<void> {
    const word = this.#broughtWord(by, name, dealt);
    if (word === undefined)
      return fail("BAD_CHANGE", "the key was dealt to other writers, or wrongly; import it again");
    if (!allowsAbsent && !this.#reachesEnough(word))
      return fail("BAD_CHANGE", "some writers get no share; start them, or use --allow-absent");
    if (this.#isTaken(word))
      return fail("BAD_CHANGE", "the key belongs to a publisher, or the writers have it already");
    const dealings = new Map([[0, word]]);
    const session = { ...emptySession(this.#epoch), dealings, enoughMs: this.#ledger.state.tsMs };
    return ok(this.#records.setSession(stateKeys.jointNext(name), session));
  }

  /** Whether so many writers can decrypt their shares of an imported key that the honest ones alone can sign. */
  #reachesEnough({ says }: SignedJointWord): boolean {
    const { faults } = this.#config.configuration;
    const recipients = says.kind === "deals" ? says.encryption?.recipients : undefined;
    const absent = recipients?.filter((key) => key === noRecipient).length ?? 0;
    return faults.n - absent >= quorumOf(faults) + faults.f;
  }

  /** Lets a key that still waits for absent writers finish without them. */
  #allowAbsent(name: string, key: JointKey): undefined {
    const dkg = { excluded: [], epoch: this.#epoch, ...key.dkg, allowsAbsent: true };
    this.#records.setKey(name, { ...key, dkg });
  }

  /** Whether an imported key has rights already. They would be lost. */
  #isTaken({ says }: SignedJointWord): boolean {
    const [constant] = says.kind === "deals" ? says.coefficients : [];
    const key = toHex(constant ?? new Uint8Array(0));
    return this.#ledger.state.policy.publishers.some((one) => one.key === key);
  }

  /** Why the writers cannot hold a key of this name. */
  #faultOf(name: string): string | undefined {
    const { jointKeys, policy } = this.#ledger.state;
    const isFull =
      jointKeys.size >= limits.jointKeysMax || policy.publishers.length >= limits.publishersMax;
    if (!this.#config.hasJointKeys(this.#ledger.state))
      return "this network takes no joint keys yet; run: smalti epoch upgrade";
    if (!isPlainTreeName(name)) return `${JSON.stringify(name)} is no name for a key`;
    if (jointKeys.has(name)) return `there is a joint key ${name} already`;
    if (isFull) return "there are too many joint keys or publishers";
    const { needs } = signersOf(this.#config.configuration);
    if (needs > signersMax && hasRule("shareKeys", this.#ledger.state))
      return `a key can have at most ${signersMax} signers, and the quorum is ${needs}`;
    return needs < 2 ? "one writer alone would have the key" : undefined;
  }

  /** What the owner of a key dealt to the present writers; `undefined` if it did so wrongly, or to others. */
  #broughtWord(by: Digest, name: string, encoded: Uint8Array): SignedJointWord | undefined {
    const { configuration } = this.#config;
    const dealt = readDealtNumber(encoded);
    if (!dealt.ok) return undefined;
    const { encryption } = dealt.value;
    // In protocol version 1 no keys are announced. A released command encrypts to the block keys, in any version.
    const registry = { shareKeys: this.#ledger.state.shareKeys, configuration };
    if (encryption && !areAnnounced(encryption.recipients, registry, "dkg")) return undefined;
    const says = { kind: "deals", to: configurationDigest(configuration), ...dealt.value } as const;
    const word = { key: name, made: by, round: 0, epoch: this.#epoch, place: 0, says };
    return isDealingSound(word, configuration)
      ? { ...word, signature: new Uint8Array(64) }
      : undefined;
  }

  /** Forgets a key that has no rights any more. Nobody can sign with it again. */
  forget(publicKey: PublicKey): void {
    for (const [name, key] of this.#ledger.state.jointKeys)
      if (key.publicKey === publicKey) this.#records.forget(name);
  }

  /** Executes a writer's message about a key. Returns what was signed together, if that is for the mirror itself. */
  *onWord({ bytes, author }: OrderedMessage): Steps<SignedTogether | undefined> {
    const read = readJointWord(bytes);
    if (!read.ok) return void this.#ledger.ignore(read.error.code, author);
    const word = read.value;
    const get = (storeKey: string): Uint8Array | undefined => this.#ledger.get(storeKey);
    const fault = senderFault(word, { ...this.#config, state: this.#ledger.state, get });
    if (fault !== undefined) return void this.#ledger.ignore(fault, author);
    const key = defined(this.#ledger.state.jointKeys.get(word.key), "the key that it is about");
    const done = yield* this.#execute(word, key);
    if (typeof done !== "string") return done;
    this.#ledger.ignore(done, author);
    return undefined;
  }

  /** Returns a code if the message changes nothing. */
  *#execute(word: SignedJointWord, key: JointKey): Steps<string | SignedTogether | undefined> {
    if (!isKind(word, "asks") && !isKind(word, "signs"))
      return yield* this.#sharing.execute(word, key);
    const current = this.#records.sharing(stateKeys.jointNow(word.key));
    if (current === undefined || key.epoch !== this.#epoch) return "NOT_PENDING";
    const signers = { key, coefficients: current.coefficients, needs: current.holders.needs };
    if (isKind(word, "asks")) return yield* this.#signings.onAsks(word, signers);
    return yield* this.#signings.onSigns(word, signers);
  }

  /** Lets the writers sign an update once more. */
  forgetSigned(body: Uint8Array): void {
    for (const key of this.#ledger.state.jointKeys.values())
      this.#signings.forgetOne(signingId(key, { kind: "update", body }));
  }

  /** Does what is due by the time. Called after all messages of a batch. */
  advance(): void {
    const { jointKeys, signings } = this.#ledger.state;
    for (const [name, key] of jointKeys) {
      // Its owner dealt it to writers that are no longer there.
      const isLost = key.round === 0 && key.epoch !== this.#epoch && this.#wasBrought(name);
      if (isLost) this.#records.forget(name);
      else this.#sharing.advance(name, key);
    }
    if (signings.size > 0) this.#signings.expire();
  }

  #wasBrought(name: string): boolean {
    const stored = this.#ledger.get(stateKeys.jointNext(name));
    return stored !== undefined && decodeHandover(stored).dealings.has(0);
  }
}
