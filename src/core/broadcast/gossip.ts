import {
  assert,
  type Digest,
  limits,
  MonotonicClock,
  type Prng,
  type PublicKey,
  type Result,
} from "../base/index.ts";
import type { Verifier } from "../crypto/index.ts";
import { type Exchange, encodeExchange, readExchange } from "./exchange.ts";
import { type MirrorRecord, readRecord, type SignedRecord } from "./mirror-record.ts";
import { PeerView } from "./peer-view.ts";
import type { Progress } from "./progress.ts";

/** Time between two exchanges, milliseconds. Every third exchange carries mirror records. */
const exchangeMs = 10_000;
const recordsEvery = 3;
assert(
  recordsEvery * exchangeMs < limits.mirrorRecordS * 1000,
  "mirror records spread before they expire",
);
/**
 * A newcomer makes up to `exchanges` quick exchanges, until it has enough neighbours. So does a host whose URL or
 * mirrored set changes, since others rely on those.
 */
const newcomer = { exchangeMs: 1000, exchanges: 12, neighbours: 6 };
/** Consecutive failed exchanges after which a neighbour counts as gone. */
const failuresMax = 3;

/** An exchange to make: the partner, and the message for it. */
export interface GossipRequest {
  readonly url: string;
  readonly key: PublicKey;
  readonly message: Uint8Array;
}

/** What gossip needs from its host. */
export interface GossipHost {
  readonly group: Digest;
  readonly key: PublicKey;
  readonly verifier: Verifier;
  readonly random: Prng;
  /** 32 secret bytes, known only to this host. */
  readonly secret: Uint8Array;
  /** The writers of the current epoch, which all hosts know. */
  bootstrapPeers(): readonly { readonly url: string; readonly key: PublicKey }[];
  /** Whether this host is a writer itself. */
  isBootstrapPeer(): boolean;
  /** This host's own mirror record; `undefined` if others cannot reach it. */
  ownRecord(): SignedRecord | undefined;
  progress(): Progress;
  /** Reports the progress of a reachable host. The claim may be unauthenticated. */
  onClaim(url: string, progress: Progress): void;
  /** Whether this host may contact a URL that others chose (the SSRF guard). */
  mayContact(url: string): boolean;
  /** A second consumer of mirror records: writers audit all mirrors. */
  readonly roll?: RecordConsumer | undefined;
}

/** Consumes mirror records. */
interface RecordConsumer {
  wouldAccept(record: MirrorRecord, nowS: number): boolean;
  add(record: SignedRecord, nowS: number): void;
}

/**
 * Runs anti-entropy among hosts: from time to time each exchanges its progress with a random other one, and the one
 * that is behind requests what it lacks (push-pull: Demers et al. 1987). So commits reach all hosts even if the
 * broadcast tree fails. The same exchanges spread mirror records, from which hosts learn of one another.
 */
export class Gossip {
  readonly view: PeerView;
  readonly #host: GossipHost;
  /** Neighbour → its consecutive failed exchanges. Bound: the neighbours; removed with them. */
  readonly #failures = new Map<PublicKey, number>();
  /**
   * Neighbours that responded at the address in their record. A record can name any address. Bound: the neighbours;
   * removed with them.
   */
  readonly #confirmed = new Set<PublicKey>();
  /** For {@link #dueMs}, because the wall clock may be adjusted. */
  readonly #time = new MonotonicClock();
  #count = 0;
  #dueMs = 0;
  /** This host's URL and mirrored set, as it last advertised them. */
  #advertised: string | undefined;
  #hasChanged = false;
  #nextBootstrapPeer: number;

  constructor(host: GossipHost) {
    this.#host = host;
    this.#nextBootstrapPeer = host.random.below(limits.committeeWritersMax);
    this.view = new PeerView({ ...host, isOther: (key) => key !== host.key });
  }

  /** Whether the host with this key has responded at its URL. */
  isConfirmed(key: PublicKey): boolean {
    return this.#confirmed.has(key);
  }

  /** Base URLs of the neighbours that have responded there. */
  get sources(): readonly string[] {
    return this.view.neighbours.flatMap(({ key, url }) => (this.#confirmed.has(key) ? [url] : []));
  }

  /** When the next exchange is due, milliseconds. */
  get wakeMs(): number {
    return this.#time.toCaller(this.#dueMs);
  }

  get #isNewcomer(): boolean {
    const hasFewNeighbours = this.view.neighbours.length < newcomer.neighbours;
    return (hasFewNeighbours || this.#hasChanged) && this.#count < newcomer.exchanges;
  }

  /** Returns this host's own record, and detects changes that others should learn of soon. */
  #ownRecord(): SignedRecord | undefined {
    const own = this.#host.ownRecord();
    if (own === undefined) return undefined;
    assert(own.key === this.#host.key, "a host describes itself");
    const advertised = JSON.stringify([own.url, own.trees]);
    if (this.#advertised !== undefined && this.#advertised !== advertised) {
      this.#hasChanged = true;
      this.#count = 0;
    }
    this.#advertised = advertised;
    return own;
  }

  /** Replaces all neighbours, because they withheld commits. The host looks for others like a newcomer. */
  renew(): void {
    this.view.renew();
    this.#count = 0;
    this.#dueMs = 0;
    assert(this.#isNewcomer, "a host without neighbours is a newcomer");
  }

  /** Returns the exchange to make now, if any. The host reports the response with {@link onResponse}. */
  due(nowMs: number): GossipRequest | undefined {
    const monotonicMs = this.#time.read(nowMs);
    if (monotonicMs < this.#dueMs) return undefined;
    const { random } = this.#host;
    const own = this.#ownRecord();
    const isNewcomer = this.#isNewcomer;
    this.#dueMs =
      monotonicMs +
      (isNewcomer ? newcomer.exchangeMs : exchangeMs) * (0.75 + random.below(512) / 1024);
    this.view.expire(Math.floor(nowMs / 1000));
    for (const keys of [this.#confirmed, this.#failures])
      for (const key of keys.keys()) if (this.view.get(key) === undefined) keys.delete(key);
    assert(this.#confirmed.size <= this.view.size, "only known hosts count as confirmed");
    assert(this.#failures.size <= this.view.size, "only known hosts have failures");
    const hasRecords = isNewcomer || this.#count % recordsEvery === 0;
    // A newcomer contacts a bootstrap peer every other time. Writers also contact one another: one that was offline at the end
    // of an epoch may know none of the current ones.
    const isForBootstrapPeer = isNewcomer
      ? this.#count % 2 === 0
      : hasRecords && this.#host.isBootstrapPeer();
    const neighbour = this.#partner(isForBootstrapPeer);
    assert(neighbour?.key !== this.#host.key, "no host gossips with itself");
    this.#count++;
    return neighbour && { ...neighbour, message: this.#message(own, hasRecords) };
  }

  /** Chooses a bootstrap peer, or a random neighbour if there is one. */
  #partner(isForBootstrapPeer: boolean): Pick<GossipRequest, "url" | "key"> | undefined {
    const bootstrapPeers = this.#host.bootstrapPeers();
    const neighbour = isForBootstrapPeer ? undefined : this.view.pick();
    // Bootstrap peers are chosen round-robin, so that all of them soon know a newcomer.
    if (neighbour === undefined)
      return bootstrapPeers[this.#nextBootstrapPeer++ % bootstrapPeers.length];
    const { url, key } = neighbour;
    return { url, key };
  }

  #message(own: SignedRecord | undefined, hasRecords: boolean): Uint8Array {
    const others = this.view.sample(limits.mirrorRecordsAtOnce - 1);
    const records = [...(own === undefined ? [] : [own]), ...others].map(({ wire }) => wire);
    return encodeExchange({
      progress: this.#host.progress(),
      from: own?.key ?? null,
      records: hasRecords ? records : null,
    });
  }

  /** Returns the response to another host's exchange. Error codes: MALFORMED_*, BAD_SIGNATURE. */
  onRequest(message: Uint8Array, nowMs: number): Result<Uint8Array> {
    const exchange = readExchange(message);
    if (!exchange.ok) return exchange;
    const { from, progress, records } = exchange.value;
    // Built before the request is processed, so that it does not echo the sender's own records.
    const response = this.#message(this.#ownRecord(), records !== null);
    const stored = this.#storeRecords(exchange.value, nowMs);
    if (!stored.ok) return stored;
    // The sender is not authenticated. Its claim counts only for the address that the named host signed.
    const bootstrapPeer = this.#host.bootstrapPeers().find(({ key }) => key === from);
    const sender = bootstrapPeer ?? (from === null ? undefined : this.view.get(from));
    if (sender !== undefined) this.#host.onClaim(sender.url, progress);
    return { ok: true, value: response };
  }

  /** Processes the response to an exchange; `undefined` if there was none. */
  onResponse({ url, key }: GossipRequest, response: Uint8Array | undefined, nowMs: number): void {
    const exchange = response === undefined ? undefined : readExchange(response);
    const nowS = Math.floor(nowMs / 1000);
    if (exchange === undefined) return this.#onFailure(key, nowS);
    // The URL belongs to a host other than the one that signed for it, or the host forwards forged records.
    const isInvalid = !exchange.ok || exchange.value.from !== key;
    if (isInvalid || !this.#storeRecords(exchange.value, nowMs).ok) {
      return this.#drop(key, nowS);
    }
    this.#failures.delete(key);
    this.#confirmed.add(key);
    this.#host.onClaim(url, exchange.value.progress);
  }

  #onFailure(key: PublicKey, nowS: number): void {
    const failures = (this.#failures.get(key) ?? 0) + 1;
    this.#failures.set(key, failures);
    assert(failures <= failuresMax, "an unresponsive neighbour is dropped in time");
    if (failures < failuresMax) return;
    this.#drop(key, nowS);
  }

  #drop(key: PublicKey, nowS: number): void {
    this.#failures.delete(key);
    this.view.drop(key, nowS);
  }

  /** Verifies and stores the mirror records of an exchange. Error codes: MALFORMED_*, BAD_SIGNATURE. */
  #storeRecords({ records }: Exchange, nowMs: number): Result<void> {
    const nowS = Math.floor(nowMs / 1000);
    const { group, verifier, roll } = this.#host;
    const bootstrapPeers = this.#host.bootstrapPeers();
    // Writers are not neighbours: all hosts know them, so they would be in every view and have to serve every host.
    const isNeighbour = (record: MirrorRecord): boolean =>
      !bootstrapPeers.some(({ url }) => url === record.url) && this.view.isFresh(record, nowS);
    const isFresh = (record: MirrorRecord): boolean =>
      this.#host.mayContact(record.url) &&
      (isNeighbour(record) || roll?.wouldAccept(record, nowS) === true);
    for (const wire of records ?? []) {
      const verified = readRecord(wire, { group, verifier, isFresh });
      if (!verified.ok && verified.error.code !== "OLD_RECORD") return verified;
      if (!verified.ok) continue;
      if (isNeighbour(verified.value)) this.view.offer(verified.value, nowS);
      roll?.add(verified.value, nowS);
    }
    return { ok: true, value: undefined };
  }
}
