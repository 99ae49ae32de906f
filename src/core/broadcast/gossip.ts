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
 * A newcomer makes up to `exchanges` quick exchanges, until it has enough neighbours. A host that changes what it holds
 * makes as many, since others count on it.
 */
const newcomer = { exchangeMs: 1000, exchanges: 12, neighbours: 6 };
/** Unanswered exchanges after which a neighbour counts as gone. */
const silentMax = 3;

/** An exchange to make: the partner, and the message for it. */
export interface Encounter {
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
  /** 32 bytes that nobody else knows. */
  readonly secret: Uint8Array;
  /** The writers of the present epoch, which all hosts know. */
  anchors(): readonly { readonly url: string; readonly key: PublicKey }[];
  /** Whether this host is a writer itself. */
  isAnchor(): boolean;
  /** This host's own mirror record; `undefined` if others cannot reach it. */
  own(): SignedRecord | undefined;
  progress(): Progress;
  /** Reports the progress that a reachable host has, or that somebody claims it has. */
  heard(url: string, progress: Progress): void;
  /** Whether this host may contact a URL that others chose. */
  mayAsk(url: string): boolean;
  /** A second consumer of mirror records: writers audit all mirrors. */
  readonly roll?: RecordRoll | undefined;
}

/** Consumes mirror records. */
interface RecordRoll {
  isNews(record: MirrorRecord, nowS: number): boolean;
  hear(record: SignedRecord, nowS: number): void;
}

/**
 * Runs anti-entropy among hosts: from time to time each exchanges its progress with a random other one, and the one
 * that is behind requests what it lacks (push-pull: Demers et al. 1987). So news reach all hosts even if the broadcast
 * tree fails. The same exchanges spread mirror records, from which hosts learn of one another.
 */
export class Gossip {
  readonly view: PeerView;
  readonly #host: GossipHost;
  /** Neighbour → its unanswered exchanges in a row. Bound: the neighbours; removed with them. */
  readonly #silent = new Map<PublicKey, number>();
  /**
   * Neighbours that answered at the address in their record. A record can name any address. Bound: the neighbours;
   * removed with them.
   */
  readonly #met = new Set<PublicKey>();
  /** For {@link #dueMs}: the clock may be put right. */
  readonly #time = new MonotonicClock();
  #count = 0;
  #dueMs = 0;
  /** Where this host is and what it holds, as its last message says. */
  #told: string | undefined;
  #hasChanged = false;
  #nextAnchor: number;

  constructor(host: GossipHost) {
    this.#host = host;
    this.#nextAnchor = host.random.below(limits.committeeWritersMax);
    this.view = new PeerView({ ...host, isOther: (key) => key !== host.key });
  }

  /** Whether the host with this key answered at its URL. */
  hasMet(key: PublicKey): boolean {
    return this.#met.has(key);
  }

  /** Base URLs of the neighbours that answered there. */
  get sources(): readonly string[] {
    return this.view.neighbours.flatMap(({ key, url }) => (this.#met.has(key) ? [url] : []));
  }

  /** When the next exchange is due, milliseconds. */
  get wakeMs(): number {
    return this.#time.toCaller(this.#dueMs);
  }

  get #isNew(): boolean {
    const isAlone = this.view.neighbours.length < newcomer.neighbours;
    return (isAlone || this.#hasChanged) && this.#count < newcomer.exchanges;
  }

  /** Returns this host's own record, and notices a change in it that others should soon know. */
  #own(): SignedRecord | undefined {
    const own = this.#host.own();
    if (own === undefined) return undefined;
    assert(own.key === this.#host.key, "a host describes itself");
    const told = JSON.stringify([own.url, own.trees]);
    if (this.#told !== undefined && this.#told !== told) {
      this.#hasChanged = true;
      this.#count = 0;
    }
    this.#told = told;
    return own;
  }

  /** Replaces all neighbours, because they withheld news. The host looks for others like a newcomer. */
  renew(): void {
    this.view.renew();
    this.#count = 0;
    this.#dueMs = 0;
    assert(this.#isNew, "a host without neighbours is a newcomer");
  }

  /** Returns the exchange to make now, if any. The host reports the answer with {@link answered}. */
  due(nowMs: number): Encounter | undefined {
    const paceMs = this.#time.read(nowMs);
    if (paceMs < this.#dueMs) return undefined;
    const { random } = this.#host;
    const own = this.#own();
    const isNew = this.#isNew;
    this.#dueMs =
      paceMs + (isNew ? newcomer.exchangeMs : exchangeMs) * (0.75 + random.below(512) / 1024);
    this.view.expire(Math.floor(nowMs / 1000));
    for (const keys of [this.#met, this.#silent])
      for (const key of keys.keys()) if (this.view.get(key) === undefined) keys.delete(key);
    assert(this.#met.size <= this.view.size, "only known hosts count as met");
    assert(this.#silent.size <= this.view.size, "only known hosts count as silent");
    const hasRecords = isNew || this.#count % recordsEvery === 0;
    // A newcomer asks an anchor every other time. The writers look for one another: one that was away at the end of an
    // epoch may know none of the present ones.
    const isForAnchor = isNew ? this.#count % 2 === 0 : hasRecords && this.#host.isAnchor();
    const neighbour = this.#partner(isForAnchor);
    assert(neighbour?.key !== this.#host.key, "no host meets itself");
    this.#count++;
    return neighbour && { ...neighbour, message: this.#message(own, hasRecords) };
  }

  /** Chooses an anchor, or a random neighbour if there is one. */
  #partner(isForAnchor: boolean): Pick<Encounter, "url" | "key"> | undefined {
    const anchors = this.#host.anchors();
    const neighbour = isForAnchor ? undefined : this.view.pick();
    // Anchors take turns, so that all of them soon know a newcomer.
    if (neighbour === undefined) return anchors[this.#nextAnchor++ % anchors.length];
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

  /** Answers another host. Faults: MALFORMED_*, BAD_SIGNATURE. */
  asked(message: Uint8Array, nowMs: number): Result<Uint8Array> {
    const exchange = readExchange(message);
    if (!exchange.ok) return exchange;
    const { from, progress, records } = exchange.value;
    // Built before the request is processed, so that it does not echo the sender's own records.
    const answer = this.#message(this.#own(), records !== null);
    const learnt = this.#learn(exchange.value, nowMs);
    if (!learnt.ok) return learnt;
    // The sender is not authenticated. Its claim counts only for the address that the named host signed.
    const anchor = this.#host.anchors().find(({ key }) => key === from);
    const sender = anchor ?? (from === null ? undefined : this.view.get(from));
    if (sender !== undefined) this.#host.heard(sender.url, progress);
    return { ok: true, value: answer };
  }

  /** Takes the answer to an exchange; `undefined` if there was none. */
  answered({ url, key }: Encounter, answer: Uint8Array | undefined, nowMs: number): void {
    const exchange = answer === undefined ? undefined : readExchange(answer);
    const nowS = Math.floor(nowMs / 1000);
    if (exchange === undefined) return this.#onSilence(key, nowS);
    // Another host answers at this URL than the one that signed for it, or it passes on forged records.
    const isFalse = !exchange.ok || exchange.value.from !== key;
    if (isFalse || !this.#learn(exchange.value, nowMs).ok) {
      return this.#drop(key, nowS);
    }
    this.#silent.delete(key);
    this.#met.add(key);
    this.#host.heard(url, exchange.value.progress);
  }

  #onSilence(key: PublicKey, nowS: number): void {
    const times = (this.#silent.get(key) ?? 0) + 1;
    this.#silent.set(key, times);
    assert(times <= silentMax, "a silent neighbour is dropped in time");
    if (times < silentMax) return;
    this.#drop(key, nowS);
  }

  #drop(key: PublicKey, nowS: number): void {
    this.#silent.delete(key);
    this.view.drop(key, nowS);
  }

  /** Takes the mirror records of an exchange. Faults: MALFORMED_*, BAD_SIGNATURE. */
  #learn({ records }: Exchange, nowMs: number): Result<void> {
    const nowS = Math.floor(nowMs / 1000);
    const { group, verifier, roll } = this.#host;
    const anchors = this.#host.anchors();
    // Writers are no neighbours: all hosts know them, so they would be in every view and have to serve everybody.
    const isNeighbour = (record: MirrorRecord): boolean =>
      !anchors.some(({ url }) => url === record.url) && this.view.isNews(record, nowS);
    const isNews = (record: MirrorRecord): boolean =>
      this.#host.mayAsk(record.url) && (isNeighbour(record) || roll?.isNews(record, nowS) === true);
    for (const wire of records ?? []) {
      const read = readRecord(wire, { group, verifier, isNews });
      if (!read.ok && read.error.code !== "OLD_RECORD") return read;
      if (!read.ok) continue;
      if (isNeighbour(read.value)) this.view.offer(read.value, nowS);
      roll?.hear(read.value, nowS);
    }
    return { ok: true, value: undefined };
  }
}
