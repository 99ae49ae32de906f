import { setTimeout as sleep } from "node:timers/promises";
import * as v from "valibot";
import { CodedError, type Digest } from "../../../../core/base/index.ts";
import { askFields } from "../../../shared/http/index.ts";

/** What one writer reports about an update that waits until enough writers have seen its bytes at their source. */
export interface Witnessed {
  readonly writer: string;
  readonly state: "looking" | "seen" | "refused" | "not-asked" | "silent" | "done";
  readonly detail: string;
}

/** Too few writers saw the content of the update at its source. */
export class NotWitnessedError extends Error {
  override readonly name = "NotWitnessedError";
  readonly code = "NOT_WITNESSED";
  readonly rows: readonly Witnessed[];
  constructor(rows: readonly Witnessed[], observers: number) {
    const told = rows.map(
      ({ writer, state, detail }) => `\n  ${writer}: ${state}${detail === "" ? "" : `: ${detail}`}`,
    );
    super(
      `not admitted: fewer than ${observers} writers saw the same content at the source${told.join("")}\nit is published if they see it within a day; check the source and the writers' [[import]] settings, then import again`,
    );
    this.rows = rows;
  }
}

const pollMs = 300;
/** Milliseconds after which writers that still look no longer extend the wait. A large archive may take hours. */
const longestMs = 2 * 3_600_000;

const answerSchema = v.variant("state", [
  v.object({ state: v.picklist(["finished", "settled"]) }),
  v.object({
    state: v.literal("pending"),
    witness: v.optional(
      v.object({
        state: v.picklist(["looking", "seen", "refused", "not-asked"]),
        detail: v.string(),
      }),
    ),
  }),
]);

/** Asks one writer. It counts as silent if it does not know the update, or if its answer is malformed. */
async function askOne(writer: string, id: Digest): Promise<Witnessed> {
  const url = `${writer}/.smalti/v1/updates/${id}`;
  const json = await askFields(url, { timeoutMs: 5000 }).catch(() => undefined);
  const answer = v.safeParse(answerSchema, json);
  if (!answer.success) return { writer, state: "silent", detail: "" };
  if (answer.output.state !== "pending") return { writer, state: "done", detail: "" };
  // The writer still fetches the content.
  const { state, detail } = answer.output.witness ?? { state: "looking", detail: "" };
  return { writer, state, detail };
}

/**
 * Resolves when `believed` writers report that the order decided on the update. The receipt is the proof. Throws
 * {@link NotWitnessedError} after `timeoutMs` in which too few writers could still see the content, because the others
 * refused or are silent. Throws NO_QUORUM if fewer than `believed` writers know the update: then it is not ordered.
 */
export async function untilWitnessed(options: {
  readonly writers: readonly string[];
  readonly id: Digest;
  readonly observers: number;
  /** Number of writers of which at least one is honest. */
  readonly believed: number;
  readonly timeoutMs: number;
  readonly onSeen?: ((rows: readonly Witnessed[]) => void) | undefined;
}): Promise<void> {
  const { writers, id, observers, believed, timeoutMs, onSeen } = options;
  const startedMs = performance.now();
  let hopefulMs = startedMs;
  for (;;) {
    const rows = await Promise.all(writers.map((writer) => askOne(writer, id)));
    onSeen?.(rows);
    const count = (wanted: Witnessed["state"]): number =>
      rows.filter(({ state }) => state === wanted).length;
    if (count("done") >= believed) return;
    const [looking, seen] = [count("looking"), count("seen")];
    // Wait only while a writer looks and its result can matter, and never longer than `longestMs`.
    const isOpen = looking > 0 && looking + seen >= observers;
    if (isOpen && performance.now() < startedMs + longestMs) hopefulMs = performance.now();
    if (performance.now() > hopefulMs + timeoutMs) {
      if (writers.length - count("silent") >= believed)
        throw new NotWitnessedError(rows, observers);
      throw new CodedError("NO_QUORUM", `the update ${id} was not ordered`);
    }
    await sleep(pollMs);
  }
}
