import {
  Author,
  assert,
  type Digest,
  defined,
  fail,
  limits,
  ok,
  PublicKey,
  type Result,
  type Steps,
  toHex,
} from "../base/index.ts";
import { type CommitteeChange, configurationDigest } from "../committee/index.ts";
import { isSoundKey, writeElement } from "../crypto/index.ts";
import { type DealtNumber, joinCoefficients, shareAt } from "../secret/index.ts";
import type { MirrorConfig, MirrorView, OrderedMessage } from "./execution.ts";
import { liarIn } from "./joint-evidence.ts";
import {
  type Custody,
  decodeCustody,
  decodeHandover,
  encodeCustody,
  encodeHandover,
  type Handover,
  type JointKey,
} from "./joint-state.ts";
import {
  encodeJointWord,
  isDealingSound,
  isJointWordSigned,
  type JointSaying,
  type JointWord,
  jointWordId,
  readDealtNumber,
  readJointWord,
  type SignedJointWord,
  signersOf,
  signingId,
} from "./joint-word.ts";
import { stateKeys } from "./keys.ts";
import type { Ledger } from "./ledger.ts";
import { isPlainTreeName } from "./path.ts";
import { withJointKey } from "./policy.ts";
import { type SignedTogether, Signings } from "./signings.ts";
import type { MirrorState } from "./state.ts";

/** Order time for which all writers may compare their shares before those of a quorum count, milliseconds. */
const compareMs = { ofNewKey: 600_000, ofNewHolders: 2000 };
/**
 * Order time after the beginning of an epoch until which its writers can complain of a share, milliseconds. Until then the
 * holders before keep theirs: see `app/committee/share-keeper.ts`.
 */
const complainMs = 1_800_000;
/** Work of checking one dealing, in the units of `Steps`. */
const dealingWork = 200;

type Of<Kind extends JointSaying["kind"]> = JointWord & {
  readonly says: Extract<JointSaying, { kind: Kind }>;
};

function is<Kind extends JointSaying["kind"]>(
  word: SignedJointWord,
  kind: Kind,
): word is SignedJointWord & Of<Kind> {
  return word.says.kind === kind;
}

/** The handover to the writers of an epoch; a new one if another epoch began meanwhile. */
export function handoverTo(stored: Uint8Array | undefined, epoch: number): Handover {
  const found = stored && decodeHandover(stored);
  if (found?.epoch === epoch) return found;
  return { epoch, dealings: new Map(), liars: new Set(), agreed: new Set(), enoughMs: 0 };
}

/** How many dealings a handover takes: the owner's one, or one from each of a quorum. */
export function dealingsNeeded(
  now: Custody | undefined,
  next: Handover,
  { configuration }: Pick<MirrorConfig, "configuration">,
): number {
  if (next.dealings.has(0)) return 1;
  return (now?.holders ?? signersOf(configuration)).needs;
}

/** Executes what concerns joint keys, on the ledger of one batch. */
export class JointKeys {
  readonly #ledger: Ledger;
  readonly #config: MirrorConfig;
  readonly #signings: Signings;

  constructor(ledger: Ledger, config: MirrorConfig) {
    this.#ledger = ledger;
    this.#config = config;
    this.#signings = new Signings(ledger, config);
  }

  get #epoch(): number {
    return this.#config.configuration.epoch;
  }

  #set(name: string, key: JointKey | undefined): void {
    const jointKeys = new Map(this.#ledger.state.jointKeys);
    if (key === undefined) jointKeys.delete(name);
    else jointKeys.set(name, { ...key, words: key.words + 1 });
    this.#ledger.state = { ...this.#ledger.state, jointKeys };
  }

  #custody(place: string): Custody | undefined {
    const stored = this.#ledger.get(place);
    return stored && decodeCustody(stored);
  }

  #keep(place: string, custody: Custody | undefined): void {
    this.#ledger.writes.set(place, custody && encodeCustody(custody));
  }

  #next(name: string): Handover {
    return handoverTo(this.#ledger.get(stateKeys.jointNext(name)), this.#epoch);
  }

  #keepNext(name: string, next: Handover | undefined): void {
    this.#ledger.writes.set(stateKeys.jointNext(name), next && encodeHandover(next));
  }

  /** Begins a key. `dealt`: its owner has it already, and deals it. Faults: BAD_CHANGE. */
  begin(
    by: Digest,
    { name, brought }: Pick<Extract<CommitteeChange, { kind: "joint-key" }>, "name" | "brought">,
  ): Result<void> {
    const fault = this.#faultOf(name);
    if (fault !== undefined) return fail("BAD_CHANGE", fault);
    const { tsMs } = this.#ledger.state;
    const createdS = brought?.createdS ?? Math.floor(tsMs / 1000);
    const key = { by, createdS, publicKey: undefined, epoch: this.#epoch, round: 0, words: 0 };
    const word = brought && this.#broughtWord(by, name, brought.dealt);
    if (brought !== undefined && word === undefined)
      return fail("BAD_CHANGE", "the key was dealt to other writers, or wrongly; import it again");
    if (word !== undefined && this.#isTaken(word))
      return fail("BAD_CHANGE", "the key belongs to a publisher, or the writers have it already");
    if (word !== undefined)
      this.#keepNext(name, {
        ...this.#next(name),
        dealings: new Map([[0, word]]),
        enoughMs: tsMs,
      });
    this.#set(name, { ...key, certificate: undefined, number: brought?.number });
    return ok(undefined);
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
    return needs < 2 ? "one writer alone would have the key" : undefined;
  }

  /** What the owner of a key dealt to the present writers; `undefined` if it did so wrongly, or to others. */
  #broughtWord(by: Digest, name: string, encoded: Uint8Array): SignedJointWord | undefined {
    const { configuration } = this.#config;
    const dealt = readDealtNumber(encoded);
    if (!dealt.ok) return undefined;
    const says = { kind: "deals", to: configurationDigest(configuration), ...dealt.value } as const;
    const word = { key: name, made: by, round: 0, epoch: this.#epoch, place: 0, says };
    return isDealingSound(word, configuration)
      ? { ...word, signature: new Uint8Array(64) }
      : undefined;
  }

  /** Forgets a key that has no rights any more. Nobody can sign with it again. */
  forget(publicKey: PublicKey): void {
    for (const [name, key] of this.#ledger.state.jointKeys)
      if (key.publicKey === publicKey) this.#forget(name);
  }

  #forget(name: string): void {
    for (const place of [
      stateKeys.jointNow(name),
      stateKeys.jointBefore(name),
      stateKeys.jointNext(name),
    ])
      this.#ledger.writes.set(place, undefined);
    this.#signings.forget(name);
    this.#set(name, undefined);
  }

  /** Takes what a writer says about its share. Returns what was signed together, if that is for the mirror itself. */
  *onWord({ bytes, author }: OrderedMessage): Steps<SignedTogether | undefined> {
    const read = readJointWord(bytes);
    if (!read.ok) return void this.#ledger.ignore(read.error.code, author);
    const word = read.value;
    const get = (place: string): Uint8Array | undefined => this.#ledger.get(place);
    const at = { ...this.#config, state: this.#ledger.state, get };
    const why = strangeness(word, at);
    if (why !== undefined) return void this.#ledger.ignore(why, author);
    const key = defined(this.#ledger.state.jointKeys.get(word.key), "the key that it is about");
    const now = this.#custody(stateKeys.jointNow(word.key));
    const done = yield* this.#take(word, key, now);
    if (typeof done !== "string") return done;
    this.#ledger.ignore(done, author);
    return undefined;
  }

  /** Takes a word. Returns a code if it changes nothing. */
  *#take(
    word: SignedJointWord,
    key: JointKey,
    now: Custody | undefined,
  ): Steps<string | SignedTogether | undefined> {
    if (is(word, "deals")) return yield* this.#onDeals(word, key, now);
    if (is(word, "agrees")) return this.#onAgrees(word, key, now);
    if (is(word, "complains")) return yield* this.#onComplains(word, key, now);
    if (now === undefined || key.epoch !== this.#epoch) return "NOT_PENDING";
    const of = { key, coefficients: now.coefficients, needs: now.holders.needs };
    if (is(word, "asks")) return yield* this.#signings.onAsks(word, of);
    if (is(word, "signs")) return yield* this.#signings.onSigns(word, of);
    return undefined;
  }

  *#onDeals(
    word: SignedJointWord & Of<"deals">,
    key: JointKey,
    now: Custody | undefined,
  ): Steps<string | undefined> {
    const { place, says } = word;
    const next = this.#next(word.key);
    if (key.round > 0 && key.epoch === this.#epoch) return "NOT_PENDING";
    if (says.to !== configurationDigest(this.#config.configuration)) return "OTHER_EPOCH";
    if (next.liars.has(place)) return "KNOWN_LIAR";
    const isEnough = next.dealings.size >= dealingsNeeded(now, next, this.#config);
    if (isEnough || next.dealings.has(place)) return "KNOWN_SHARE";
    yield dealingWork;
    const liars = new Set([...next.liars, place]);
    if (!isDealingSound(word, this.#config.configuration)) {
      this.#keepNext(word.key, { ...next, liars });
      this.#ledger.events.push({ type: "false-part", word, about: new Uint8Array(0) });
      return undefined;
    }
    // Whoever deals another number than its share would change the key.
    if (now !== undefined && !isShareOf(says, now.coefficients, place)) {
      this.#keepNext(word.key, { ...next, liars });
      return "OTHER_SHARE";
    }
    const dealings = new Map([...next.dealings, [place, word]]);
    const isReached = dealings.size === dealingsNeeded(now, next, this.#config);
    const enoughMs = isReached ? this.#ledger.state.tsMs : 0;
    this.#keepNext(word.key, { ...next, dealings, enoughMs });
    this.#set(word.key, key);
    return undefined;
  }

  /** Whether the holders before still have their shares, and a word about those that they dealt counts. */
  #isCorrectable({ epoch }: JointKey): boolean {
    const { startMs } = this.#config;
    return epoch === this.#epoch && this.#ledger.state.tsMs <= startMs + complainMs;
  }

  #onAgrees(
    { key: name, round, place, says }: Of<"agrees">,
    key: JointKey,
    now: Custody | undefined,
  ): string | undefined {
    const isLate = round !== key.round;
    if (isLate && key.epoch !== this.#epoch) return "OTHER_EPOCH";
    const next = this.#next(name);
    const of = isLate ? now : next;
    const isEnough = isLate || next.enoughMs > 0;
    if (of === undefined || !isEnough || !areDealers(of, says.dealers)) return "OTHER_SHARE";
    if (of.agreed.has(place)) return "KNOWN_SHARE";
    const agreed = new Set([...of.agreed, place]);
    if (now !== undefined && isLate) {
      this.#keep(stateKeys.jointNow(name), { ...now, agreed });
      // Nobody can complain any more.
      if (agreed.size === now.holders.keys.length)
        this.#keep(stateKeys.jointBefore(name), undefined);
    } else this.#keepNext(name, { ...next, agreed });
    this.#set(name, key);
    this.#finishIfDue(name);
    return undefined;
  }

  *#onComplains(
    word: SignedJointWord & Of<"complains">,
    key: JointKey,
    now: Custody | undefined,
  ): Steps<string | undefined> {
    const { key: name, says, round } = word;
    const isLate = round !== key.round;
    if (isLate && !this.#isCorrectable(key)) return "OTHER_EPOCH";
    const dealt = accusedIn((isLate ? now : this.#next(name))?.dealings, word);
    if (dealt === undefined) return "NOT_PENDING";
    yield dealingWork;
    const liar = liarIn(word, dealt, this.#config.configuration);
    // There is nobody else from whom the writers could get an imported key.
    if (dealt.place === 0) return liar === word ? "NOT_PROVEN" : void this.#forget(name);
    this.#ledger.events.push({ type: "false-part", word, about: encodeJointWord(dealt) });
    if (liar === word) return undefined;
    return isLate ? this.#returnTo(name, key, says.dealer) : this.#leaveOut(name, key, says.dealer);
  }

  /** Takes back what a liar dealt. Another writer deals in its place. */
  #leaveOut(name: string, key: JointKey, liar: number): undefined {
    const next = this.#next(name);
    const dealings = new Map([...next.dealings].filter(([place]) => place !== liar));
    const liars = new Set([...next.liars, liar]);
    this.#keepNext(name, { ...next, dealings, liars, agreed: new Set(), enoughMs: 0 });
    this.#set(name, key);
  }

  /** Has the holders before deal their shares once more, without those that dealt wrong ones. */
  #returnTo(name: string, key: JointKey, liar: number): string | undefined {
    const known = this.#custody(stateKeys.jointNow(name))?.liars ?? [];
    const liars = new Set([...known, liar]);
    const before = this.#custody(stateKeys.jointBefore(name));
    if (before === undefined) return "NOT_PENDING";
    this.#keep(stateKeys.jointNow(name), before);
    this.#keep(stateKeys.jointBefore(name), undefined);
    this.#keepNext(name, { ...handoverTo(undefined, this.#epoch), liars });
    this.#signings.forgetOpen(name);
    this.#set(name, { ...key, epoch: before.epoch, round: key.round + 1 });
    return undefined;
  }

  /** Gives the key to its next holders, once they have compared their shares, or had the time to. */
  #finishIfDue(name: string): void {
    const { configuration } = this.#config;
    const { jointKeys, tsMs, convicted } = this.#ledger.state;
    const key = jointKeys.get(name);
    const next = this.#next(name);
    if (key === undefined || next.enoughMs === 0) return;
    const holders = signersOf(configuration);
    const isAll = holders.keys.every((_, i) => next.agreed.has(i + 1) || convicted.has(Author(i)));
    const patienceMs = key.round === 0 ? compareMs.ofNewKey : compareMs.ofNewHolders;
    const isTime = next.agreed.size >= holders.needs && tsMs >= next.enoughMs + patienceMs;
    const { policy } = this.#ledger.state;
    const isNamed = key.round > 0 || policy.publishers.length < limits.publishersMax;
    if ((!isAll && !isTime) || !isNamed) return;
    const now = this.#custody(stateKeys.jointNow(name));
    const isAgain = now !== undefined;
    const { dealings, agreed, liars } = next;
    const coefficients = joinCoefficients(dealtIn(dealings), isAgain);
    const publicKey = PublicKey(toHex(coefficients[0] ?? new Uint8Array(32)));
    assert(isSoundKey(publicKey), "no dealer can cancel what others dealt");
    assert(!isAgain || publicKey === key.publicKey, "new holders have the same key");
    const shares = { dealings, isAgain, coefficients, agreed, liars };
    const custody = { epoch: this.#epoch, holders, ...shares };
    this.#keep(stateKeys.jointNow(name), custody);
    this.#keep(stateKeys.jointBefore(name), isAll ? undefined : now);
    this.#keepNext(name, undefined);
    this.#signings.forgetOpen(name);
    this.#set(name, { ...key, publicKey, epoch: this.#epoch, round: key.round + 1 });
    if (!isAgain) this.#announce(name, publicKey, key.by);
  }

  /** Names a new key in the policy, so that everybody can check which one it is. */
  #announce(name: string, publicKey: PublicKey, by: Digest): void {
    const { publishers } = this.#ledger.state.policy;
    // Meanwhile, somebody may have got rights with a key that is being imported. They would be lost.
    if (publishers.some((one) => one.key === publicKey)) return this.#forget(name);
    const policy = withJointKey(this.#ledger.state.policy, { name, key: publicKey });
    this.#ledger.state = { ...this.#ledger.state, policy };
    this.#ledger.rise({ by, tree: "", changes: undefined, changesBytes: 0 });
    this.#ledger.events.push({ type: "joint-key", name, publicKey });
  }

  /** Lets the writers sign an update once more. */
  forgetSigned(body: Uint8Array): void {
    for (const key of this.#ledger.state.jointKeys.values())
      this.#signings.forgetOne(signingId(key, { kind: "update", body }));
  }

  /** Does what is due by the time. Called after all messages of a batch. */
  goOn(): void {
    const { jointKeys, signings } = this.#ledger.state;
    for (const [name, key] of jointKeys) {
      const { round, epoch } = key;
      // Its owner dealt it to writers that are no longer there.
      const isLost = round === 0 && epoch !== this.#epoch && this.#wasBrought(name);
      if (isLost) this.#forget(name);
      else if (round === 0 || epoch !== this.#epoch) this.#finishIfDue(name);
      else if (!this.#isCorrectable(key) && this.#ledger.get(stateKeys.jointBefore(name)))
        this.#keep(stateKeys.jointBefore(name), undefined);
    }
    if (signings.size > 0) this.#signings.expire();
  }

  #wasBrought(name: string): boolean {
    const stored = this.#ledger.get(stateKeys.jointNext(name));
    return stored !== undefined && decodeHandover(stored).dealings.has(0);
  }
}

/** Whether these writers, and no others, dealt the shares. */
function areDealers({ dealings }: Pick<Custody, "dealings">, dealers: readonly number[]): boolean {
  return dealings.size === dealers.length && dealers.every((place) => dealings.has(place));
}

/** The dealing of which a writer complains. */
function accusedIn(
  dealings: Custody["dealings"] | undefined,
  { says }: Of<"complains">,
): SignedJointWord | undefined {
  const dealt = dealings?.get(says.dealer);
  return dealt !== undefined && jointWordId(dealt) === says.dealing ? dealt : undefined;
}

/** Why nobody who may speak about a joint key said a word; `undefined` if somebody did. */
export function strangeness(
  word: SignedJointWord,
  at: Pick<MirrorConfig, "configuration" | "verifier" | "group"> & {
    readonly state: Pick<MirrorState, "jointKeys">;
    readonly get: MirrorView["get"];
  },
): string | undefined {
  const { configuration, verifier, group, get, state } = at;
  const { epoch, place, says, round } = word;
  const key = state.jointKeys.get(word.key);
  if (key === undefined || key.by !== word.made) return "NOT_PENDING";
  const isOfHolder = !["agrees", "complains"].includes(says.kind);
  if (round !== key.round && (isOfHolder || round !== key.round - 1)) return "OTHER_SHARE";
  const stored = isOfHolder ? get(stateKeys.jointNow(word.key)) : undefined;
  const speakers = stored === undefined ? signersOf(configuration) : decodeCustody(stored).holders;
  const by = speakers.keys[place - 1];
  if (by === undefined || epoch !== (stored === undefined ? configuration.epoch : key.epoch))
    return "OTHER_EPOCH";
  return isJointWordSigned(word, { by, verifier, group }) ? undefined : "BAD_SIGNATURE";
}

/** What each dealer dealt. */
export function dealtIn(
  dealings: ReadonlyMap<number, SignedJointWord>,
): ReadonlyMap<number, DealtNumber> {
  return new Map(
    [...dealings].map(([place, { says }]) => {
      assert(says.kind === "deals", "a dealing deals something");
      return [place, says];
    }),
  );
}

function isShareOf(
  { coefficients: [constant] }: DealtNumber,
  coefficients: readonly Uint8Array[],
  place: number,
): boolean {
  return (
    constant !== undefined && toHex(constant) === toHex(writeElement(shareAt(coefficients, place)))
  );
}
