import {
  Author,
  assert,
  type Digest,
  defined,
  fromHex,
  limits,
  type Steps,
} from "../../base/index.ts";
import { isCommitment } from "../../secret/index.ts";
import type { MirrorConfig } from "../execution.ts";
import { stateKeys } from "../keys.ts";
import type { Ledger } from "../ledger.ts";
import type { MirrorState } from "../state.ts";
import { type Attempt, attemptId, isRightPart, partOf, signaturesIn } from "./attempt.ts";
import { encodeWrongPart } from "./key-evidence.ts";
import {
  decodeSignedCheckpoint,
  decodeSigning,
  encodeSignedCheckpoint,
  encodeSigning,
  type JointKey,
  type OpenSigning,
  type Signers,
  type Signing,
} from "./key-state.ts";
import {
  type KeyMessage,
  messagesMax,
  messagesOf,
  type SignedJointWord,
  signingId,
  type Wanted,
} from "./messages.ts";

/** Order time for which a request and its signatures are kept, milliseconds. */
const keptMs = 3_600_000;
/** How often a writer can leave an attempt without its part. It may lose its nonces, but not for ever. */
const debtsMax = 3;
/** How far a writer may be ahead of the order's time, milliseconds. */
const aheadMs = 60_000;
/** Attempts at one request that may still succeed. Whoever is in an older one has given its part since, or failed. */
const attemptsMax = 3;
/** Work of using one message's commitments of one signer, in the units of `Steps`. */
const messageWork = 20;

/** An update that the writers signed themselves, and who did. */
export interface SignedTogether {
  readonly body: Uint8Array;
  readonly signature: Uint8Array;
  readonly signers: readonly Author[];
}

interface Around {
  readonly key: JointKey;
  readonly coefficients: readonly Uint8Array[];
  readonly needs: number;
}

const nothing: Omit<Signing, "wanted"> = {
  waiting: new Map(),
  attempts: [],
  turns: new Map(),
  debts: new Map(),
  liars: new Set(),
  signatures: undefined,
};

/**
 * Requests for signatures by a joint key. The order fixes who signs together, and with which nonces. Whoever gave its part
 * waits with new ones: if another one does not, the others need no time limit to go on without it (after ROAST, 2022).
 */
export class Signings {
  readonly #ledger: Ledger;
  readonly #config: MirrorConfig;

  constructor(ledger: Ledger, config: MirrorConfig) {
    this.#ledger = ledger;
    this.#config = config;
  }

  #setAll(signings: MirrorState["signings"]): void {
    assert(signings.size <= limits.signingsMax, "requests keep within their bound");
    this.#ledger.state = { ...this.#ledger.state, signings };
  }

  #keep(id: Digest, open: OpenSigning, signing: Signing): void {
    this.#ledger.writes.set(stateKeys.signing(id), encodeSigning(signing));
    const isDone = signing.signatures !== undefined;
    const now = { ...open, isDone, words: open.words + 1 };
    this.#setAll(new Map([...this.#ledger.state.signings, [id, now]]));
  }

  #read(id: Digest): Signing {
    return decodeSigning(defined(this.#ledger.get(stateKeys.signing(id)), "an open request"));
  }

  #drop(isGone: (signing: OpenSigning, id: Digest) => boolean): void {
    const { signings } = this.#ledger.state;
    const gone = [...signings].filter(([id, one]) => isGone(one, id));
    if (gone.length === 0) return;
    for (const [id] of gone) this.#ledger.writes.set(stateKeys.signing(id), undefined);
    const left = new Map(signings);
    for (const [id] of gone) left.delete(id);
    this.#setAll(left);
  }

  /** Forgets what is asked of a key: other writers have its shares now. */
  forgetOpen(name: string): void {
    this.#drop(({ key, isDone }) => key === name && !isDone);
  }

  /** Forgets all that a key has signed. */
  forget(name: string): void {
    this.#drop(({ key }) => key === name);
    this.#ledger.writes.set(stateKeys.signedCheckpoint(name), undefined);
  }

  forgetOne(id: Digest): void {
    this.#drop((_, one) => one === id);
  }

  expire(): void {
    const { tsMs } = this.#ledger.state;
    this.#drop(({ sinceMs }) => sinceMs < tsMs - keptMs);
  }

  /** Whether a writer may begin one more request. Each has its own room. */
  #hasRoom(place: number): boolean {
    const { signings } = this.#ledger.state;
    const open = [...signings.values()].filter(({ isDone }) => !isDone);
    if (open.filter(({ by }) => by === place).length >= limits.signingsPerWriterMax) return false;
    if (signings.size < limits.signingsMax) return true;
    const [oldest] = [...signings].find(([, { isDone }]) => isDone) ?? [];
    if (oldest !== undefined) this.forgetOne(oldest);
    return oldest !== undefined;
  }

  *onAsks(word: KeyMessage<"asks">, of: Around): Steps<string | undefined> {
    const { place, key: name, says } = word;
    const { wanted, commitments } = says;
    if (!isFit(messagesOf(wanted), commitments, of.needs)) return "MALFORMED_SHAPE";
    const id = signingId(of.key, wanted);
    const { signings, tsMs, convicted } = this.#ledger.state;
    // Until then, the request is known, and each turn counts once.
    if (says.atMs + keptMs < tsMs || says.atMs > tsMs + aheadMs) return "KNOWN_SIGNATURE";
    const known = signings.get(id);
    if (known?.isDone === true) return "KNOWN_SIGNATURE";
    if (convicted.has(Author(place - 1))) return "KNOWN_LIAR";
    if (known === undefined && !this.#hasRoom(place)) return "BUSY";
    const before = known === undefined ? { ...nothing, wanted } : this.#read(id);
    if ((before.turns.get(place) ?? 0) !== says.turn) return "KNOWN_SIGNATURE";
    const begun = { key: name, by: place, sinceMs: tsMs, isDone: false, words: 0 };
    return yield* this.#wait([id, known ?? begun], before, { place, commitments, of });
  }

  /** Lets a writer wait with new commitments, and begins an attempt if enough do. */
  *#wait(
    [id, open]: readonly [Digest, OpenSigning],
    signing: Signing,
    by: { readonly place: number; readonly commitments: readonly Uint8Array[]; of: Around },
  ): Steps<string | undefined> {
    const { place, commitments, of } = by;
    const isOwing = ({ signers, words }: Signers): boolean =>
      signers.has(place) && !words.has(place);
    const left = signing.attempts.filter(isOwing).length;
    const debt = (signing.debts.get(place) ?? 0) + left;
    if (signing.liars.has(place) || debt > debtsMax) return "KNOWN_LIAR";
    yield messageWork * commitments.length;
    if (!commitments.every(isCommitment)) return "MALFORMED_SHAPE";
    const waiting = new Map([...signing.waiting, [place, commitments]]);
    const turns = new Map([...signing.turns, [place, (signing.turns.get(place) ?? 0) + 1]]);
    const debts = new Map([...signing.debts, [place, debt]]);
    // Nobody can finish what it left.
    const attempts = signing.attempts.filter((attempt) => !isOwing(attempt));
    this.#keep(id, open, withAttempt({ ...signing, waiting, turns, debts, attempts }, of.needs));
    return undefined;
  }

  *onSigns(word: KeyMessage<"signs">, of: Around): Steps<string | SignedTogether | undefined> {
    const { place, says } = word;
    const open = this.#ledger.state.signings.get(says.signing);
    if (open === undefined || open.isDone || open.key !== word.key) return "NOT_PENDING";
    const signing = this.#read(says.signing);
    const { wanted, attempts } = signing;
    const number = attempts.findIndex(
      ({ signers }) => attemptId(attemptOf(wanted, signers, of)) === says.attempt,
    );
    const found = attempts[number];
    if (found?.signers.has(place) !== true) return "NOT_PENDING";
    if (found.words.has(place)) return "KNOWN_SIGNATURE";
    const attempt = attemptOf(wanted, found.signers, of);
    if (says.parts.length !== attempt.messages.length) return "MALFORMED_SHAPE";
    const words = new Map([...found.words, [place, word]]);
    const after = { ...signing, attempts: attempts.with(number, { ...found, words }) };
    if (words.size === found.signers.size) {
      yield messageWork * attempt.messages.length * words.size;
      const signatures = joined(attempt, words);
      const key = defined(of.key.publicKey, "a key that signs");
      const areRight = signatures.every((signature, i) =>
        this.#config.verifier.verify(key, attempt.messages[i] ?? signature, signature),
      );
      if (areRight) return this.#finish([says.signing, open], { ...after, signatures }, attempt);
      const others = attempts.filter((one) => one !== found);
      this.#blame([says.signing, open], { ...signing, attempts: others }, { attempt, words, of });
      return undefined;
    }
    this.#keep(says.signing, open, after);
    if (says.next.length !== attempt.messages.length) return undefined;
    // Whatever is wrong with its commitments, its parts count.
    const now = defined(this.#ledger.state.signings.get(says.signing), "an open request");
    yield* this.#wait([says.signing, now], after, { place, commitments: says.next, of });
    return undefined;
  }

  #finish(
    [id, open]: readonly [Digest, OpenSigning],
    { wanted, signatures }: Signing,
    { signers }: Attempt,
  ): SignedTogether | undefined {
    this.#keep(id, open, { ...nothing, wanted, signatures });
    const signature = defined(signatures?.[0], "a signature for each message");
    const { jointKeys } = this.#ledger.state;
    const key = defined(jointKeys.get(open.key), "the key that signed");
    if (wanted.kind === "certificate") {
      const certified = { ...key, certificate: signature, words: key.words + 1 };
      const all = new Map([...jointKeys, [open.key, certified]]);
      this.#ledger.state = { ...this.#ledger.state, jointKeys: all };
    }
    if (wanted.kind === "checkpoint" && this.#isNewer(open.key, wanted.size))
      this.#ledger.writes.set(
        stateKeys.signedCheckpoint(open.key),
        encodeSignedCheckpoint(wanted, signature),
      );
    if (wanted.kind !== "update") return undefined;
    const { body } = wanted;
    return { body, signature, signers: [...signers.keys()].map((place) => Author(place - 1)) };
  }

  #isNewer(key: string, size: number): boolean {
    const stored = this.#ledger.get(stateKeys.signedCheckpoint(key));
    return stored === undefined || decodeSignedCheckpoint(stored).size < size;
  }

  /** Goes on without whoever gave a wrong part. Its signed word is the evidence. */
  #blame(
    [id, open]: readonly [Digest, OpenSigning],
    signing: Signing,
    by: { readonly attempt: Attempt; readonly words: Signers["words"]; readonly of: Around },
  ): void {
    const { attempt, words, of } = by;
    const liars = new Set(signing.liars);
    for (const [place, word] of words) {
      const wrong = wrongPart(attempt, word);
      if (wrong < 0) continue;
      liars.add(place);
      this.#ledger.events.push({
        type: "false-part",
        word,
        about: encodeWrongPart(attempt, wrong),
      });
    }
    assert(liars.size > signing.liars.size, "right parts make a valid signature");
    const waiting = new Map([...signing.waiting].filter(([place]) => !liars.has(place)));
    const attempts = signing.attempts.filter(({ signers }) =>
      [...signers.keys()].every((place) => !liars.has(place)),
    );
    this.#keep(id, open, withAttempt({ ...signing, liars, waiting, attempts }, of.needs));
  }
}

/** Whether a request keeps within its bounds. */
function isFit(
  messages: readonly Uint8Array[],
  commitments: readonly Uint8Array[],
  needs: number,
): boolean {
  const bytes = messages.reduce((sum, { length }) => sum + length, 0);
  const isSome = messages.length > 0 && messages.length <= messagesAtOnce(needs);
  return isSome && bytes <= limits.signedBytesMax && commitments.length === messages.length;
}

/** Number of the first message for which a signer gave a wrong part; −1 if there is none. */
function wrongPart(attempt: Attempt, { place, says }: SignedJointWord): number {
  const parts = says.kind === "signs" ? says.parts : [];
  return parts.findIndex((part, i) => !isRightPart(partOf(attempt, i), place, part));
}

/** Most messages in one request, so that no writer computes for longer than some fifty milliseconds without a pause. */
export function messagesAtOnce(needs: number): number {
  return Math.min(messagesMax, Math.ceil(64 / needs));
}

/** Begins an attempt with the first of those who wait, if they are enough. */
function withAttempt(signing: Signing, needs: number): Signing {
  const signers = new Map([...signing.waiting].slice(0, needs));
  if (signers.size < needs) return signing;
  const waiting = new Map([...signing.waiting].slice(needs));
  const attempts = [...signing.attempts, { signers, words: new Map() }].slice(-attemptsMax);
  return { ...signing, waiting, attempts };
}

/** An attempt at a request, as its signers name it. */
export function attemptOf(
  wanted: Wanted,
  signers: Attempt["signers"],
  { key, coefficients }: Pick<Around, "key" | "coefficients">,
): Attempt {
  const publicKey = fromHex(defined(key.publicKey, "a key that signs"));
  return { publicKey, messages: messagesOf(wanted), signers, coefficients };
}

function joined(attempt: Attempt, words: Signers["words"]): readonly Uint8Array[] {
  return signaturesIn(attempt).map((signature, i) =>
    signature.join(
      [...words.values()].map(({ says }) =>
        defined(says.kind === "signs" ? says.parts[i] : undefined, "a part for each message"),
      ),
    ),
  );
}
