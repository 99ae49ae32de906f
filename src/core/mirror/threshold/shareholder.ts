import { BoundedMap, type Digest, defined, toHex } from "../../base/index.ts";
import { type Nonces, newNonces } from "../../secret/index.ts";
import { stateKeys } from "../keys.ts";
import type { MirrorState } from "../state.ts";
import { type Attempt, attemptId, signaturesIn } from "./attempt.ts";
import {
  type Holder,
  holderAmong,
  type KeyContext,
  KeyDealer,
  type Send,
  type WriterSecrets,
} from "./key-dealer.ts";
import { type KeyView, sharingsOf } from "./key-sessions.ts";
import { decodeSigning, type Signing } from "./key-state.ts";
import { type JointSaying, messagesOf, signingId, signJointWord, type Wanted } from "./messages.ts";
import { RegistryWait } from "./registry-wait.ts";
import { attemptOf } from "./signings.ts";

/** Something that a joint key should sign. */
export interface Want {
  /** Name of the key. */
  readonly key: string;
  readonly wanted: Wanted;
}

/** What a holder looks at. */
export interface JointView extends KeyView {
  readonly state: KeyView["state"] &
    Pick<MirrorState, "jointKeys" | "signings" | "tsMs" | "convicted">;
}

/** A threshold key, with all that signing needs of the state. */
type SigningContext = KeyContext & { readonly view: JointView };

/** Returns the signatures that a joint key made, one for each message; `undefined` until they are there. */
export function signaturesFor(
  { key, wanted }: Want,
  { get, state }: Pick<JointView, "get" | "state">,
): readonly Uint8Array[] | undefined {
  const of = state.jointKeys.get(key);
  const stored = of && get(stateKeys.signing(signingId(of, wanted)));
  return stored && decodeSigning(stored).signatures;
}

/** A holder with what it signs with. */
interface OwnShare extends Holder {
  readonly epoch: number;
  readonly share: bigint;
  readonly coefficients: readonly Uint8Array[];
}

/**
 * A writer's part in joint keys: from what is ordered so far, it tells what this writer has to say. Nonces exist only in
 * memory, and are gone once they are used, or when the host ends: no copy of a disk has any.
 */
export class JointHolder {
  readonly #secrets: WriterSecrets;
  readonly #dealer: KeyDealer;
  readonly #registry = new RegistryWait();
  /** Unused nonces, keyed by their first commitment. An entry is deleted when its nonces are used. */
  readonly #nonces = new BoundedMap<string, readonly Nonces[]>(noncesMax, "oldest");
  /**
   * Pending messages by name. Each keeps its bytes until it is ordered; `undefined` if there was nothing to send.
   * Bound: one look: a word for each key and each request of this writer.
   */
  #due = new Map<string, Uint8Array | undefined>();
  /** The same at the previous call. Bound: the words of the last look. */
  #before: ReadonlyMap<string, Uint8Array | undefined> = new Map();
  #finishesAtMs = Number.POSITIVE_INFINITY;
  /** Bound: one per joint key. */
  #overdue: string[] = [];
  #isPatient = false;
  #nowMs = 0;
  /**
   * Later attempts, by when this writer saw them first. Bound: one per attempt of this writer; removed after a minute.
   */
  readonly #seen = new Map<string, number>();

  constructor(secrets: WriterSecrets) {
    this.#secrets = secrets;
    this.#dealer = new KeyDealer(secrets);
  }

  /**
   * Returns what this writer has to say now, by what it is for. `wants`: all that it wants signed. `nowMs`: any clock; if it
   * is left out, this writer is never patient.
   */
  look(
    view: JointView,
    wants: readonly Want[],
    nowMs: number = Number.POSITIVE_INFINITY,
  ): ReadonlyMap<string, Uint8Array> {
    this.#nowMs = nowMs;
    for (const [what, atMs] of this.#seen) if (atMs < nowMs - forgottenMs) this.#seen.delete(what);
    this.#before = this.#due;
    this.#due = new Map();
    this.#finishesAtMs = Number.POSITIVE_INFINITY;
    this.#overdue = [];
    this.#isPatient = this.#registry.isWaiting(view, nowMs);
    const mayDeal = !this.#isPatient;
    let count = 0;
    const say: Send = (what, build) => {
      if (this.#before.has(what)) this.#due.set(what, this.#before.get(what));
      // The rest follows soon: each new word takes some fifty milliseconds to compute.
      else if (++count > newWordsMax && nowMs !== Number.POSITIVE_INFINITY) this.#isPatient = true;
      else this.#due.set(what, build());
    };
    for (const [name, key] of view.state.jointKeys) {
      const context = { name, key, view, ...sharingsOf(name, view) };
      // The store may be a moment behind the state.
      if (key.round > 0 && context.current?.epoch !== key.epoch) continue;
      const atMs = this.#dealer.poll(context, say, mayDeal);
      if (atMs > view.state.tsMs) this.#finishesAtMs = Math.min(this.#finishesAtMs, atMs);
      else this.#overdue.push(`${key.by} ${key.round} ${atMs}`);
      const own = wants.filter((want) => want.key === name);
      this.#sign(context, own, say);
    }
    return new Map([...this.#due].flatMap(([what, body]) => (body ? [[what, body]] : [])));
  }

  /** Order time at which a DKG session finishes if any message is ordered then; infinity if none waits for that. */
  get finishesAtMs(): number {
    return this.#finishesAtMs;
  }

  /**
   * Names the DKG sessions whose time has passed, and that have not finished. Empty commits advance the time, but only a
   * batch with a message finishes a session.
   */
  get overdue(): readonly string[] {
    return this.#overdue;
  }

  /** Whether it has more to say, or gives others a moment to finish, and must look again soon. */
  get isPatient(): boolean {
    return this.#isPatient;
  }

  #word({ name, key }: SigningContext, by: OwnShare, says: JointSaying): Uint8Array {
    const word = {
      key: name,
      made: key.by,
      round: key.round,
      epoch: by.epoch,
      place: by.place,
      says,
    };
    return signJointWord(word, by.key.signer, this.#secrets.group);
  }

  /** Asks for signatures, and gives this holder's parts of those that it asked for. */
  #sign(of: SigningContext, wants: readonly Want[], say: Send): void {
    const { key, current: now, view } = of;
    if (now === undefined || key.epoch !== view.configuration.epoch || wants.length === 0) return;
    const own = holderAmong(now.holders.keys, this.#secrets);
    const share = this.#dealer.shareIn(now)?.share;
    if (own === undefined || share === undefined) return;
    const signer = { ...own, epoch: key.epoch, share, coefficients: now.coefficients };
    for (const { wanted } of wants) this.#signOne(of, wanted, { signer, say });
  }

  #signOne(
    of: SigningContext,
    wanted: Wanted,
    { signer, say }: { readonly signer: OwnShare; readonly say: Send },
  ): void {
    const id = signingId(of.key, wanted);
    const stored = of.view.get(stateKeys.signing(id));
    const signing = stored && decodeSigning(stored);
    if (signing?.signatures !== undefined) return;
    if (signing !== undefined && this.#takesPart(of, { id, signing, signer, say })) return;
    const turn = signing?.turns.get(signer.place) ?? 0;
    const atMs = of.view.state.tsMs;
    // It counts for a while only, and is said in other words then.
    say(`ask ${id} ${of.key.round} ${turn} ${Math.floor(atMs / renewedMs)}`, () => {
      const commitments = this.#commit(messagesOf(wanted).length, signer.share);
      return this.#word(of, signer, { kind: "asks", wanted, turn, atMs, commitments });
    });
  }

  /**
   * Gives this holder's parts where it takes part in an attempt, and still has the nonces. Returns false if it neither does
   * so nor waits for an attempt.
   */
  #takesPart(
    of: SigningContext,
    by: { readonly id: Digest; readonly signing: Signing; signer: OwnShare; readonly say: Send },
  ): boolean {
    const { id, signing, signer, say } = by;
    const { place, coefficients } = signer;
    const waits = signing.waiting.get(place);
    let isBusy = waits !== undefined && this.#nonces.has(nameOf(waits));
    for (const { signers, words } of signing.attempts) {
      const commitments = signers.get(place);
      if (commitments === undefined || words.has(place)) continue;
      const attempt = attemptOf(signing.wanted, signers, { key: of.key, coefficients });
      const what = `sign ${attemptId(attempt)}`;
      if (!this.#nonces.has(nameOf(commitments)) && !this.#before.has(what)) continue;
      isBusy = true;
      if (signing.attempts[0]?.signers !== signers && !this.#isDue(what)) continue;
      say(what, () => {
        const says = this.#partsOf(attempt, commitments, signer);
        return this.#word(of, signer, { kind: "signs", signing: id, ...says });
      });
    }
    return isBusy;
  }

  /** Whether the attempts before this one had their time. Mostly they succeed, and this one is not needed. */
  #isDue(what: string): boolean {
    const seenMs = this.#seen.get(what) ?? this.#nowMs;
    this.#seen.set(what, seenMs);
    const isDue = this.#nowMs >= seenMs + timeoutMs || this.#nowMs === Number.POSITIVE_INFINITY;
    this.#isPatient ||= !isDue;
    return isDue;
  }

  #partsOf(
    attempt: Attempt,
    commitments: readonly Uint8Array[],
    { place, share }: OwnShare,
  ): Omit<Extract<JointSaying, { kind: "signs" }>, "kind" | "signing"> {
    const nonces = defined(this.#nonces.get(nameOf(commitments)), "unused nonces");
    // They are gone before anybody sees what was made with them.
    this.#nonces.delete(nameOf(commitments));
    const parts = signaturesIn(attempt).map((one, i) =>
      one.part(place, share, defined(nonces[i], "nonces for each message")),
    );
    return { attempt: attemptId(attempt), parts, next: this.#commit(parts.length, share) };
  }

  /** Makes nonces for some messages, and returns the commitments to them. */
  #commit(messages: number, share: bigint): readonly Uint8Array[] {
    const made = Array.from({ length: messages }, () => newNonces(share, this.#secrets.random));
    const commitments = made.map(({ commitment }) => commitment);
    this.#nonces.set(
      nameOf(commitments),
      made.map(({ nonces }) => nonces),
    );
    return commitments;
  }
}

/** Time for an attempt until a writer takes part in the next one, and until it forgets both, milliseconds. */
const [timeoutMs, forgottenMs] = [100, 60_000];
/** New words in one look. */
const newWordsMax = 2;
/** Time after which it asks in other words, milliseconds. */
const renewedMs = 600_000;
/** Requests whose nonces are remembered. */
const noncesMax = 4096;

const nameOf = ([first]: readonly Uint8Array[]): string => toHex(first ?? new Uint8Array(0));
