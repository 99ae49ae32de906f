import {
  type Executed,
  executing,
  type MirrorConfig,
  type MirrorState,
  type MirrorView,
  type MissingChanges,
  type OrderedBatch,
} from "../../../src/core/mirror/index.ts";

/**
 * Executes a batch without pauses, until it is complete or lacks a change list. Unless `maySkip`, it throws the error for
 * which execution skipped something.
 */
export function execute(
  state: MirrorState,
  batch: OrderedBatch,
  use: { readonly view: MirrorView; readonly config: MirrorConfig; readonly maySkip?: boolean },
): Executed | MissingChanges {
  const steps = executing(state, batch, use);
  for (;;) {
    const step = steps.next();
    if (step.done === true) return use.maySkip === true ? step.value : withoutSkips(step.value);
    if (typeof step.value !== "number") return step.value;
  }
}

function withoutSkips(done: Executed): Executed {
  for (const event of done.events) if (event.type === "skipped") throw event.cause?.error;
  return done;
}

/** Like {@link execute}, for batches whose change lists are all available. */
export function executeWhole(...of: Parameters<typeof execute>): Executed {
  const done = execute(...of);
  if ("changes" in done) throw new Error(`change list ${done.changes.digest} is missing`);
  return done;
}
