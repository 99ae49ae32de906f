import {
  Author,
  assert,
  type Digest,
  defined,
  fromHex,
  hasRule,
  limits,
  type Steps,
} from "../../base/index.ts";
import type { EncodedElement } from "../../crypto/index.ts";
import { isCommitment } from "../../secret/index.ts";
import type { MirrorConfig } from "../execution.ts";
import { stateKeys } from "../keys.ts";
import type { Ledger } from "../ledger.ts";
import type { MirrorState } from "../state.ts";
import {
  attemptId,
  frostSignings,
  isSignatureShareValid,
  messageAttempt,
  type SigningAttempt,
} from "./attempt.ts";
import { encodeInvalidShareEvidence } from "./key-evidence.ts";
import { excludedWriters, onKeyFault } from "./key-offenders.ts";
import {
  type AttemptRecord,
  attemptsMax,
  decodeSignedCheckpoint,
  decodeSigning,
  encodeSignedCheckpoint,
  encodeSigning,
  type OpenSigning,
  type Signing,
  type ThresholdKey,
} from "./key-state.ts";
import {
  type KeyMessage,
  messagesMax,
  messagesToSign,
  type SignedThresholdMessage,
  type SigningPayload,
  signingId,
} from "./messages.ts";

/** How long a request and its signatures are kept. Order time, milliseconds. */
const retentionMs = 3_600_000;
/** How many attempts a writer may abandon. An honest writer can lose its nonces, but not indefinitely often. */
const abandonsMax = 3;
/** How far a request's timestamp may be ahead of order time, milliseconds. */
const aheadMs = 60_000;
/** The attempts of one request that protocol versions before 5 keep. */
const attemptsBeforeV5Max = 3;
/** Work of processing one signer's commitment for one message, in the units of `Steps`. */
const messageWork = 20;

/** An update that a threshold key signed, and the writers that took part. */
export interface ThresholdSignedUpdate {
  readonly body: Uint8Array;
  readonly signature: Uint8Array;
  readonly signers: readonly Author[];
}

interface SigningKey {
  readonly key: ThresholdKey;
  readonly coefficients: readonly EncodedElement[];
  readonly threshold: number;
}

const emptySigning: Omit<Signing, "payload"> = {
  waiting: new Map(),
  attempts: [],
  commitmentCounts: new Map(),
  abandonCounts: new Map(),
  faulty: new Set(),
  signatures: undefined,
};

/**
 * Coordinates FROST signing on the ledger of one batch. The total order fixes the signers and nonces of each attempt. A
 * signer sends fresh commitments with its signature shares. So if another signer fails, the rest start a new attempt
 * without needing a timeout (after ROAST, 2022).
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

  #save(id: Digest, open: OpenSigning, signing: Signing): void {
    this.#ledger.writes.set(stateKeys.signing(id), encodeSigning(signing));
    const isDone = signing.signatures !== undefined;
    const updated = { ...open, isDone, revision: open.revision + 1 };
    this.#setAll(new Map([...this.#ledger.state.signings, [id, updated]]));
  }

  #read(id: Digest): Signing {
    return decodeSigning(defined(this.#ledger.get(stateKeys.signing(id)), "an open request"));
  }

  #drop(shouldDrop: (signing: OpenSigning, id: Digest) => boolean): void {
    const { signings } = this.#ledger.state;
    const dropped = [...signings].filter(([id, signing]) => shouldDrop(signing, id));
    if (dropped.length === 0) return;
    for (const [id] of dropped) this.#ledger.writes.set(stateKeys.signing(id), undefined);
    const remaining = new Map(signings);
    for (const [id] of dropped) remaining.delete(id);
    this.#setAll(remaining);
  }

  /** Drops a key's unfinished requests, because its shares have changed. */
  forgetOpen(name: string): void {
    this.#drop(({ key, isDone }) => key === name && !isDone);
  }

  /** Drops all requests and signatures of a key. */
  forget(name: string): void {
    this.#drop(({ key }) => key === name);
    this.#ledger.writes.set(stateKeys.signedCheckpoint(name), undefined);
  }

  forgetOne(id: Digest): void {
    this.#drop((_, candidate) => candidate === id);
  }

  expire(): void {
    const { tsMs } = this.#ledger.state;
    this.#drop(({ sinceMs }) => sinceMs < tsMs - retentionMs);
  }

  /**
   * Whether a writer may open another request. Each writer has its own limit, and from protocol version 5 on one for
   * each key. Evicts the oldest finished request if needed.
   */
  #makeCapacity({ index, key: name }: KeyMessage<"asks">): boolean {
    const { state } = this.#ledger;
    const { signings, thresholdKeys } = state;
    const isPerKey = hasRule("robustSigning", state);
    const own = [...signings].filter(
      ([, { isDone, requester, key }]) =>
        !isDone && requester === index && (!isPerKey || key === name),
    );
    const shares = this.#config.configuration.members.length * (isPerKey ? thresholdKeys.size : 1);
    const ownMax = Math.min(limits.signingsPerWriterMax, Math.floor(limits.signingsMax / shares));
    if (own.length >= ownMax) return this.#evictAbandoned(own, index);
    if (signings.size < limits.signingsMax) return true;
    const [oldest] = [...signings].find(([, { isDone }]) => isDone) ?? [];
    if (oldest !== undefined) this.forgetOne(oldest);
    return oldest !== undefined;
  }

  /**
   * Nobody withdraws a request that is no longer wanted. One that is still wanted is made again. A writer cannot evict a
   * request whose attempts it has abandoned: that would reset its count.
   */
  #evictAbandoned(own: readonly (readonly [Digest, OpenSigning])[], index: number): boolean {
    const { state } = this.#ledger;
    if (!hasRule("robustSigning", state)) return false;
    const isEvictable = ([id, { sinceMs }]: readonly [Digest, OpenSigning]): boolean =>
      sinceMs <= state.tsMs - limits.signingAbandonedMs && !this.#read(id).abandonCounts.get(index);
    const [oldest] = own.find(isEvictable) ?? [];
    if (oldest !== undefined) this.forgetOne(oldest);
    return oldest !== undefined;
  }

  isExcluded({ key }: SigningKey, index: number): boolean {
    const committee = { configuration: this.#config.configuration, state: this.#ledger.state };
    return excludedWriters(key, committee).includes(index);
  }

  *onRequest(message: KeyMessage<"asks">, signingKey: SigningKey): Steps<string | undefined> {
    const { index, key: name, body } = message;
    const { payload, commitments } = body;
    if (!isWithinLimits(messagesToSign(payload), commitments, signingKey.threshold))
      return "MALFORMED_SHAPE";
    const id = signingId(signingKey.key, payload);
    const { signings, tsMs } = this.#ledger.state;
    // Within this window the request is still stored, so its sequence numbers prevent replays.
    if (body.atMs + retentionMs < tsMs || body.atMs > tsMs + aheadMs) return "KNOWN_SIGNATURE";
    const known = signings.get(id);
    if (known?.isDone === true) return "KNOWN_SIGNATURE";
    if (this.isExcluded(signingKey, index)) return "KNOWN_LIAR";
    if (known === undefined && !this.#makeCapacity(message)) return "BUSY";
    const before = known === undefined ? { ...emptySigning, payload } : this.#read(id);
    if ((before.commitmentCounts.get(index) ?? 0) !== body.sequence) return "KNOWN_SIGNATURE";
    const opened = { key: name, requester: index, sinceMs: tsMs, isDone: false, revision: 0 };
    return yield* this.#addCommitments([id, known ?? opened], before, {
      index,
      commitments,
      signingKey,
    });
  }

  /**
   * Adds a writer's fresh commitments to the waiting set, and begins an attempt once a threshold of writers is waiting.
   */
  *#addCommitments(
    [id, open]: readonly [Digest, OpenSigning],
    signing: Signing,
    options: {
      readonly index: number;
      readonly commitments: readonly Uint8Array[];
      signingKey: SigningKey;
    },
  ): Steps<string | undefined> {
    const { index, commitments, signingKey } = options;
    const lacksShares = ({ signers, responses }: AttemptRecord): boolean =>
      signers.has(index) && !responses.has(index);
    const abandoned = signing.attempts.filter(lacksShares).length;
    const abandonCount = (signing.abandonCounts.get(index) ?? 0) + abandoned;
    if (signing.faulty.has(index) || abandonCount > abandonsMax) return "KNOWN_LIAR";
    yield messageWork * commitments.length;
    if (!hasRule("robustSigning", this.#ledger.state) && !commitments.every(isCommitment))
      return "MALFORMED_SHAPE";
    const waiting = new Map([...signing.waiting, [index, commitments]]);
    const commitmentCounts = new Map([
      ...signing.commitmentCounts,
      [index, (signing.commitmentCounts.get(index) ?? 0) + 1],
    ]);
    const abandonCounts = new Map([...signing.abandonCounts, [index, abandonCount]]);
    // The attempts that this writer abandoned can never finish.
    const attempts = signing.attempts.filter((attempt) => !lacksShares(attempt));
    this.#save(
      id,
      open,
      this.#withAttempt(
        { ...signing, waiting, commitmentCounts, abandonCounts, attempts },
        signingKey.threshold,
      ),
    );
    return undefined;
  }

  /**
   * Begins an attempt with the first `threshold` waiting writers, if there are that many. No writer waits while an
   * attempt lacks its shares, so at most n − `threshold` + 1 attempts are open. If even those do not fit, the oldest
   * counts as abandoned: otherwise stallers could take turns forever.
   */
  #withAttempt(signing: Signing, threshold: number): Signing {
    const signers = new Map([...signing.waiting].slice(0, threshold));
    if (signers.size < threshold) return signing;
    const waiting = new Map([...signing.waiting].slice(threshold));
    const attempts = [...signing.attempts, { signers, responses: new Map() }];
    if (!hasRule("robustSigning", this.#ledger.state))
      return { ...signing, waiting, attempts: attempts.slice(-attemptsBeforeV5Max) };
    // Points are costly to decode. Only now has an honest writer asked too, so a faulty one cannot repeat this at will.
    const [invalid] = [...signers].find(([, own]) => !own.every(isCommitment)) ?? [];
    if (invalid !== undefined) return this.#withAttempt(withoutSigner(signing, invalid), threshold);
    const abandonCounts = new Map(signing.abandonCounts);
    for (const dropped of attempts.slice(0, -attemptsMax))
      for (const index of dropped.signers.keys())
        if (!dropped.responses.has(index))
          abandonCounts.set(index, (abandonCounts.get(index) ?? 0) + 1);
    return { ...signing, waiting, abandonCounts, attempts: attempts.slice(-attemptsMax) };
  }

  *onSignatureShares(
    message: KeyMessage<"signs">,
    signingKey: SigningKey,
  ): Steps<string | ThresholdSignedUpdate | undefined> {
    const { index, body } = message;
    const open = this.#ledger.state.signings.get(body.signing);
    if (open === undefined || open.isDone || open.key !== message.key) return "NOT_PENDING";
    const signing = this.#read(body.signing);
    const { payload, attempts } = signing;
    const position = attempts.findIndex(
      ({ signers }) => attemptId(buildAttempt(payload, signers, signingKey)) === body.attempt,
    );
    const found = attempts[position];
    if (found?.signers.has(index) !== true) return "NOT_PENDING";
    if (found.responses.has(index)) return "KNOWN_SIGNATURE";
    const attempt = buildAttempt(payload, found.signers, signingKey);
    if (body.signatureShares.length !== attempt.messages.length) return "MALFORMED_SHAPE";
    // The message is stored whole, so padding could fill the record.
    const isPadded = body.next.length > attempt.messages.length;
    if (isPadded && hasRule("robustSigning", this.#ledger.state)) return "MALFORMED_SHAPE";
    const responses = new Map([...found.responses, [index, message]]);
    const after = { ...signing, attempts: attempts.with(position, { ...found, responses }) };
    if (responses.size === found.signers.size) {
      yield messageWork * attempt.messages.length * responses.size;
      const signatures = aggregateSignatures(attempt, responses);
      const key = defined(signingKey.key.publicKey, "a key that signs");
      const areValid = signatures.every((signature, i) =>
        this.#config.verifier.verify(key, attempt.messages[i] ?? signature, signature),
      );
      if (areValid) return this.#finish([body.signing, open], { ...after, signatures }, attempt);
      const others = attempts.filter((other) => other !== found);
      this.#blame(
        [body.signing, open],
        { ...signing, attempts: others },
        { attempt, responses, signingKey },
      );
      return undefined;
    }
    this.#save(body.signing, open, after);
    if (body.next.length !== attempt.messages.length) return undefined;
    // Its signature shares count even if its fresh commitments are rejected.
    const updated = defined(this.#ledger.state.signings.get(body.signing), "an open request");
    yield* this.#addCommitments([body.signing, updated], after, {
      index,
      commitments: body.next,
      signingKey,
    });
    return undefined;
  }

  #finish(
    [id, open]: readonly [Digest, OpenSigning],
    { payload, signatures }: Signing,
    { signers }: SigningAttempt,
  ): ThresholdSignedUpdate | undefined {
    this.#save(id, open, { ...emptySigning, payload, signatures });
    const signature = defined(signatures?.[0], "a signature for each message");
    const { thresholdKeys: keys } = this.#ledger.state;
    const key = defined(keys.get(open.key), "the key that signed");
    if (payload.kind === "certificate") {
      const certified = { ...key, certificate: signature, revision: key.revision + 1 };
      const thresholdKeys = new Map([...keys, [open.key, certified]]);
      this.#ledger.state = { ...this.#ledger.state, thresholdKeys };
    }
    if (payload.kind === "checkpoint" && this.#isNewer(open.key, payload.size))
      this.#ledger.writes.set(
        stateKeys.signedCheckpoint(open.key),
        encodeSignedCheckpoint(payload, signature),
      );
    if (payload.kind !== "update") return undefined;
    const { body } = payload;
    return { body, signature, signers: [...signers.keys()].map((index) => Author(index - 1)) };
  }

  #isNewer(key: string, size: number): boolean {
    const stored = this.#ledger.get(stateKeys.signedCheckpoint(key));
    return stored === undefined || decodeSignedCheckpoint(stored).size < size;
  }

  /** Continues without the signers of invalid signature shares. Their signed messages are the evidence. */
  #blame(
    [id, open]: readonly [Digest, OpenSigning],
    signing: Signing,
    options: {
      readonly attempt: SigningAttempt;
      readonly responses: AttemptRecord["responses"];
      readonly signingKey: SigningKey;
    },
  ): void {
    const { attempt, responses, signingKey } = options;
    const liars = [...responses].flatMap(([index, message]) => {
      const invalidAt = findInvalidShare(attempt, message);
      if (invalidAt < 0) return [];
      const about = encodeInvalidShareEvidence(attempt, invalidAt);
      onKeyFault(this.#ledger, this.#config, { message, about, offender: message });
      return [index];
    });
    assert(liars.length > 0, "valid signature shares make a valid signature");
    const faulty = new Set([...signing.faulty, ...liars]);
    const waiting = new Map([...signing.waiting].filter(([index]) => !faulty.has(index)));
    const attempts = signing.attempts.filter(({ signers }) =>
      [...signers.keys()].every((index) => !faulty.has(index)),
    );
    this.#save(
      id,
      open,
      this.#withAttempt({ ...signing, faulty, waiting, attempts }, signingKey.threshold),
    );
  }
}

/** Bars a waiting writer from a request. */
function withoutSigner(signing: Signing, index: number): Signing {
  const waiting = new Map([...signing.waiting].filter(([other]) => other !== index));
  return { ...signing, waiting, faulty: new Set([...signing.faulty, index]) };
}

/** Whether a request is within the size limits and has one commitment for each message. */
function isWithinLimits(
  messages: readonly Uint8Array[],
  commitments: readonly Uint8Array[],
  threshold: number,
): boolean {
  const bytes = messages.reduce((sum, { length }) => sum + length, 0);
  const hasValidCount = messages.length > 0 && messages.length <= messagesPerRequestMax(threshold);
  return hasValidCount && bytes <= limits.signedBytesMax && commitments.length === messages.length;
}

/** The index of the first message whose signature share is invalid; −1 if there is none. */
function findInvalidShare(
  attempt: SigningAttempt,
  { index, body }: SignedThresholdMessage,
): number {
  const signatureShares = body.kind === "signs" ? body.signatureShares : [];
  return signatureShares.findIndex(
    (signatureShare, i) =>
      !isSignatureShareValid(messageAttempt(attempt, i), index, signatureShare),
  );
}

/**
 * The maximum number of messages in one request. It keeps a writer from computing for more than about 50 ms at a time.
 */
export function messagesPerRequestMax(threshold: number): number {
  return Math.min(messagesMax, Math.ceil(64 / threshold));
}

/** Builds the attempt of these signers for a request. */
export function buildAttempt(
  payload: SigningPayload,
  signers: SigningAttempt["signers"],
  { key, coefficients }: Pick<SigningKey, "key" | "coefficients">,
): SigningAttempt {
  const publicKey = fromHex(defined(key.publicKey, "a key that signs"));
  return { publicKey, messages: messagesToSign(payload), signers, coefficients };
}

function aggregateSignatures(
  attempt: SigningAttempt,
  responses: AttemptRecord["responses"],
): readonly Uint8Array[] {
  return frostSignings(attempt).map((signature, i) =>
    signature.aggregate(
      [...responses.values()].map(({ body }) =>
        defined(
          body.kind === "signs" ? body.signatureShares[i] : undefined,
          "a signature share for each message",
        ),
      ),
    ),
  );
}
