import { setTimeout as sleep } from "node:timers/promises";
import { CodedError, type Digest } from "../../../core/base/index.ts";
import { call, updateWitnessEndpoint } from "../../shared/api/index.ts";
import { requestQuorum } from "../verify/index.ts";

/** One writer's report on an imported update, which waits until enough writers have verified it against its source. */
export interface WitnessStatus {
  /** The writer's URL. */
  readonly writer: string;
  /**
   * `looking`: still fetching or checking. `seen`: the source has the same content. `refused`: the check failed.
   * `not-asked`: the writer does not check this source. `silent`: no valid response. `done`: the update is no longer
   * pending.
   */
  readonly state: "looking" | "seen" | "refused" | "not-asked" | "silent" | "done";
  /** The writer's explanation; may be empty. */
  readonly detail: string;
}

/** Too few writers found the update's content at its source. */
export class NotWitnessedError extends CodedError {
  override readonly name = "NotWitnessedError";
  declare readonly code: "NOT_WITNESSED";
  readonly rows: readonly WitnessStatus[];
  constructor(rows: readonly WitnessStatus[], observers: number) {
    const lines = rows.map(
      ({ writer, state, detail }) => `\n  ${writer}: ${state}${detail === "" ? "" : `: ${detail}`}`,
    );
    super(
      "NOT_WITNESSED",
      `not admitted: fewer than ${observers} writers saw the same content at the source${lines.join("")}\nit is published if they see it within a day; check the source and the writers' [[import]] settings, then import again`,
    );
    this.rows = rows;
  }
}

const pollMs = 300;
/** Milliseconds after which running checks no longer extend the wait. A large archive may take hours. */
const waitMsMax = 2 * 3_600_000;

/** Milliseconds that the other writers get once a quorum has responded. */
const remainingMs = 3000;

/** Queries all writers. One counts as silent if it does not know the update, or if its response is malformed. */
async function fetchWitnessReports(
  writers: readonly string[],
  id: Digest,
  signal: AbortSignal | undefined,
): Promise<readonly WitnessStatus[]> {
  const request = (writer: string, requestSignal: AbortSignal): Promise<WitnessStatus> =>
    fetchWitnessReport(writer, id, requestSignal);
  const rows = await requestQuorum(writers, request, { signal, remainingMs });
  return writers.map(
    (writer) =>
      rows.find((row) => row.writer === writer) ?? { writer, state: "silent", detail: "" },
  );
}

async function fetchWitnessReport(
  writer: string,
  id: Digest,
  signal: AbortSignal,
): Promise<WitnessStatus> {
  const response = await call(writer, updateWitnessEndpoint, { id }, { timeoutMs: 5000, signal });
  if (response.state !== "pending") return { writer, state: "done", detail: "" };
  // The writer is still fetching the content.
  const { state, detail } = response.witness ?? { state: "looking", detail: "" };
  return { writer, state, detail };
}

/**
 * Resolves when `believed` writers report that the update has an outcome; the receipt proves it later. Throws {@link
 * NotWitnessedError} once too few writers could still confirm the content for `timeoutMs`, because the others refused
 * or are silent. Throws NO_QUORUM if fewer than `believed` writers know the update: then it was not ordered.
 */
export async function waitForWitnesses(options: {
  readonly writers: readonly string[];
  readonly id: Digest;
  readonly observers: number;
  /** Number of writers that must agree, so that at least one of them is honest. */
  readonly believed: number;
  readonly timeoutMs: number;
  readonly onSeen?: ((rows: readonly WitnessStatus[]) => void) | undefined;
  readonly signal?: AbortSignal;
}): Promise<void> {
  const { writers, id, observers, believed, timeoutMs, onSeen, signal } = options;
  const startedMs = performance.now();
  let lastViableMs = startedMs;
  for (;;) {
    const rows = await fetchWitnessReports(writers, id, signal);
    onSeen?.(rows);
    const count = (expected: WitnessStatus["state"]): number =>
      rows.filter(({ state }) => state === expected).length;
    if (count("done") >= believed) return;
    const looking = count("looking");
    const seen = count("seen");
    // Extend the wait only while a running check can still decide the outcome, and never beyond `waitMsMax`.
    const canSucceed = looking > 0 && looking + seen >= observers;
    if (canSucceed && performance.now() < startedMs + waitMsMax) lastViableMs = performance.now();
    if (performance.now() > lastViableMs + timeoutMs) {
      if (writers.length - count("silent") >= believed)
        throw new NotWitnessedError(rows, observers);
      throw new CodedError("NO_QUORUM", `the update ${id} was not ordered`);
    }
    await sleep(pollMs, undefined, { signal });
  }
}
