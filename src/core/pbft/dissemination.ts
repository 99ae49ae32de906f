import { type Author, type Digest, fail, KeyedRateLimiter } from "../base/index.ts";
import { type OnItsWay, type Pacing, readPayload, type Segment } from "../consensus/index.ts";
import { Availability } from "./availability.ts";
import type { SignContext, VerifyContext } from "./config.ts";
import { Fetcher, type Wanted } from "./fetcher.ts";
import type { Header, Part } from "./header.ts";
import type { Fetch, Status } from "./messages.ts";
import type { Outbox } from "./outbox.ts";
import { OwnRequests } from "./own-requests.ts";
import type { Peer, Peers } from "./peers.ts";
import { PushWindow } from "./push-window.ts";
import { lagHeights, RateLimit } from "./rate-limit.ts";
import { readRequestRecord } from "./records.ts";
import {
  isLarge,
  isRequestSigned,
  type Request,
  type RequestName,
  readRequest,
  segmentsOf,
  smallRequestBytesMax,
} from "./request.ts";
import { RequestTable } from "./request-table.ts";
import { baseTimeoutMs } from "./round-timer.ts";

interface DisseminationDeps extends SignContext, VerifyContext {
  readonly outbox: Outbox;
  readonly peers: Peers;
  readonly pacing: Pacing;
  readonly nonce: Uint8Array;
  readonly onItsWayMs: OnItsWay;
  readonly checksOf: (segments: readonly Segment[]) => number;
  /** Called when this host has a further request, which its next status names. */
  readonly onChange: () => void;
  readonly sendStatus: (peer: Author) => void;
}

/** A header whose requests this host needs now, and the writers that should have them. */
export interface Needed {
  readonly header: Header;
  readonly sources: readonly Author[];
}

/** Time after which a response to a fetch has been read from the disk and queued on its link, milliseconds. */
const servingMs = 1000;
/** Fetches that a peer gets served at once, besides one for each height. */
const repeatedFetchesAtOnce = 4;

/**
 * Brings requests to all writers. An author broadcasts each request once, and a writer that lacks one fetches it. A
 * leader names a large request only once a quorum has it, so no round waits for its author's uplink.
 */
export class Dissemination {
  readonly table: RequestTable;
  readonly own: OwnRequests;
  readonly #rateLimit: RateLimit;
  readonly #deps: DisseminationDeps;
  readonly #availability = new Availability();
  readonly #window = new PushWindow();
  readonly #fetcher: Fetcher;
  readonly #repeatedFetches: KeyedRateLimiter<Author>;

  constructor(last: Header, deps: DisseminationDeps) {
    const { config, pacing, nonce } = deps;
    this.#deps = deps;
    this.table = new RequestTable(last, (request, sender) => this.#verify(request, sender));
    this.own = new OwnRequests(deps, nonce, baseTimeoutMs(pacing));
    this.#rateLimit = new RateLimit(config.f);
    const timeoutMs = baseTimeoutMs(pacing);
    this.#fetcher = new Fetcher(config.f, {
      pauseMs: pacing.leaderTimeoutMs,
      // Whatever f sources do, an honest one is asked within the first half of the round, unless it has been slow.
      hedgeMs: timeoutMs / (2 * (config.f + 1)),
      hedgeMsMax: 4 * timeoutMs,
    });
    this.#repeatedFetches = new KeyedRateLimiter({
      everyMs: timeoutMs,
      burst: repeatedFetchesAtOnce,
    });
  }

  #verify(request: Request, sender: Author): boolean {
    if (sender === this.#deps.self) return true;
    const checked = isRequestSigned(request, this.#deps)
      ? readPayload(request.payload)
      : fail("BAD_SIGNATURE", `request ${request.number}`);
    if (!checked.ok) this.#deps.outbox.fault(sender, checked.error);
    return checked.ok;
  }

  /** Whether a request is small, or a quorum says that it has it. */
  #isAvailable(request: Request): boolean {
    if (!isLarge(request)) return true;
    return this.#availability.holdersOf(request).length + 1 >= this.#deps.config.quorum;
  }

  /** The requests that a leader would name without the rate limit. */
  get available(): readonly Request[] {
    return this.table.waiting.filter((request) => this.#isAvailable(request));
  }

  /** Whether the rate limit lets this host name a writer's next request now, or accept a header that does. */
  isReady({ author }: Pick<Part, "author">): boolean {
    return this.#deps.outbox.isDue(this.#rateLimit.readyMs(author));
  }

  /** Signs and broadcasts this host's requests that are due. See {@link OwnRequests.create}. */
  sendOwn(position: Parameters<OwnRequests["create"]>[0], evenIfEmpty: boolean): void {
    const { outbox, peers, onChange } = this.#deps;
    for (;;) {
      this.own.measure((request) => this.#isAvailable(request), outbox.nowMs);
      const request = this.own.create(position, evenIfEmpty, outbox.nowMs);
      if (request === undefined) return;
      this.table.addTrusted(request);
      const skipped = peers.ready
        .map(({ author }) => author)
        .filter((peer) => !this.#window.take(peer, request));
      outbox.broadcast({ type: "request", wire: request.wire }, skipped);
      onChange();
    }
  }

  // ── messages ──

  onLinkChanged(peer: Author): void {
    this.#availability.clear(peer);
    this.#window.onLinkChanged(peer);
    this.#fetcher.close(peer, { isUseful: false }, this.#deps.outbox.nowMs);
  }

  onRequest(peer: Author, wire: Uint8Array): void {
    const { config, outbox, sendStatus } = this.#deps;
    const request = readRequest(wire, config);
    if (!request.ok) return outbox.fault(peer, request.error);
    if (request.value.author !== peer)
      return outbox.fault(peer, {
        code: "WRONG_REQUEST",
        detail: "a writer broadcasts only its own",
      });
    this.onStored(peer, request.value);
    if (this.table.addBroadcast(request.value)) this.#announce(request.value);
    if (this.#window.onRequest(request.value)) sendStatus(peer);
  }

  #announce(request: Request): void {
    const { author, number, digest } = request;
    if (isLarge(request)) this.#deps.outbox.broadcast({ type: "stored", author, number, digest });
    if (number === this.table.nextNumber(author)) this.#deps.onChange();
  }

  onStored(peer: Author, name: RequestName): void {
    if (name.number >= this.table.nextNumber(name.author)) this.#availability.add(peer, name);
  }

  onRecords(peer: Author, records: readonly Uint8Array[]): void {
    const { config, outbox } = this.#deps;
    const asked = new Set<Digest>(this.#fetcher.openAt(peer)?.digests);
    let isUseful = false;
    for (const bytes of records.slice(0, asked.size)) {
      const record = readRequestRecord(bytes, config);
      if (!record.ok) outbox.fault(peer, record.error);
      const request = record.ok ? record.value.request : undefined;
      if (request === undefined || !asked.has(request.digest)) break;
      if (!this.table.addFetched(request, peer)) continue;
      this.#announce(request);
      isUseful = true;
    }
    const hasLarge = records.some(({ length }) => length > smallRequestBytesMax);
    this.#fetcher.close(peer, { isUseful, isLarge: hasLarge }, outbox.nowMs);
  }

  onStatus(peer: Peer, { stored, fetch, served, received, decided }: Status): void {
    const { outbox } = this.#deps;
    const { author } = peer;
    for (const name of stored) this.onStored(author, name);
    const offered = stored.find((name) => name.author === author)?.number ?? 0;
    this.#window.onStatus(author, { received, offered });
    // Links keep frames in order, so the response would have arrived before this status.
    if (served === this.#fetcher.openAt(author)?.id)
      this.#fetcher.close(author, { isUseful: false }, outbox.nowMs);
    if (fetch === null || fetch.id <= (peer.served?.id ?? 0)) return;
    // A fetch that has to wait comes again with the peer's next status.
    const { height } = this.table;
    if (height === peer.served?.height && !this.#repeatedFetches.take(author, outbox.nowMs)) return;
    peer.served = { id: fetch.id, atMs: outbox.nowMs, height };
    const names = [...new Set(fetch.digests)].map((digest) => ({ place: decided + 1, digest }));
    outbox.emit({ type: "serve-records", peer: author, names });
  }

  /** This module's part of a status. */
  statusFor(author: Author): Pick<Status, "stored" | "fetch" | "served" | "received"> {
    const { peers, outbox } = this.#deps;
    const served = peers.get(author)?.served;
    const fetch: Fetch | undefined = this.#fetcher.openAt(author);
    const isSent = served !== undefined && outbox.nowMs >= served.atMs + servingMs;
    return {
      stored: this.table.waiting,
      fetch: fetch ?? null,
      served: isSent ? served.id : 0,
      received: this.#window.confirm(author),
    };
  }

  // ── missing requests ──

  /** Opens the fetches that are due. Returns the peers that need a status for that. */
  fetch(needed: Needed | undefined): readonly Author[] {
    const { outbox } = this.#deps;
    const wanted = [
      ...(needed === undefined ? [] : this.#wantedFor(needed)),
      ...this.#deps.peers.ready.flatMap((peer) => this.#offered(peer)),
    ];
    const peers = this.#fetcher.poll(wanted, outbox.nowMs);
    outbox.wakeAt(this.#fetcher.wakeAtMs);
    return peers;
  }

  #wantedFor({ header, sources }: Needed): readonly Wanted[] {
    const { config, peers, pacing } = this.#deps;
    return this.table.missing(header).map(({ author, digest }) => {
      const number = this.table.nextNumber(author);
      const holders = this.#availability.holdersOf({ author, number, digest });
      // Otherwise a faulty leader could choose the one writer that must relay its request.
      const relays = holders.filter((one) => one !== author).length > config.f ? holders : [];
      const linked = [...new Set([...sources, ...relays])].filter((one) => peers.get(one));
      // Peers report a large request at once, and its copy for this host may be on the way.
      const delayMs = holders.length > config.f ? pacing.leaderTimeoutMs / 2 : 0;
      return { digest, isNamed: true, sources: linked, delayMs };
    });
  }

  /**
   * A peer's own next request, if this host lacks it or has another version. Only that peer is asked, so a false report
   * keeps no other peer busy.
   */
  #offered({ author }: Peer): readonly Wanted[] {
    const { pacing, onItsWayMs } = this.#deps;
    const digest = this.#offeredBy(author);
    if (digest === undefined || digest === this.table.nextOf(author)?.digest) return [];
    return [
      {
        digest,
        isNamed: false,
        sources: [author],
        delayMs: pacing.leaderTimeoutMs / 2 + onItsWayMs(author),
      },
    ];
  }

  #offeredBy(author: Author): Digest | undefined {
    return this.#availability.reportOf(author, { author, number: this.table.nextNumber(author) });
  }

  /** Whether a request is from a linked peer that still offers it. Then every honest writer can get it. */
  isOffered({ author, digest }: Request): boolean {
    return this.#offeredBy(author) === digest;
  }

  /** Moves on to the next height. Returns the tickets of this host's submissions in each request. */
  onDecided(header: Header, requests: readonly Request[]): ReadonlyMap<Request, readonly number[]> {
    this.table.advance(header);
    const { outbox, checksOf, peers } = this.#deps;
    const isSlow = peers.ready.some(({ decided }) => decided < header.index - lagHeights);
    for (const request of requests) {
      const slowBytes = isSlow ? request.wire.length : 0;
      const cost = { checks: checksOf(segmentsOf(request)), slowBytes };
      this.#rateLimit.onOrdered(request.author, cost, outbox.nowMs);
    }
    return new Map(requests.map((one) => [one, this.own.onOrdered(one, outbox.nowMs)]));
  }
}
