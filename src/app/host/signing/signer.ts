import { randomBytes } from "node:crypto";
import { CodedError, type Digest, limits, type PublicKey } from "../../../core/base/index.ts";
import { epochOf } from "../../../core/committee/index.ts";
import {
  encodeTimeUp,
  JointHolder,
  messageKinds,
  messagesAtOnce,
  signaturesFor,
  signersOf,
  type Want,
} from "../../../core/mirror/index.ts";
import { Limiter, RecentActions, type Service } from "../../shared/async/index.ts";
import { blockKeysIn, MessageRelay, OrderClock, savedShares } from "../committee/index.ts";
import { ContentHashes } from "./content-hashes.ts";
import { thresholdKeyChannel } from "./joint-key-desk.ts";
import { certificateMessage } from "./openpgp.ts";
import { Publisher } from "./publisher.ts";
import { Renewals } from "./renewals.ts";
import { ResendSchedule } from "./resend-schedule.ts";
import { SignedLog } from "./signed-log.ts";
import { SignedUpdates } from "./signed-updates.ts";
import { GoneError, type NamedKey, type SignerParts, type Signing } from "./signing.ts";

/** Time after which a word that is not ordered is said again, and longest time between two looks, milliseconds. */
const [againMs, longestMs] = [2000, 60_000];
/** Time until it looks again while others may still finish, milliseconds. */
const soonMs = 30;
/** Requests for signatures that one update makes at a time. */
const requestsAtOnce = 4;

/** Something that this host wants signed, and whoever waits for it. */
interface Wish {
  readonly want: Want;
  readonly done: (signatures: readonly Uint8Array[]) => void;
  readonly isGone: () => boolean;
  readonly give: (reason: Error) => void;
}

/**
 * Does a writer's part for joint keys: makes them and hands them over with the others, and signs what is due. A host that
 * left the committee still hands over its share.
 */
export class JointSigner implements Service, Signing {
  readonly #of: SignerParts;
  readonly #clock: OrderClock;
  readonly #said = new RecentActions(againMs, 1);
  readonly #relay: MessageRelay;
  readonly #resends = new ResendSchedule();
  /**
   * Bound: `requestsAtOnce` (4) for each update that is being signed and each tree whose files are signed again, and
   * two per joint key; removed once signed or given up.
   */
  readonly #wishes = new Set<Wish>();
  /** Whether something is wanted since the last look, or somebody gave up. */
  #hasNewWish = false;
  /** Keys whose names are being signed. Bound: one per joint key that the epoch had. */
  readonly #certifying = new Set<PublicKey>();
  readonly #publisher: Publisher;
  readonly #updates: SignedUpdates;
  readonly #renewals: Renewals;
  readonly #signedLog: SignedLog;
  #holder: JointHolder | undefined;
  /** The overdue DKG sessions for which this host has ordered a batch. Bound: one per joint key. */
  #nudged: readonly string[] = [];

  constructor(of: SignerParts) {
    this.#of = of;
    this.#relay = new MessageRelay(of, thresholdKeyChannel);
    this.#clock = new OrderClock(of.role.state.tsMs);
    this.#publisher = new Publisher(of, this);
    const hashes = new ContentHashes(of.store.blobs);
    const parts = { signing: this, publisher: this.#publisher, hashes };
    this.#updates = new SignedUpdates(of, parts);
    this.#renewals = new Renewals(of, parts);
    this.#signedLog = new SignedLog(of, this);
  }

  start(signal: AbortSignal): void {
    void this.#run(signal);
  }

  /** Why the files of an update cannot be signed, as far as this host knows. */
  problemOf(id: Digest): string | undefined {
    return this.#updates.problemOf(id);
  }

  /** Whether content is here for an update that is being signed. Garbage collection must keep it. */
  reserves(digest: Digest): boolean {
    return this.#publisher.reserves(digest);
  }

  get nowMs(): number {
    return this.#clock.read(this.#of.role.state.tsMs);
  }

  async #run(signal: AbortSignal): Promise<void> {
    const { network, newest, news, role, log } = this.#of;
    // What an earlier epoch left open is settled in a later one.
    if (network !== newest) return;
    while (!signal.aborted && !news.isClosed) {
      const { jointKeys, signings, pending, shareKeys } = role.state;
      let pauseMs = longestMs;
      if (jointKeys.size > 0)
        pauseMs = await this.#look(signal).catch((error: unknown) => {
          log.error({ reason: String(error) }, "cannot say what is due about joint keys");
          return againMs;
        });
      const isNews = (): boolean => {
        const { state } = role;
        this.#clock.read(state.tsMs);
        const isSame = state.jointKeys === jointKeys && state.signings === signings;
        if (this.#hasNewWish || state.shareKeys !== shareKeys) return true;
        return !isSame || (jointKeys.size > 0 && state.pending !== pending);
      };
      await news.until(isNews, { ms: pauseMs, signal });
    }
    for (const { give } of this.#wishes) give(new GoneError("the epoch has ended"));
  }

  /** Says what is due. Returns the time until it should look again, milliseconds. */
  async #look(signal: AbortSignal): Promise<number> {
    const { network, role, store, writer } = this.#of;
    this.#holder ??= await this.#newHolder();
    this.#hasNewWish = false;
    if (writer !== undefined) this.#wish();
    this.#settle();
    const get = (key: string): Uint8Array | undefined => store.state.get(key);
    const { configuration, epoch } = network;
    const wants = [...this.#wishes].map(({ want }) => want);
    const words = this.#holder.look(
      { state: role.state, get, configuration },
      wants,
      performance.now(),
    );
    for (const [name, body] of this.#resends.due(words, performance.now()))
      await this.#relay.submit(name, body, signal);
    const waits = this.#untilTimeMs() <= 0;
    if (waits && this.#said.begin("time") === "new")
      this.#relay.submitLocally("time", messageKinds.timeUp, encodeTimeUp(epoch));
    this.#finishOverdue(this.#holder.overdue);
    if (this.#holder.isPatient) return soonMs;
    const pauseMs = words.size > 0 || waits || this.#wishes.size > 0 ? againMs / 2 : longestMs;
    return Math.min(pauseMs, Math.max(soonMs, this.#untilTimeMs()));
  }

  /** Orders one batch for overdue DKG sessions. A session that this does not finish waits for something else. */
  #finishOverdue(overdue: readonly string[]): void {
    if (overdue.every((session) => this.#nudged.includes(session))) return;
    const timeUp = encodeTimeUp(this.#of.network.epoch);
    if (this.#relay.submitLocally("overdue", messageKinds.timeUp, timeUp)) this.#nudged = overdue;
  }

  /** Finds out what is to be signed. */
  #wish(): void {
    this.#certify();
    this.#updates.look();
    this.#renewals.look();
    this.#signedLog.look();
  }

  async #newHolder(): Promise<JointHolder> {
    const { network, keysDirectory, nodeKey, log } = this.#of;
    // In this order: a share is saved before its block key is erased.
    const keys = await blockKeysIn(keysDirectory);
    const saved = await savedShares(keysDirectory);
    return new JointHolder({
      group: network.group,
      random: randomBytes,
      nodeKey: nodeKey.signer,
      keyWith: (key) => keys.get(key),
      savedShare: (sharing) => saved.get(sharing),
      onCheated: (key, { epoch, place }) =>
        log.error(
          { key, dealer: epochOf(network, epoch)?.writers[place - 1]?.name ?? "its owner" },
          "a dealer sent this writer a wrong share, and a complaint would leak other shares; the key may now depend on that dealer: run smalti epoch upgrade, and end the epoch",
        ),
    });
  }

  /** Time until a DKG session, or an update that waits for signatures, needs a batch, milliseconds. */
  #untilTimeMs(): number {
    const { pending } = this.#of.role.state;
    const ends = [...pending.values()].flatMap(({ signatureWait }) =>
      signatureWait?.kind === "deadline" ? [signatureWait.untilMs] : [],
    );
    return Math.min(...ends, this.#holder?.finishesAtMs ?? Infinity) - this.nowMs;
  }

  // ── what is signed ──

  /** The joint keys that exist, by their public keys. */
  get keys(): ReadonlyMap<PublicKey, NamedKey> {
    return new Map(
      [...this.#of.role.state.jointKeys].flatMap(([name, { publicKey, createdS, number }]) =>
        publicKey === undefined ? [] : [[publicKey, { name, publicKey, createdS, number }]],
      ),
    );
  }

  /** Resolves with the signatures, or rejects once nobody wants them any more. */
  sign(want: Want, isGone: () => boolean): Promise<readonly Uint8Array[]> {
    return new Promise((done, give) => {
      this.#wishes.add({ want, done, isGone, give });
      this.#lookSoon();
    });
  }

  lookAgain(): void {
    // Whoever gave up hears of it first.
    setImmediate(() => this.#lookSoon());
  }

  #lookSoon(): void {
    this.#hasNewWish = true;
    this.#of.news.notify();
  }

  /** Tells those who wait what became of it. */
  #settle(): void {
    const get = (key: string): Uint8Array | undefined => this.#of.store.state.get(key);
    for (const wish of this.#wishes) {
      const { want, done, isGone, give } = wish;
      const signatures = signaturesFor(want, { get, state: this.#of.role.state });
      if (signatures === undefined && !isGone()) continue;
      this.#wishes.delete(wish);
      this.lookAgain();
      if (signatures === undefined) give(new GoneError("nobody waits for it any more"));
      else done(signatures);
    }
  }

  /** Signs the names of keys, once for each. */
  #certify(): void {
    const { jointKeys } = this.#of.role.state;
    for (const [name, { publicKey, certificate, createdS }] of jointKeys) {
      if (publicKey === undefined || certificate !== undefined) continue;
      if (this.#certifying.has(publicKey)) continue;
      this.#certifying.add(publicKey);
      const message = certificateMessage({
        name,
        publicKey: Buffer.from(publicKey, "hex"),
        createdS,
      });
      const want = { key: name, wanted: { kind: "certificate", message } } as const;
      const isGone = (): boolean => {
        const now = this.#of.role.state.jointKeys.get(name);
        return now?.publicKey !== publicKey || now.certificate !== undefined;
      };
      this.sign(want, isGone)
        .catch(() => undefined)
        .finally(() => this.#certifying.delete(publicKey));
    }
  }

  async signMany(
    key: string,
    messages: readonly Uint8Array[],
    isGone: () => boolean,
  ): Promise<readonly Uint8Array[]> {
    const { needs } = signersOf(this.#of.network.configuration);
    const requests = new Limiter(requestsAtOnce, Number.POSITIVE_INFINITY);
    const parts = inParts(messages, messagesAtOnce(needs));
    const signed = await Promise.all(
      parts.map((part) =>
        requests.run(() =>
          this.sign({ key, wanted: { kind: "messages", messages: part } }, isGone),
        ),
      ),
    );
    return signed.flat();
  }
}

/** Divides messages into requests, the same way at every writer. Throws UNSIGNABLE if one is too long. */
function inParts(
  messages: readonly Uint8Array[],
  most: number,
): readonly (readonly Uint8Array[])[] {
  const parts: Uint8Array[][] = [];
  let left = 0;
  for (const message of messages) {
    if (message.length > limits.signedBytesMax)
      throw new CodedError(
        "UNSIGNABLE",
        `this form signs the content itself, which may have ${limits.signedBytesMax} bytes; choose one that signs its hash: minisign, ssh or openpgp`,
      );
    const last = parts.at(-1);
    if (last === undefined || last.length >= most || message.length > left) {
      parts.push([message]);
      left = limits.signedBytesMax - message.length;
    } else {
      last.push(message);
      left -= message.length;
    }
  }
  return parts;
}
