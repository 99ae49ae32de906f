import { randomBytes } from "node:crypto";
import { CodedError, type Digest, limits, type PublicKey } from "../../../core/base/index.ts";
import { epochOf } from "../../../core/committee/index.ts";
import {
  encodeTimeUp,
  messageKinds,
  messagesPerRequestMax,
  Shareholder,
  type SigningRequest,
  signaturesFor,
  thresholdKeyHolders,
} from "../../../core/mirror/index.ts";
import type { UnsignedReport } from "../../shared/api/index.ts";
import { Limiter, RecentActions, type Service } from "../../shared/async/index.ts";
import {
  CancelledError,
  ContentHashes,
  certificateMessage,
  type NamedKey,
  type Signing,
} from "../../shared/signatures/index.ts";
import { loadBlockKeys, loadSavedShares, MessageRelay, OrderClock } from "../committee/index.ts";
import { Renewals } from "./renewals.ts";
import { ResendSchedule } from "./resend-schedule.ts";
import { SignedLog } from "./signed-log.ts";
import { SignedUpdates } from "./signed-updates.ts";
import type { SignerDeps } from "./signer-deps.ts";
import { thresholdKeyChannel } from "./threshold-key-service.ts";
import { ThresholdPublisher } from "./threshold-publisher.ts";

/** Delay before an unordered message is resubmitted, and the longest polling interval; milliseconds. */
const resubmitMs = 2000;
const pollMaxMs = 60_000;
/** Polling interval while this host waits for other writers to finish, milliseconds. */
const pollMinMs = 30;
/** Signing requests that one update runs concurrently. */
const requestsAtOnce = 4;

/** A signing request of this host, and the callbacks of the caller that waits for it. */
interface PendingRequest {
  readonly request: SigningRequest;
  readonly resolve: (signatures: readonly Uint8Array[]) => void;
  readonly isCancelled: () => boolean;
  readonly reject: (reason: Error) => void;
}

/**
 * Runs a writer's side of the threshold-key protocols: distributed key generation (DKG), resharing to the next
 * committee, and threshold signing (FROST). A host that has left the committee still reshares its share.
 */
export class ThresholdSigner implements Service, Signing {
  readonly #deps: SignerDeps;
  readonly #clock: OrderClock;
  readonly #recent = new RecentActions(resubmitMs, 1);
  readonly #relay: MessageRelay;
  readonly #resends = new ResendSchedule();
  /**
   * Bound: `requestsAtOnce` (4) for each update that is being signed and each tree whose signatures are renewed, and
   * two per threshold key; removed once signed or cancelled.
   */
  readonly #requests = new Set<PendingRequest>();
  /** Whether a request was added or cancelled since the last poll. */
  #requestsChanged = false;
  /** Keys whose self-signature is in progress. Bound: one per threshold key of this epoch. */
  readonly #certifying = new Set<PublicKey>();
  readonly #publisher: ThresholdPublisher;
  readonly #updates: SignedUpdates;
  readonly #renewals: Renewals;
  readonly #signedLog: SignedLog;
  #holder: Shareholder | undefined;
  /** The overdue DKG sessions for which this host has ordered a batch. Bound: one per threshold key. */
  #flushedSessions: readonly string[] = [];

  constructor(deps: SignerDeps) {
    this.#deps = deps;
    this.#relay = new MessageRelay(deps, thresholdKeyChannel);
    this.#clock = new OrderClock(deps.role.state.tsMs);
    this.#publisher = new ThresholdPublisher(deps, this);
    const hashes = new ContentHashes(deps.store.blobs);
    const fileSigning = { signing: this, publisher: this.#publisher, hashes };
    this.#updates = new SignedUpdates(deps, fileSigning);
    this.#renewals = new Renewals(deps, fileSigning);
    this.#signedLog = new SignedLog(deps, this);
  }

  start(signal: AbortSignal): void {
    void this.#run(signal);
  }

  /** Why the files of an update cannot be signed, as far as this host knows. */
  signingProblem(id: Digest): string | undefined {
    return this.#updates.signingProblem(id);
  }

  /** Published files that this host could not get signed. */
  get unsignedFiles(): readonly UnsignedReport[] {
    return this.#renewals.unsigned;
  }

  /** The trees whose signatures this host has yet to check or complete. */
  get uncheckedTrees(): readonly string[] {
    return this.#renewals.unchecked;
  }

  /** Whether a blob belongs to an update that is being signed. Garbage collection must keep it. */
  reserves(digest: Digest): boolean {
    return this.#publisher.reserves(digest);
  }

  get nowMs(): number {
    return this.#clock.read(this.#deps.role.state.tsMs);
  }

  async #run(signal: AbortSignal): Promise<void> {
    const { network, newest, notifier, role, log } = this.#deps;
    // Anything left open in an earlier epoch is settled in a later one.
    if (network !== newest) return;
    while (!signal.aborted && !notifier.isClosed) {
      const { thresholdKeys, signings, pending, shareKeys } = role.state;
      let pauseMs = pollMaxMs;
      this.#requestsChanged = false;
      // Work for a key that was revoked has yet to be cancelled.
      if (thresholdKeys.size > 0 || this.#holder !== undefined)
        pauseMs = await this.#poll(signal).catch((error: unknown) => {
          log.error(
            { reason: String(error) },
            "cannot submit this host's messages for threshold keys",
          );
          return resubmitMs;
        });
      const hasChanged = (): boolean => {
        const { state } = role;
        this.#clock.read(state.tsMs);
        const isSame = state.thresholdKeys === thresholdKeys && state.signings === signings;
        if (this.#requestsChanged || state.shareKeys !== shareKeys) return true;
        return !isSame || (thresholdKeys.size > 0 && state.pending !== pending);
      };
      await notifier.pauseUntil(hasChanged, { ms: pauseMs, signal });
    }
    for (const { reject } of this.#requests) reject(new CancelledError("the epoch has ended"));
  }

  /** Submits the pending DKG, resharing and signing messages. Returns the delay until the next poll, milliseconds. */
  async #poll(signal: AbortSignal): Promise<number> {
    const { network, role, store, writer } = this.#deps;
    this.#holder ??= await this.#createHolder();
    if (writer !== undefined) this.#requestDueSignatures();
    this.#settle();
    const get = (key: string): Uint8Array | undefined => store.state.get(key);
    const { configuration, epoch } = network;
    const wants = [...this.#requests].map(({ request }) => request);
    const messages = this.#holder.poll(
      { state: role.state, get, configuration },
      wants,
      performance.now(),
    );
    for (const [name, body] of this.#resends.due(messages, performance.now()))
      await this.#relay.submit(name, body, signal);
    const needsBatch = this.#untilDeadlineMs() <= 0;
    if (needsBatch && this.#recent.begin("time") === "new")
      this.#relay.submitLocally("time", messageKinds.timeUp, encodeTimeUp(epoch));
    this.#finishOverdue(this.#holder.overdue);
    if (this.#holder.hasDeferredWork) return pollMinMs;
    const pauseMs =
      messages.size > 0 || needsBatch || this.#requests.size > 0 ? resubmitMs / 2 : pollMaxMs;
    return Math.min(pauseMs, Math.max(pollMinMs, this.#untilDeadlineMs()));
  }

  /** Orders one batch for overdue DKG sessions. A session that this does not finish waits for something else. */
  #finishOverdue(overdue: readonly string[]): void {
    if (overdue.every((session) => this.#flushedSessions.includes(session))) return;
    const timeUp = encodeTimeUp(this.#deps.network.epoch);
    if (this.#relay.submitLocally("overdue", messageKinds.timeUp, timeUp))
      this.#flushedSessions = overdue;
  }

  /** Creates the signing requests that are due. */
  #requestDueSignatures(): void {
    this.#certify();
    this.#updates.poll();
    this.#renewals.poll();
    this.#signedLog.poll();
  }

  async #createHolder(): Promise<Shareholder> {
    const { network, keysDirectory, nodeKey, log } = this.#deps;
    // In this order: a share is saved before its block key is erased.
    const keys = await loadBlockKeys(keysDirectory);
    const saved = await loadSavedShares(keysDirectory);
    return new Shareholder({
      group: network.group,
      random: randomBytes,
      nodeKey: nodeKey.signer,
      findBlockKey: (key) => keys.get(key),
      savedShare: (sharing) => saved.get(sharing),
      onInvalidShare: (key, { epoch, index }) =>
        log.error(
          { key, dealer: epochOf(network, epoch)?.writers[index - 1]?.name ?? "its owner" },
          "a dealer sent this writer a wrong share, and a complaint would leak other shares; the key may now depend on that dealer: run smalti epoch upgrade, and end the epoch",
        ),
    });
  }

  /** Time until a DKG session, or an update that waits for signatures, needs a batch, milliseconds. */
  #untilDeadlineMs(): number {
    const { pending } = this.#deps.role.state;
    const deadlines = [...pending.values()].flatMap(({ signatureWait }) =>
      signatureWait?.kind === "deadline" ? [signatureWait.untilMs] : [],
    );
    return Math.min(...deadlines, this.#holder?.finishesAtMs ?? Infinity) - this.nowMs;
  }

  // ── signing requests ──

  /** The threshold keys whose DKG has finished, by public key. */
  get keys(): ReadonlyMap<PublicKey, NamedKey> {
    return new Map(
      [...this.#deps.role.state.thresholdKeys].flatMap(
        ([name, { publicKey, createdS, keyNumber }]) =>
          publicKey === undefined
            ? []
            : [[publicKey, { name, publicKey, createdS, number: keyNumber }]],
      ),
    );
  }

  /** Resolves with the signatures, or rejects once the request is cancelled. */
  sign(request: SigningRequest, isCancelled: () => boolean): Promise<readonly Uint8Array[]> {
    return new Promise((resolve, reject) => {
      this.#requests.add({ request, resolve, isCancelled, reject });
      this.#wake();
    });
  }

  pollAgain(): void {
    // Deferred, so that the caller of a settled request runs first.
    setImmediate(() => this.#wake());
  }

  #wake(): void {
    this.#requestsChanged = true;
    this.#deps.notifier.notify();
  }

  /** Resolves the requests that are signed, and rejects those that are cancelled. */
  #settle(): void {
    const get = (key: string): Uint8Array | undefined => this.#deps.store.state.get(key);
    for (const pending of this.#requests) {
      const { request, resolve, isCancelled, reject } = pending;
      const signatures = signaturesFor(request, { get, state: this.#deps.role.state });
      if (signatures === undefined && !isCancelled()) continue;
      this.#requests.delete(pending);
      this.pollAgain();
      if (signatures === undefined) reject(new CancelledError("the signing request was cancelled"));
      else resolve(signatures);
    }
  }

  /** Requests the OpenPGP self-signature of each key that lacks one. */
  #certify(): void {
    const { thresholdKeys } = this.#deps.role.state;
    for (const [name, { publicKey, certificate, createdS }] of thresholdKeys) {
      if (publicKey === undefined || certificate !== undefined) continue;
      if (this.#certifying.has(publicKey)) continue;
      this.#certifying.add(publicKey);
      const message = certificateMessage({
        name,
        publicKey: Buffer.from(publicKey, "hex"),
        createdS,
      });
      const want = { key: name, payload: { kind: "certificate", message } } as const;
      const isCancelled = (): boolean => {
        const current = this.#deps.role.state.thresholdKeys.get(name);
        return current?.publicKey !== publicKey || current.certificate !== undefined;
      };
      this.sign(want, isCancelled)
        .catch(() => undefined)
        .finally(() => this.#certifying.delete(publicKey));
    }
  }

  async signMany(
    key: string,
    messages: readonly Uint8Array[],
    isCancelled: () => boolean,
  ): Promise<readonly Uint8Array[]> {
    const { threshold } = thresholdKeyHolders(this.#deps.network.configuration);
    const limiter = new Limiter(requestsAtOnce, Number.POSITIVE_INFINITY);
    const parts = splitIntoRequests(messages, messagesPerRequestMax(threshold));
    const signed = await Promise.all(
      parts.map((batch) =>
        limiter.run(() =>
          this.sign({ key, payload: { kind: "messages", messages: batch } }, isCancelled),
        ),
      ),
    );
    return signed.flat();
  }
}

/** Divides messages into requests, identically on every writer. Throws UNSIGNABLE if a message is too long. */
function splitIntoRequests(
  messages: readonly Uint8Array[],
  messagesMax: number,
): readonly (readonly Uint8Array[])[] {
  const parts: Uint8Array[][] = [];
  let bytesLeft = 0;
  for (const message of messages) {
    if (message.length > limits.signedBytesMax)
      throw new CodedError(
        "UNSIGNABLE",
        `this form signs the content itself, which is limited to ${limits.signedBytesMax} bytes; choose one that signs its hash: minisign, ssh or openpgp`,
      );
    const last = parts.at(-1);
    if (last === undefined || last.length >= messagesMax || message.length > bytesLeft) {
      parts.push([message]);
      bytesLeft = limits.signedBytesMax - message.length;
    } else {
      last.push(message);
      bytesLeft -= message.length;
    }
  }
  return parts;
}
