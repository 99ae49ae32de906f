import { setTimeout as sleep } from "node:timers/promises";
import { CodedError, type Digest, messageOf } from "../../../core/base/index.ts";
import type { Trust } from "../../../core/proof/index.ts";
import { type Attempt, failOver, linkedAbort, ServerError } from "../../shared/http/index.ts";
import { agreedRefusal, rememberSlow } from "../verify/index.ts";
import { ApprovalNeededError } from "./publish-errors.ts";
import { agreementThreshold, awaitReceipt, type Settled } from "./receipts.ts";
import { untilReplicated } from "./replication.ts";
import { settleTimeoutMs } from "./stepwise-upload.ts";
import { NotWitnessedError } from "./witnesses.ts";

/**
 * A writer has stalled after `ms` milliseconds without progress, plus the time in which a fast one decodes the change
 * list and makes the content durable; bytes per millisecond.
 */
const stall = { ms: 5000, listBytesPerMs: 1000, bytesPerMs: 100_000 };
/** Bytes of a change list that the slowest writer executes per millisecond. */
const executedBytesPerMs = 100;

/** Size of an update's change list, and of the list and the blobs together. */
export interface UpdateBytes {
  readonly list: number;
  readonly total: number;
}

/** A signed record, and the writers that may order it. */
interface Submission {
  readonly writers: readonly string[];
  readonly id: Digest;
  readonly bytes?: UpdateBytes;
  readonly onSlowWriter?: ((writer: string) => void) | undefined;
  /** Waits for what must happen between the submission and the receipt. */
  readonly beforeReceipt?: (signal: AbortSignal) => Promise<void>;
}

const noBytes: UpdateBytes = { list: 0, total: 0 };

/** At the end of an epoch, all writers refuse at once for a moment. The waits before further attempts, milliseconds. */
const backoffMs: readonly number[] = [500, 1000, 2000, 4000];

/**
 * Submits a record through one of the writers, and waits for its receipt. A single writer's refusal may be dishonest,
 * so a refusal counts only if more than f writers agree on it.
 */
export async function submitWithFailover(
  trust: Trust,
  submission: Submission,
  submit: (writer: string, attempt: Attempt) => Promise<void>,
): Promise<Settled> {
  for (let attempts = 0; ; attempts++) {
    const outcome = await submitToAny(trust, submission, submit);
    if ("settled" in outcome) return outcome.settled;
    const waitMs = outcome.isPassing ? backoffMs[attempts] : undefined;
    if (waitMs === undefined) throw outcome.error;
    await sleep(waitMs);
  }
}

async function submitToAny(
  trust: Trust,
  submission: Submission,
  submit: (writer: string, attempt: Attempt) => Promise<void>,
): Promise<
  { readonly settled: Settled } | { readonly error: CodedError; readonly isPassing: boolean }
> {
  const { writers, bytes = noBytes, onSlowWriter } = submission;
  const slow = new Set<string>();
  const onSlow = (writer: string): void => {
    if (slow.has(writer)) return;
    slow.add(writer);
    rememberSlow(writer);
    onSlowWriter?.(writer);
  };
  // Any attempt can get the receipt, also one whose writer has withheld the update.
  let lastWriter: string | undefined;
  const outcome = await failOver(writers, {
    request: (writer, attempt) =>
      attempt.progress.locally(async () => {
        attempt.progress.expect(bytes.total);
        await submit(writer, attempt);
        if (lastWriter !== undefined && lastWriter !== writer) onSlow(lastWriter);
        lastWriter = writer;
        return awaitOutcome(trust, { ...submission, writer }, attempt);
      }),
    counts: "sent",
    stallMs: stall.ms + bytes.list / stall.listBytesPerMs + bytes.total / stall.bytesPerMs,
    // One of f + 1 writers is honest.
    atOnceMax: Math.max(2, trust.network.faults.f + 1),
    onLate: onSlow,
    onSlow,
    // The update is ordered already. Another writer could do no more.
    isFinal: (error) => error instanceof NotWitnessedError || error instanceof ApprovalNeededError,
  });
  if (outcome.winner !== undefined)
    return { settled: { ...outcome.winner.response, writer: lastWriter ?? outcome.winner.party } };
  const errors = [...outcome.errors].map(([writer, error]) =>
    error instanceof ServerError
      ? error
      : new CodedError("NO_SERVER", `${writer}: ${causeOf(error)}`),
  );
  const writerErrors = errors.filter((error) => !isNotAWriter(error));
  const enough = agreementThreshold(trust, writers);
  const refusal = agreedRefusal(writerErrors, enough);
  if (refusal) throw refusal;
  const lines = errors.map(({ message }) => `\n  ${message}`);
  const summary =
    lastWriter === undefined ? "no writer accepted the update" : "the update has no receipt yet";
  const advice = "see smalti status, and run the same command again; it continues where it ended";
  return {
    error: new CodedError("NO_QUORUM", `${summary}${lines.join("")}\n${advice}`),
    isPassing: errors.filter(({ code }) => code === "STOPPED").length >= enough,
  };
}

/** Waits for the receipt. The writer must make progress only until a quorum has the content. */
async function awaitOutcome(
  trust: Trust,
  { writer, writers, id, bytes = noBytes, beforeReceipt }: Submission & { readonly writer: string },
  { signal: parent, progress }: Attempt,
): Promise<Omit<Settled, "writer">> {
  const { writers: committee, quorum } = trust.network;
  const replication = { id, quorum, totalBytes: bytes.total };
  const { signal, abort, end } = linkedAbort(parent);
  let advancedMs = 0;
  const onProgress = (stored: number): void => {
    advancedMs = performance.now();
    progress.add(stored);
  };
  progress.expect(bytes.total);
  const holders = committee.map(({ http }) => http);
  void progress.waitFor(untilReplicated({ ...replication, writers: holders }, onProgress, signal));
  try {
    await beforeReceipt?.(signal);
    advancedMs = performance.now();
    const timeoutMs = settleTimeoutMs + bytes.list / executedBytesPerMs;
    const isStalled = (): boolean => performance.now() > advancedMs + timeoutMs;
    return await awaitReceipt(trust, { writer, all: writers, signal, isStalled }, id);
  } finally {
    abort();
    end();
  }
}

function isNotAWriter(error: unknown): boolean {
  return error instanceof ServerError && error.code === "NOT_A_WRITER";
}

function causeOf(error: unknown): string {
  const { cause } = error as { cause?: { code?: string } };
  return cause?.code ?? messageOf(error);
}
