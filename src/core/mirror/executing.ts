import { assert, hasRule } from "../base/index.ts";
import { Execution } from "./execute.ts";
import type { Executed, Executing, MirrorConfig, MirrorView, OrderedBatch } from "./execution.ts";
import { SkipSet } from "./skip-set.ts";
import type { ExecutionUnit } from "./skips.ts";
import type { MirrorState } from "./state.ts";
import { MissingNodeError } from "./tree/directory-node.ts";
import { UnreadableWriteError, WriteCheck } from "./write-check.ts";

interface Environment {
  readonly view: MirrorView;
  readonly config: MirrorConfig;
}

/**
 * Executes one batch on the replicated state machine of trees, in steps. Pure: the same state and batch yield the same
 * state, writes and events on every host. Nothing takes effect before the last step, so the caller may abandon them at
 * any time.
 *
 * If a unit of the batch throws, the batch is executed again without it, and the log records that
 * (`docs/decisions/58-skipped-execution.md`). Errors of the view, and other errors of this host alone, are passed on.
 */
export function executing(
  state: MirrorState,
  batch: OrderedBatch,
  environment: Environment,
): Executing<Executed> {
  assert(batch.index === state.commit.index + 1, "batches execute in order");
  assert(state.membership.next === undefined, "an epoch that has ended executes nothing");
  assert(environment.config.heldQuorum > 0, "a published update has holders");
  return batch.applications === 0 && batch.messages.length === 0
    ? executingEmpty(state, batch)
    : executingGuarded(state, batch, environment);
}

/**
 * An empty commit changes only the commit index and the time. Idle rounds must cost almost nothing, and in an idle
 * network no writer certifies them, so a reader could not verify any other effect.
 */
// biome-ignore lint/correctness/useYield: it is complete after one step
function* executingEmpty(
  before: MirrorState,
  { index, digest, tsMs }: OrderedBatch,
): Executing<Executed> {
  // After a reset, time goes back only with a message: no writer vouches for the time of an empty commit.
  const atMs = hasRule("timeResets", before) ? Math.max(before.tsMs, tsMs) : tsMs;
  const state = { ...before, commit: { index, digest }, tsMs: atMs };
  return { state, writes: new Map(), events: [], appends: [] };
}

function* executingGuarded(
  state: MirrorState,
  batch: OrderedBatch,
  environment: Environment,
): Executing<Executed> {
  const skips = new SkipSet(knownSkips(batch, environment));
  const view = new WatchedView(environment.view);
  let checksEachUnit = false;
  for (;;) {
    try {
      const executed = yield* attempt(state, batch, {
        ...environment,
        view,
        skips,
        checksEachUnit,
      });
      view.throwIfFailed();
      return executed;
    } catch (error) {
      view.throwIfFailed();
      // The check of the whole batch does not tell which unit wrote the value.
      if (error instanceof UnreadableWriteError && !checksEachUnit) checksEachUnit = true;
      else if (isLocal(error) || !skips.blame(error)) throw error;
    }
  }
}

function* attempt(
  state: MirrorState,
  batch: OrderedBatch,
  environment: Environment & { readonly skips: SkipSet; readonly checksEachUnit: boolean },
): Executing<Executed> {
  environment.skips.beginAttempt();
  const check = hasRule("checkedWrites", state) ? new WriteCheck(state) : undefined;
  const unitCheck = environment.checksEachUnit ? check : undefined;
  const executed = yield* new Execution(state, batch, { ...environment, unitCheck }).execute();
  if (check !== undefined) yield* check.verify(executed);
  return executed;
}

function knownSkips(batch: OrderedBatch, { view, config }: Environment): readonly ExecutionUnit[] {
  return (view.knownSkips?.(batch.index) ?? []).filter(
    ({ epoch, commit }) => epoch === config.configuration.epoch && commit.digest === batch.digest,
  );
}

/** Whether an error comes from this host's store or memory, so that other hosts would not see it. */
function isLocal(error: unknown): boolean {
  const isOutOfMemory = error instanceof RangeError && error.message.includes("allocation failed");
  return isOutOfMemory || error instanceof MissingNodeError;
}

/** Remembers an error of the view, even if execution catches or wraps it. */
class WatchedView implements MirrorView {
  readonly #view: MirrorView;
  #failure: { readonly error: unknown } | undefined;

  constructor(view: MirrorView) {
    this.#view = view;
  }

  readonly get: MirrorView["get"] = (key) => this.#watch(() => this.#view.get(key));
  readonly changes: MirrorView["changes"] = (list) => this.#watch(() => this.#view.changes(list));

  #watch<T>(read: () => T): T {
    try {
      return read();
    } catch (error) {
      this.#failure ??= { error };
      throw error;
    }
  }

  throwIfFailed(): void {
    if (this.#failure !== undefined) throw this.#failure.error;
  }
}
