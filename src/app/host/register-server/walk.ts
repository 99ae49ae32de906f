import { CodedError, limits } from "../../../core/base/index.ts";
import { read } from "../../../core/codec/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import {
  admit,
  decodeReply,
  encodeRequest,
  fetchedShape,
  type InventoryEntry,
  isAnswerTo,
  isLater,
  type Page,
  pageShape,
  type RegisterRequest,
  registerKeys,
  stockShape,
  sumOf,
  type TransferTrust,
} from "../../../core/register/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";
import { pause, type RegisterWay } from "../../client/registers/index.ts";
import { isHistory, type Offer, type Offers } from "./offers.ts";

/** Time limit for one answer, milliseconds. */
const timeoutMs = 20_000;
/** After this time, other walks may fetch the same values, milliseconds. */
const hedgeMs = 3000;
const againMs = 500;
/** Certificates verified before other work gets its turn. */
const verifiedAtOnce = 32;

type About =
  | Pick<Extract<RegisterRequest, { kind: "inventory" }>, "kind" | "of" | "after">
  | Pick<Extract<RegisterRequest, { kind: "fetch" }>, "kind" | "of" | "keys">;

/** What the walks through the members of one committee share. */
export interface Trail {
  readonly committee: Network;
  readonly trust: TransferTrust;
  readonly store: StateStore;
  readonly way: RegisterWay;
  readonly offers: Offers;
  readonly signal: AbortSignal;
  readonly onTaken: () => void;
  readonly nowMs: () => number;
}

/** What a member says that is there, but has nothing to hand over now. */
const refusals: readonly unknown[] = ["NOT_READY", "NOT_FOUND", "BEHIND", "BUSY"];

/**
 * Walks through everything that one member has, page by page. It continues only once all values of a page are here,
 * whichever walk fetched them. So a member that offers values and does not deliver them holds up only its own walk.
 */
export class Walk {
  readonly #trail: Trail;
  readonly #member: number;
  #isSlow = false;
  /** Everything that the member has up to this key is here and durable. */
  reached = "";
  /** When the member last answered or refused, milliseconds. */
  heardMs: number = Number.NEGATIVE_INFINITY;

  constructor(trail: Trail, member: number) {
    this.#trail = trail;
    this.#member = member;
  }

  async run(): Promise<void> {
    const { way, signal, store } = this.#trail;
    while (!signal.aborted && this.reached !== registerKeys.end) {
      try {
        const { items, until } = await this.#inventory();
        this.heardMs = this.#trail.nowMs();
        const offers = items.map((stock) => this.#trail.offers.take(this.#member, stock));
        if (await this.#bring(offers)) {
          await store.flushed();
          this.reached = until ?? registerKeys.end;
          continue;
        }
      } catch (error) {
        // The member is not ready, keeps nothing of that epoch any more, or lies. It is asked again.
        if (refusals.includes((error as { code?: unknown }).code))
          this.heardMs = this.#trail.nowMs();
      }
      await pause(way, againMs, signal);
    }
  }

  async #ask(about: About, signal: AbortSignal): Promise<Uint8Array> {
    const { committee, trust, way } = this.#trail;
    const server = committee.writers[this.#member];
    if (server === undefined)
      throw new CodedError("INTERNAL", `there is no writer ${this.#member}`);
    const { group, epoch } = trust.network;
    const question = { group, epoch, nonce: way.nonce() };
    const request = encodeRequest({ ...question, ...about });
    const reply = decodeReply(await way.ask(server, request, { signal, isLong: true }));
    const by = { key: server.nodeKey, verifier: trust.verifier };
    if (!reply.ok || reply.value.body === undefined || !isAnswerTo(question, reply.value, by))
      throw new CodedError("WRONG_ANSWER", `${server.name} gave an answer that does not verify`);
    return reply.value.body;
  }

  /** Runs `work`, and aborts it after {@link timeoutMs} or when the transfer ends. */
  async #patiently<T>(work: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const { way, signal } = this.#trail;
    const stop = new AbortController();
    const callOff = (): void => stop.abort();
    signal.addEventListener("abort", callOff, { signal: stop.signal });
    const settled = way.later(timeoutMs, callOff);
    try {
      return await work(stop.signal);
    } finally {
      settled();
      callOff();
    }
  }

  async #inventory(): Promise<Page<InventoryEntry>> {
    const [of, after] = [this.#trail.committee.epoch, this.reached];
    const body = await this.#patiently((signal) =>
      this.#ask({ kind: "inventory", of, after }, signal),
    );
    const page = read(body, pageShape(stockShape), "inventory");
    if (!page.ok || !isSound(page.value, after))
      throw new CodedError("WRONG_ANSWER", "the inventory is malformed");
    return page.value;
  }

  /**
   * Fetches the offered values that are missing from this member, and waits for those that another walk is fetching.
   * Returns whether all of them are here.
   */
  async #bring(offers: readonly Offer[]): Promise<boolean> {
    const asked = new Set<Offer>();
    const isOpen = (one: Offer): boolean => !one.isHere && !asked.has(one);
    for (let open = offers; !this.#trail.signal.aborted; ) {
      open = open.filter(isOpen);
      if (open.length === 0) break;
      const some = this.#shareOf(open.filter(({ coming }) => coming === undefined));
      for (const one of some) asked.add(one);
      if (some.length > 0) await this.#fetch(some);
      else await Promise.race(new Set(open.map(({ coming }) => coming)));
    }
    return offers.every(({ isHere }) => isHere);
  }

  /** Each member is asked for another part first, so that they share the work. */
  #shareOf(free: readonly Offer[]): readonly Offer[] {
    const from = Math.floor((free.length * this.#member) / this.#trail.committee.writers.length);
    return free.slice(from, from + limits.registersFetchedMax);
  }

  async #fetch(offers: readonly Offer[]): Promise<void> {
    const { way } = this.#trail;
    const over = new AbortController();
    const late = pause(way, hedgeMs, over.signal).then(() => {
      this.#isSlow ||= !over.signal.aborted;
      for (const one of offers) if (one.coming === late) one.coming = undefined;
    });
    if (!this.#isSlow) for (const one of offers) one.coming = late;
    try {
      await this.#patiently((signal) => this.#fetchAll(offers, signal));
    } finally {
      over.abort();
      await late;
    }
  }

  async #fetchAll(offers: readonly Offer[], signal: AbortSignal): Promise<void> {
    const of = this.#trail.committee.epoch;
    const rest = new Map(offers.map((one) => [one.key, one]));
    while (rest.size > 0) {
      const about = { kind: "fetch", of, keys: [...rest.keys()] } as const;
      const found = read(await this.#ask(about, signal), fetchedShape, "registers");
      const before = rest.size;
      if (found.ok) await this.#take(found.value, rest);
      // An answer without any of the requested values is the last one.
      if (rest.size === before) break;
    }
    for (const one of rest.values()) one.isHere ||= isHistory(one);
  }

  async #take(
    given: readonly (readonly [string, Uint8Array])[],
    rest: Map<string, Offer>,
  ): Promise<void> {
    const { store, trust, way, offers, signal, onTaken } = this.#trail;
    let verified = 0;
    for (const [key, stored] of given) {
      const offer = rest.get(key);
      if (offer === undefined || !rest.delete(key)) continue;
      const isVouched = offers.isVouched(key, sumOf(stored));
      const taken = admit(store, { key, stored, isVouched }, trust);
      if (taken !== undefined) {
        store.write(taken.writes);
        // The member may have delivered an older value than it offered.
        offer.isHere ||= !isLater(offer.at, taken.at);
        if (taken.writes.size > 0) onTaken();
      }
      if (!isVouched && ++verified % verifiedAtOnce === 0) await pause(way, 0, signal);
    }
  }
}

/**
 * Whether the keys of a page rise, and it is full or the last one. A liar could otherwise send short pages for ever.
 */
function isSound({ items, until }: Page<InventoryEntry>, after: string): boolean {
  const isRising = items.every(({ key }, i) => key > (items[i - 1]?.key ?? after));
  const isFull = items.length >= limits.registersListedMax && items.at(-1)?.key === until;
  return isRising && (until === undefined || isFull);
}
