import { CodedError, codeOf, limits } from "../../../core/base/index.ts";
import { read } from "../../../core/codec/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import {
  admitTransferred,
  coversEntry,
  decodeReply,
  encodeRequest,
  fetchedShape,
  type InventoryEntry,
  inventoryEntryShape,
  isResponseTo,
  type Page,
  pageShape,
  type RegisterRequest,
  registerKeys,
  storedChecksum,
  type TransferTrust,
} from "../../../core/register/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";
import { pause, type RegisterTransport } from "../../client/registers/index.ts";
import { type InventoryOffer, isPastRecord, type Offers } from "./offers.ts";

/** Timeout of one response. It doubles when it expires, since the link may be slow, until a response is quick again. */
const timeout = { firstMs: 20_000, maxMs: 160_000 };
/** After this time, other scans may fetch the same values, milliseconds. */
const hedgeMs = 3000;
const retryMs = 500;
/** Certificates verified before the scan yields to the event loop. */
const verificationsPerYield = 32;

type TransferQuery =
  | Omit<Extract<RegisterRequest, { kind: "inventory" }>, "epoch" | "nonce">
  | Omit<Extract<RegisterRequest, { kind: "fetch" }>, "epoch" | "nonce">;

/** What the scans of all members of one committee share. */
export interface ScanContext {
  readonly committee: Network;
  readonly trust: TransferTrust;
  readonly store: StateStore;
  readonly transport: RegisterTransport;
  readonly offers: Offers;
  readonly signal: AbortSignal;
  readonly onTransferred: () => void;
  readonly nowMs: () => number;
}

/** Codes of a member that is reachable, but has nothing to transfer now. */
const refusalCodes: readonly unknown[] = ["NOT_READY", "NOT_FOUND", "BEHIND", "BUSY"];

/**
 * Scans one member's inventory, page by page. It continues only once all values of a page are stored locally, whichever
 * scan fetched them. So a member that offers values and does not deliver them delays only its own scan.
 */
export class InventoryScan {
  readonly #context: ScanContext;
  readonly #member: number;
  #isSlow = false;
  /** By the kind of request. */
  readonly #timeoutMs = { inventory: timeout.firstMs, fetch: timeout.firstMs };
  /** Everything that the member has up to this key is durably stored on this host. */
  reached = "";
  /** When the member last responded or refused, milliseconds. */
  lastResponseMs: number = Number.NEGATIVE_INFINITY;

  constructor(context: ScanContext, member: number) {
    this.#context = context;
    this.#member = member;
  }

  async run(): Promise<void> {
    const { transport, signal, store } = this.#context;
    while (!signal.aborted && this.reached !== registerKeys.end) {
      try {
        const { items, until } = await this.#inventory();
        this.lastResponseMs = this.#context.nowMs();
        const offers = items.map((entry) => this.#context.offers.add(this.#member, entry));
        if (await this.#fetchMissing(offers)) {
          await store.flushed();
          this.reached = until ?? registerKeys.end;
          continue;
        }
      } catch (error) {
        // The member is not ready, keeps nothing of that epoch any more, or is faulty. The scan retries.
        if (refusalCodes.includes(codeOf(error))) this.lastResponseMs = this.#context.nowMs();
      }
      await pause(transport, retryMs, signal);
    }
  }

  async #request(query: TransferQuery, signal: AbortSignal): Promise<Uint8Array> {
    const { committee, trust, transport } = this.#context;
    const server = committee.writers[this.#member];
    if (server === undefined)
      throw new CodedError("INTERNAL", `there is no writer ${this.#member}`);
    const { group, epoch } = trust.network;
    const binding = { group, epoch, nonce: transport.nonce() };
    const request = encodeRequest({ ...binding, ...query });
    const reply = decodeReply(await transport.ask(server, request, { signal, isLong: true }));
    const signedBy = { key: server.nodeKey, verifier: trust.verifier };
    if (
      !reply.ok ||
      reply.value.body === undefined ||
      !isResponseTo(binding, reply.value, signedBy)
    )
      throw new CodedError("WRONG_ANSWER", `${server.name} sent a response that does not verify`);
    return reply.value.body;
  }

  /** Runs `work`, and aborts it after {@link timeout} or when the transfer ends. */
  async #withTimeout<T>(
    kind: TransferQuery["kind"],
    work: (signal: AbortSignal) => Promise<T>,
  ): Promise<T> {
    const { transport, signal } = this.#context;
    const stop = new AbortController();
    const abort = (): void => stop.abort();
    signal.addEventListener("abort", abort, { signal: stop.signal });
    const startedMs = this.#context.nowMs();
    const cancelTimer = transport.later(this.#timeoutMs[kind], () => {
      this.#timeoutMs[kind] = Math.min(timeout.maxMs, 2 * this.#timeoutMs[kind]);
      abort();
    });
    try {
      const result = await work(stop.signal);
      if (this.#context.nowMs() - startedMs < timeout.firstMs)
        this.#timeoutMs[kind] = timeout.firstMs;
      return result;
    } finally {
      cancelTimer();
      abort();
    }
  }

  async #inventory(): Promise<Page<InventoryEntry>> {
    const sourceEpoch = this.#context.committee.epoch;
    const after = this.reached;
    const body = await this.#withTimeout("inventory", (signal) =>
      this.#request({ kind: "inventory", sourceEpoch, after }, signal),
    );
    const page = read(body, pageShape(inventoryEntryShape), "inventory");
    if (!page.ok || !isValidPage(page.value, after))
      throw new CodedError("WRONG_ANSWER", "the inventory is malformed");
    return page.value;
  }

  /**
   * Fetches the missing values from this member, and waits for those that another scan is fetching. Returns whether all
   * of them are stored.
   */
  async #fetchMissing(offers: readonly InventoryOffer[]): Promise<boolean> {
    const requested = new Set<InventoryOffer>();
    const isMissing = (offer: InventoryOffer): boolean => !offer.isStored && !requested.has(offer);
    for (let missing = offers; !this.#context.signal.aborted; ) {
      missing = missing.filter(isMissing);
      if (missing.length === 0) break;
      const share = this.#ownShare(missing.filter(({ inFlight }) => inFlight === undefined));
      for (const offer of share) requested.add(offer);
      if (share.length > 0) await this.#fetch(share);
      else await Promise.race(new Set(missing.map(({ inFlight }) => inFlight)));
    }
    return offers.every((offer) => offer.isStored || (requested.has(offer) && isPastRecord(offer)));
  }

  /** Each scan starts at a different offset, so that the members share the work. */
  #ownShare(unclaimed: readonly InventoryOffer[]): readonly InventoryOffer[] {
    const from = Math.floor(
      (unclaimed.length * this.#member) / this.#context.committee.writers.length,
    );
    return unclaimed.slice(from, from + limits.registersFetchedMax);
  }

  async #fetch(offers: readonly InventoryOffer[]): Promise<void> {
    const { transport } = this.#context;
    const finished = new AbortController();
    const claim = pause(transport, hedgeMs, finished.signal).then(() => {
      this.#isSlow ||= !finished.signal.aborted;
      for (const offer of offers) if (offer.inFlight === claim) offer.inFlight = undefined;
    });
    if (!this.#isSlow) for (const offer of offers) offer.inFlight = claim;
    try {
      await this.#withTimeout("fetch", (signal) => this.#fetchAll(offers, signal));
    } finally {
      finished.abort();
      await claim;
    }
  }

  async #fetchAll(offers: readonly InventoryOffer[], signal: AbortSignal): Promise<void> {
    const sourceEpoch = this.#context.committee.epoch;
    const remaining = new Map(offers.map((offer) => [offer.key, offer]));
    while (remaining.size > 0) {
      const query: TransferQuery = { kind: "fetch", sourceEpoch, keys: [...remaining.keys()] };
      const fetched = read(await this.#request(query, signal), fetchedShape, "registers");
      const before = remaining.size;
      if (fetched.ok) await this.#store(fetched.value, remaining);
      // Stop if a response has none of the requested values.
      if (remaining.size === before) break;
    }
  }

  async #store(
    values: readonly (readonly [string, Uint8Array])[],
    remaining: Map<string, InventoryOffer>,
  ): Promise<void> {
    const { store, trust, transport, offers, signal, onTransferred } = this.#context;
    let verified = 0;
    for (const [key, stored] of values) {
      const offer = remaining.get(key);
      if (offer === undefined || !remaining.delete(key)) continue;
      const isVouched = offers.isVouched({ ...offer, checksum: storedChecksum(stored) });
      const admitted = admitTransferred(store, { key, stored, isVouched }, trust);
      if (admitted !== undefined) {
        store.write(admitted.writes);
        // The member may have delivered an older value than it offered.
        offer.isStored ||= coversEntry(offer, stored, admitted.at);
        if (admitted.writes.size > 0) onTransferred();
      }
      if (!isVouched && ++verified % verificationsPerYield === 0) await pause(transport, 0, signal);
    }
  }
}

/**
 * Whether the keys of a page ascend, and it is full or the last one. A Byzantine member could otherwise send short
 * pages forever.
 */
function isValidPage({ items, until }: Page<InventoryEntry>, after: string): boolean {
  const isAscending = items.every(({ key }, i) => key > (items[i - 1]?.key ?? after));
  const isFull = items.length >= limits.registersListedMax && items.at(-1)?.key === until;
  return isAscending && (until === undefined || isFull);
}
