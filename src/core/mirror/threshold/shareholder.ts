import { BoundedMap, type Digest, defined, toHex } from "../../base/index.ts";
import type { EncodedElement } from "../../crypto/index.ts";
import { type Nonces, newNonces } from "../../secret/index.ts";
import { stateKeys } from "../keys.ts";
import type { MirrorState } from "../state.ts";
import { attemptId, frostSignings, type SigningAttempt } from "./attempt.ts";
import {
  findHolder,
  type Holder,
  type KeyContext,
  KeyDealer,
  type Send,
  type WriterSecrets,
} from "./key-dealer.ts";
import { type KeyView, readSharings } from "./key-sessions.ts";
import { decodeSigning, type Signing } from "./key-state.ts";
import {
  messagesToSign,
  type SigningPayload,
  signingId,
  signThresholdMessage,
  type ThresholdMessageBody,
} from "./messages.ts";
import { RegistryWait } from "./registry-wait.ts";
import { buildAttempt } from "./signings.ts";

/** A payload that a threshold key should sign. */
export interface SigningRequest {
  /** Name of the key. */
  readonly key: string;
  readonly payload: SigningPayload;
}

/** The replicated state that a shareholder reads. */
export interface ShareholderView extends KeyView {
  readonly state: KeyView["state"] &
    Pick<MirrorState, "thresholdKeys" | "signings" | "tsMs" | "convicted">;
}

/** A threshold key, with the state that signing needs. */
type SigningContext = KeyContext & { readonly view: ShareholderView };

/** Returns a threshold key's signatures for a request, one for each message; `undefined` until signing has finished. */
export function signaturesFor(
  { key, payload }: SigningRequest,
  { get, state }: Pick<ShareholderView, "get" | "state">,
): readonly Uint8Array[] | undefined {
  const thresholdKey = state.thresholdKeys.get(key);
  const stored = thresholdKey && get(stateKeys.signing(signingId(thresholdKey, payload)));
  return stored && decodeSigning(stored).signatures;
}

/** A holder with its secret share and the key's VSS commitments. */
interface OwnShare extends Holder {
  readonly epoch: number;
  readonly share: bigint;
  readonly coefficients: readonly EncodedElement[];
}

/**
 * A writer's side of the threshold-key protocols: DKG, resharing and FROST signing. It derives the messages that this
 * writer must send from the replicated state. Nonces exist only in memory, until they are used or the host stops, so no
 * copy of a disk contains any.
 */
export class Shareholder {
  readonly #secrets: WriterSecrets;
  readonly #dealer: KeyDealer;
  readonly #registry = new RegistryWait();
  /** Unused nonces, keyed by their first commitment. An entry is deleted when its nonces are used. */
  readonly #nonces = new BoundedMap<string, readonly Nonces[]>(noncesMax, "oldest");
  /**
   * Pending messages by name. Each keeps its bytes until it is ordered; `undefined` if there was nothing to send.
   * Bound: rebuilt by each poll, with the messages for each key and each request of this writer.
   */
  #pending = new Map<string, Uint8Array | undefined>();
  /** The pending messages of the previous poll. Bound: as `#pending`. */
  #previous: ReadonlyMap<string, Uint8Array | undefined> = new Map();
  #finishesAtMs = Number.POSITIVE_INFINITY;
  /** Bound: one entry per threshold key. */
  #overdue: string[] = [];
  #hasDeferredWork = false;
  #nowMs = 0;
  /**
   * When this writer first saw each attempt that is not a request's first. Bound: one entry per attempt of this writer,
   * removed after a minute.
   */
  readonly #firstSeenMs = new Map<string, number>();

  constructor(secrets: WriterSecrets) {
    this.#secrets = secrets;
    this.#dealer = new KeyDealer(secrets);
  }

  /**
   * Returns the messages that this writer must send now, by name. `requests` is everything that it wants signed.
   * `nowMs` comes from any clock; without it, no message is deferred.
   */
  poll(
    view: ShareholderView,
    requests: readonly SigningRequest[],
    nowMs: number = Number.POSITIVE_INFINITY,
  ): ReadonlyMap<string, Uint8Array> {
    this.#nowMs = nowMs;
    for (const [name, atMs] of this.#firstSeenMs)
      if (atMs < nowMs - attemptMemoryMs) this.#firstSeenMs.delete(name);
    this.#previous = this.#pending;
    this.#pending = new Map();
    this.#finishesAtMs = Number.POSITIVE_INFINITY;
    this.#overdue = [];
    this.#hasDeferredWork = this.#registry.isWaiting(view, nowMs);
    const mayDeal = !this.#hasDeferredWork;
    let count = 0;
    const send: Send = (name, build) => {
      if (this.#previous.has(name)) this.#pending.set(name, this.#previous.get(name));
      // Defer the rest to the next poll: each new message takes about 50 ms to compute.
      else if (++count > newMessagesMax && nowMs !== Number.POSITIVE_INFINITY)
        this.#hasDeferredWork = true;
      else this.#pending.set(name, build());
    };
    for (const [name, key] of view.state.thresholdKeys) {
      const context = { name, key, view, ...readSharings(name, view) };
      // The store may be a moment behind the state.
      if (key.round > 0 && context.current?.epoch !== key.epoch) continue;
      const atMs = this.#dealer.poll(context, send, mayDeal);
      if (atMs > view.state.tsMs) this.#finishesAtMs = Math.min(this.#finishesAtMs, atMs);
      else this.#overdue.push(`${key.changeId} ${key.round} ${atMs}`);
      const own = requests.filter((request) => request.key === name);
      this.#sign(context, own, send);
    }
    return new Map([...this.#pending].flatMap(([name, body]) => (body ? [[name, body]] : [])));
  }

  /** The order time from which any ordered message finishes a DKG session; infinity if no session waits for that. */
  get finishesAtMs(): number {
    return this.#finishesAtMs;
  }

  /**
   * Identifies the DKG sessions that are past their finishing time. Empty commits advance the time, but only a batch
   * with a message finishes a session.
   */
  get overdue(): readonly string[] {
    return this.#overdue;
  }

  /** Whether the last poll deferred a message, so that the caller must poll again soon. */
  get hasDeferredWork(): boolean {
    return this.#hasDeferredWork;
  }

  #signMessage(
    { name, key }: SigningContext,
    signer: OwnShare,
    body: ThresholdMessageBody,
  ): Uint8Array {
    const message = {
      key: name,
      changeId: key.changeId,
      round: key.round,
      epoch: signer.epoch,
      index: signer.index,
      body,
    };
    return signThresholdMessage(message, signer.key.signer, this.#secrets.group);
  }

  /** Requests signatures, and sends this holder's signature shares for the requests that it made. */
  #sign(context: SigningContext, requests: readonly SigningRequest[], send: Send): void {
    const { key, current, view } = context;
    if (current === undefined || key.epoch !== view.configuration.epoch || requests.length === 0)
      return;
    const own = findHolder(current.holders.keys, this.#secrets);
    const share = this.#dealer.shareIn(current)?.share;
    if (own === undefined || share === undefined) return;
    const signer = { ...own, epoch: key.epoch, share, coefficients: current.coefficients };
    for (const { payload } of requests) this.#signOne(context, payload, { signer, say: send });
  }

  #signOne(
    context: SigningContext,
    payload: SigningPayload,
    { signer, say: send }: { readonly signer: OwnShare; readonly say: Send },
  ): void {
    const id = signingId(context.key, payload);
    const stored = context.view.get(stateKeys.signing(id));
    const signing = stored && decodeSigning(stored);
    if (signing?.signatures !== undefined) return;
    if (
      signing !== undefined &&
      this.#continueAttempts(context, { id, signing, signer, say: send })
    )
      return;
    const sequence = signing?.commitmentCounts.get(signer.index) ?? 0;
    const atMs = context.view.state.tsMs;
    // A request expires, so its name changes periodically, and a fresh one is sent.
    send(
      `ask ${id} ${context.key.round} ${sequence} ${Math.floor(atMs / requestRenewalMs)}`,
      () => {
        const commitments = this.#commit(messagesToSign(payload).length, signer.share);
        return this.#signMessage(context, signer, {
          kind: "asks",
          payload,
          sequence,
          atMs,
          commitments,
        });
      },
    );
  }

  /**
   * Sends this holder's signature shares for each attempt that includes it and whose nonces it still has. Returns false
   * if it is in no such attempt and is not waiting for one.
   */
  #continueAttempts(
    context: SigningContext,
    options: {
      readonly id: Digest;
      readonly signing: Signing;
      signer: OwnShare;
      readonly say: Send;
    },
  ): boolean {
    const { id, signing, signer, say: send } = options;
    const { index, coefficients } = signer;
    const waitingCommitments = signing.waiting.get(index);
    let isBusy = waitingCommitments !== undefined && this.#nonces.has(nonceKey(waitingCommitments));
    for (const { signers, responses } of signing.attempts) {
      const commitments = signers.get(index);
      if (commitments === undefined || responses.has(index)) continue;
      const attempt = buildAttempt(signing.payload, signers, { key: context.key, coefficients });
      const messageName = `sign ${attemptId(attempt)}`;
      if (!this.#nonces.has(nonceKey(commitments)) && !this.#previous.has(messageName)) continue;
      isBusy = true;
      if (signing.attempts[0]?.signers !== signers && !this.#isDue(messageName)) continue;
      send(messageName, () => {
        const body = this.#signShares(attempt, commitments, signer);
        return this.#signMessage(context, signer, { kind: "signs", signing: id, ...body });
      });
    }
    return isBusy;
  }

  /** Whether the earlier attempts have timed out. They usually succeed, and then this one is not needed. */
  #isDue(name: string): boolean {
    const seenMs = this.#firstSeenMs.get(name) ?? this.#nowMs;
    this.#firstSeenMs.set(name, seenMs);
    const isDue =
      this.#nowMs >= seenMs + attemptTimeoutMs || this.#nowMs === Number.POSITIVE_INFINITY;
    this.#hasDeferredWork ||= !isDue;
    return isDue;
  }

  #signShares(
    attempt: SigningAttempt,
    commitments: readonly Uint8Array[],
    { index, share }: OwnShare,
  ): Omit<Extract<ThresholdMessageBody, { kind: "signs" }>, "kind" | "signing"> {
    const nonces = defined(this.#nonces.get(nonceKey(commitments)), "unused nonces");
    // Delete the nonces before any signature share made with them leaves this function.
    this.#nonces.delete(nonceKey(commitments));
    const signatureShares = frostSignings(attempt).map((signing, i) =>
      signing.signShare(index, share, defined(nonces[i], "nonces for each message")),
    );
    return {
      attempt: attemptId(attempt),
      signatureShares,
      next: this.#commit(signatureShares.length, share),
    };
  }

  /** Generates nonces for `count` messages, and returns the commitments to them. */
  #commit(count: number, share: bigint): readonly Uint8Array[] {
    const generated = Array.from({ length: count }, () => newNonces(share, this.#secrets.random));
    const commitments = generated.map(({ commitment }) => commitment);
    this.#nonces.set(
      nonceKey(commitments),
      generated.map(({ nonces }) => nonces),
    );
    return commitments;
  }
}

/** How long a writer waits before it signs in a later attempt, and how long it remembers that attempt, milliseconds. */
const attemptTimeoutMs = 100;
const attemptMemoryMs = 60_000;
/** The maximum number of new messages that one poll builds. */
const newMessagesMax = 2;
/** How often a signing request is sent afresh, milliseconds. */
const requestRenewalMs = 600_000;
/** The maximum number of requests whose nonces are kept. */
const noncesMax = 4096;

const nonceKey = ([first]: readonly Uint8Array[]): string => toHex(first ?? new Uint8Array(0));
