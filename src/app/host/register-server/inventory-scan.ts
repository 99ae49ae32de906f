import { Backoff, CodedError, codeOf, limits } from "../../../core/base/index.ts";
import { read } from "../../../core/codec/index.ts";
import { type Network, refoundingsOf } from "../../../core/committee/index.ts";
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
  type RegisterView,
  registerKeys,
  storedChecksum,
  type TransferTrust,
} from "../../../core/register/index.ts";
import { pause, type RegisterTransport } from "../../client/registers/index.ts";
import type { GroupCommit } from "./group-commit.ts";
import { type InventoryOffer, isPastRecord, type Offers } from "./offers.ts";

/** Timeout of one response. It doubles when it expires, since the link may be slow, until a response is quick again. */
const timeout = { firstMs: 20_000, maxMs: 160_000 };
/** A scan waits for another one's fetch for this multiple of the time that its own last request took, plus `extraMs`. */
const patience = { factor: 2, extraMs: 20 };
/** Backoff after an unproductive request. When an epoch begins, the other members are only a moment behind. */
const retry = { firstMs: 50, maxMs: 500 };
/** Certificates verified before the scan yields to the event loop. */
const verificationsPerYield = 32;

/** Key space of the positions of timed scans. */
export const scanCursors = { start: "m/scan/", end: "m/scan0" } as const;

type TransferQuery =
  | Omit<Extract<RegisterRequest, { kind: "inventory" }>, "epoch" | "nonce">
  | Omit<Extract<RegisterRequest, { kind: "fetch" }>, "epoch" | "nonce">;

/** What the scans of all members of one committee share. */
export interface ScanContext {
  readonly committee: Network;
  readonly trust: TransferTrust;
  /** The epoch that requests name. Members respond for their own epoch only if they have every earlier write. */
  readonly epoch: number;
  /**
   * Whether the transfer ends when no new record arrives. A scan then skips proposals, which a liar could send without
   * end, and continues after a restart where it was.
   */
  readonly isTimed: boolean;
  readonly view: RegisterView;
  readonly commit: GroupCommit;
  readonly transport: RegisterTransport;
  readonly offers: Offers;
  readonly signal: AbortSignal;
  /** `newBytes` is the size of a record that is the latest of its register, and else 0. */
  readonly onTransferred: (newBytes: number) => void;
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
  /** How long its last successful request took, milliseconds. */
  #requestMs = 0;
  /** By the kind of request. */
  readonly #timeoutMs = { inventory: timeout.firstMs, fetch: timeout.firstMs };
  /** Everything that the member has up to this key is durably stored on this host. */
  reached: string;
  /** When the member last responded or refused, milliseconds. */
  lastResponseMs: number = Number.NEGATIVE_INFINITY;

  constructor(context: ScanContext, member: number) {
    this.#context = context;
    this.#member = member;
    const cursor = context.view.get(this.#cursorKey);
    const start = cursor === undefined ? registerKeys.from("") : Buffer.from(cursor).toString();
    this.reached = context.isTimed ? start : "";
  }

  get #cursorKey(): string {
    const { committee, trust } = this.#context;
    // A member may receive more between two refoundings.
    return `${scanCursors.start}${refoundingsOf(trust.network).length}/${committee.epoch}/${this.#member}`;
  }

  /** Call it when the transfer is complete, so that a later one begins anew. */
  forgetCursor(): void {
    const { commit, view } = this.#context;
    if (view.get(this.#cursorKey) !== undefined)
      commit.writeTransferred(new Map([[this.#cursorKey, undefined]]));
  }

  async run(): Promise<void> {
    const { transport, signal } = this.#context;
    const backoff = new Backoff(retry);
    while (!signal.aborted && this.reached !== registerKeys.end) {
      const isProductive = await this.#scanPage().catch((error: unknown) => {
        // The member is not ready, keeps nothing of that epoch any more, or is faulty. The scan retries.
        if (refusalCodes.includes(codeOf(error))) this.lastResponseMs = this.#context.nowMs();
        return false;
      });
      if (!isProductive) await pause(transport, backoff.next(), signal);
    }
  }

  /** Returns whether the next request may follow at once. */
  async #scanPage(): Promise<boolean> {
    const { items, until } = await this.#inventory();
    this.lastResponseMs = this.#context.nowMs();
    const offers = items.map((entry) => this.#context.offers.add(this.#member, entry));
    if (!(await this.#fetchMissing(offers))) return false;
    const { commit, isTimed } = this.#context;
    // The last page is read again, so that a member that has gone does not count as finished.
    if (isTimed && until !== undefined && !this.#context.signal.aborted)
      commit.writeTransferred(new Map([[this.#cursorKey, Buffer.from(until)]]));
    await commit.sync();
    this.reached = until ?? registerKeys.end;
    // A Byzantine member could invent pages of past records without end, since it need not deliver them.
    return 2 * offers.filter(({ isStored }) => isStored).length >= offers.length;
  }

  async #request(query: TransferQuery, signal: AbortSignal): Promise<Uint8Array> {
    const { committee, epoch, trust, transport } = this.#context;
    const server = committee.writers[this.#member];
    if (server === undefined)
      throw new CodedError("INTERNAL", `there is no writer ${this.#member}`);
    const { group } = trust.network;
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
      this.#requestMs = this.#context.nowMs() - startedMs;
      if (this.#requestMs < timeout.firstMs) this.#timeoutMs[kind] = timeout.firstMs;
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
   * Fetches the missing values from this member. It leaves those that another scan is fetching to that one, but waits
   * only once per page, and only as long as its own speed justifies. Returns whether all of them are stored.
   */
  async #fetchMissing(offers: readonly InventoryOffer[]): Promise<boolean> {
    const requested = new Set<InventoryOffer>();
    const isMissing = (offer: InventoryOffer): boolean => !offer.isStored && !requested.has(offer);
    let hasWaited = false;
    for (let missing = offers; !this.#context.signal.aborted;) {
      missing = missing.filter(isMissing);
      if (missing.length === 0) break;
      const unclaimed = missing.filter(({ inFlight }) => inFlight === undefined);
      const share = this.#ownShare(unclaimed.length === 0 && hasWaited ? missing : unclaimed);
      for (const offer of share) requested.add(offer);
      hasWaited ||= share.length === 0;
      await (share.length > 0 ? this.#fetch(share) : this.#awaitOthers(missing));
    }
    return offers.every((offer) => offer.isStored || (requested.has(offer) && isPastRecord(offer)));
  }

  async #awaitOthers(offers: readonly InventoryOffer[]): Promise<void> {
    const waited = new AbortController();
    const ms = patience.factor * this.#requestMs + patience.extraMs;
    await Promise.race([
      Promise.allSettled(new Set(offers.map(({ inFlight }) => inFlight))),
      pause(this.#context.transport, ms, waited.signal),
    ]);
    waited.abort();
  }

  /** Each scan starts at a different offset, so that the members share the work. */
  #ownShare(unclaimed: readonly InventoryOffer[]): readonly InventoryOffer[] {
    const from = Math.floor(
      (unclaimed.length * this.#member) / this.#context.committee.writers.length,
    );
    return unclaimed.slice(from, from + limits.registersFetchedMax);
  }

  async #fetch(offers: readonly InventoryOffer[]): Promise<void> {
    const fetching = this.#withTimeout("fetch", (signal) => this.#fetchAll(offers, signal));
    for (const offer of offers) offer.inFlight = fetching;
    try {
      await fetching;
    } finally {
      for (const offer of offers) if (offer.inFlight === fetching) offer.inFlight = undefined;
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
    const { transport, offers, signal } = this.#context;
    let verified = 0;
    for (const [key, stored] of values) {
      const offer = remaining.get(key);
      if (offer === undefined || !remaining.delete(key)) continue;
      const isVouched = offers.isVouched({ ...offer, checksum: storedChecksum(stored) });
      this.#admit(offer, stored, isVouched);
      if (++verified % verificationsPerYield === 0) await pause(transport, 0, signal);
    }
  }

  #admit(offer: InventoryOffer, stored: Uint8Array, isVouched: boolean): void {
    const { view, commit, trust, onTransferred } = this.#context;
    const admitted = admitTransferred(view, { key: offer.key, stored, isVouched }, trust);
    if (admitted === undefined) return;
    // The member may have delivered an older value than it offered.
    offer.isStored ||= coversEntry(offer, stored, admitted.at);
    if (admitted.writes.size === 0) return;
    commit.writeTransferred(admitted.writes);
    onTransferred(admitted.isNew ? stored.length : 0);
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
