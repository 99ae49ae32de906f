import { assert, fromHex } from "../base/index.ts";
import { encode } from "../codec/index.ts";
import { taggedDigest } from "../crypto/index.ts";
import type { OrderedMessage } from "./execution.ts";
import { type BatchTask, type ExecutionUnit, type Skipped, unitKey } from "./skips.ts";
import type { PendingUpdate } from "./state.ts";
import { messageKinds } from "./update/update.ts";

/**
 * The number of messages of one author and kind, or updates of one publisher, that a batch skips individually. Beyond
 * it, the batch skips all of them. Each skip re-executes the batch, so this bounds the work that one party can cause.
 */
const singleSkipsMax = 3;

/** Work in progress. It is cheap to make: digests are computed only in a batch that skips something. */
export type Scope =
  | { readonly message: OrderedMessage }
  | { readonly update: Pick<PendingUpdate, "id" | "publisher"> }
  | { readonly task: BatchTask };

/** A unit, and the group that replaces it after too many skips. */
interface Units {
  readonly single: ExecutionUnit;
  readonly group: ExecutionUnit | undefined;
}

const outsideMessages = { id: undefined, author: undefined, messageKind: undefined } as const;
const wholeBatch: ExecutionUnit = { ...outsideMessages, unit: "batch" };

/**
 * The units that one batch skips, over all attempts to execute it. What an attempt does depends only on the units that it
 * reaches and skips, and it logs exactly those. A replay that starts with the logged units therefore does the same.
 */
export class SkipSet {
  /**
   * Keyed by {@link unitKey}. Bound: four units per author and kind and per publisher in one batch, plus its tasks and
   * its certified skips.
   */
  readonly #causes = new Map<string, Skipped["cause"]>();
  /**
   * The number of skipped members of each group. Bound: one entry per author and kind, and per publisher, in one batch.
   */
  readonly #counts = new Map<string, number>();
  /** The scopes that the current attempt is in, outermost first. Bound: two, a message or task and an update. */
  #open: Scope[] = [];
  /** Bound: a subset of `#causes`. */
  #reached = new Map<string, Skipped>();

  /** `known`: the units that the certified log names for this batch. */
  constructor(known: readonly ExecutionUnit[]) {
    for (const unit of known) this.#causes.set(unitKey(unit), undefined);
  }

  /** What the current attempt has skipped, in order. */
  get reached(): readonly Skipped[] {
    return [...this.#reached.values()];
  }

  beginAttempt(): void {
    this.#open = [];
    this.#reached = new Map();
    this.#reach(wholeBatch);
  }

  /** Opens a scope, and returns whether to execute it. The caller calls {@link leave} in either case, unless it throws. */
  enter(scope: Scope): boolean {
    this.#open.push(scope);
    if (this.#causes.size === 0) return true;
    // Listeners number client records without reading the transparency log, so a record is skipped only for its own
    // fault.
    const isRecord = "message" in scope && scope.message.kind === messageKinds.append;
    if (!isRecord && this.#reach(wholeBatch)) return false;
    const { single, group } = this.#unitsOf(scope);
    return !((group !== undefined && this.#reach(group)) || this.#reach(single));
  }

  leave(): void {
    assert(this.#open.pop() !== undefined, "only an open scope is left");
  }

  /**
   * Adds the innermost unit that was open when `error` was thrown and is not skipped yet. Returns false if there is none,
   * so that another attempt would fail too.
   */
  blame(error: unknown): boolean {
    for (const scope of this.#open.toReversed()) {
      const { single, group } = this.#unitsOf(scope);
      if ([single, group].some((unit) => unit && this.#causes.has(unitKey(unit)))) continue;
      const isTooMany = group !== undefined && this.#countIn(group) > singleSkipsMax;
      return this.#add(isTooMany ? group : single, error);
    }
    return this.#add(wholeBatch, error);
  }

  #countIn(group: ExecutionUnit): number {
    const count = (this.#counts.get(unitKey(group)) ?? 0) + 1;
    this.#counts.set(unitKey(group), count);
    return count;
  }

  #add(unit: ExecutionUnit, error: unknown): boolean {
    if (this.#causes.has(unitKey(unit))) return false;
    this.#causes.set(unitKey(unit), { error });
    return true;
  }

  /** Whether a unit is skipped. If so, the attempt will log it. */
  #reach(unit: ExecutionUnit): boolean {
    const key = unitKey(unit);
    if (!this.#causes.has(key)) return false;
    if (!this.#reached.has(key)) this.#reached.set(key, { unit, cause: this.#causes.get(key) });
    return true;
  }

  #unitsOf(scope: Scope): Units {
    if ("task" in scope)
      return { single: { ...outsideMessages, unit: scope.task }, group: undefined };
    const message = this.#open.find((open) => "message" in open)?.message;
    const during = { author: message?.author, messageKind: message?.kind };
    if ("update" in scope) {
      const { id, publisher } = scope.update;
      return {
        single: { ...during, unit: "update", id },
        group: {
          ...during,
          unit: "updates",
          id: taggedDigest("skip", encode([fromHex(publisher)])),
        },
      };
    }
    const { author, kind, bytes } = scope.message;
    return {
      single: {
        ...during,
        unit: "message",
        id: taggedDigest("skip", encode([author, kind, bytes])),
      },
      group: { ...during, unit: "messages", id: taggedDigest("skip", encode([author, kind])) },
    };
  }
}
