import { CodedError, type Digest, messageOf } from "../../../core/base/index.ts";
import type { Trust } from "../../../core/proof/index.ts";
import { failOver, linkedAbort, minBytesPerMs, ServerError } from "../../shared/http/index.ts";
import { agreedRefusal } from "../verify/index.ts";
import { ApprovalNeededError } from "./publish-errors.ts";
import { agreementThreshold, awaitReceipt, type Settled } from "./receipts.ts";
import { type Replication, untilStalled } from "./replication.ts";
import { settleTimeoutMs } from "./stepwise-upload.ts";
import { NotWitnessedError } from "./witnesses.ts";

/**
 * A writer counts as slow once the receipt takes `factor` times as long as the submission, plus `extraMs` milliseconds.
 * It may be withholding the update or its content from the other writers. That is checked again every `everyMs`
 * milliseconds for as long as they fetch the content at the minimum rate.
 */
const slowWriter = { factor: 4, extraMs: 3000, everyMs: 30_000 };
/** Bytes of a change list that the slowest writer executes per millisecond. */
const executedBytesPerMs = 100;

/** Size of an update's change list, and of the list and the blobs together. */
export interface UpdateBytes {
  readonly list: number;
  readonly total: number;
}

/**
 * Submits a record to one writer after another until there is a receipt. A single writer's refusal may be dishonest, so
 * a refusal counts only if more than f writers agree on it.
 */
export async function submitWithFailover(
  trust: Trust,
  {
    writers,
    id,
    onSlowWriter,
    bytes = { list: 0, total: 0 },
  }: {
    readonly writers: readonly string[];
    readonly id: Digest;
    readonly bytes?: UpdateBytes;
    readonly onSlowWriter?: ((writer: string) => void) | undefined;
  },
  submit: (writer: string, signal: AbortSignal) => Promise<void>,
): Promise<Settled> {
  const { writers: committee, quorum } = trust.network;
  const replication: Replication = {
    id,
    totalBytes: bytes.total,
    writers: committee.map(({ http }) => http),
    quorum,
  };
  const timeoutMs = settleTimeoutMs + bytes.list / executedBytesPerMs;
  let submissions = 0;
  const outcome = await failOver<Settled>(writers, {
    request: async (writer, { signal, onError }) => {
      const startedMs = performance.now();
      await submit(writer, signal);
      const overdueMs = slowWriter.extraMs + slowWriter.factor * (performance.now() - startedMs);
      // One of f + 1 writers is honest, so another would not help.
      const isLast = ++submissions > trust.network.faults.f || writer === writers.at(-1);
      const tryNext = (): void => {
        onSlowWriter?.(writer);
        onError("its receipt is late");
      };
      const watch = linkedAbort(signal);
      const slow = { firstMs: overdueMs, everyMs: slowWriter.everyMs, minBytesPerMs };
      if (!isLast) untilStalled(replication, slow, watch.signal).then(tryNext, () => undefined);
      let isStalled = false;
      const stall = { firstMs: timeoutMs, everyMs: timeoutMs, minBytesPerMs: 0 };
      untilStalled(replication, stall, watch.signal).then(
        () => (isStalled = true),
        () => undefined,
      );
      const waiting = { writer, all: writers, signal, isStalled: () => isStalled };
      return awaitReceipt(trust, waiting, id).finally(() => {
        watch.abort();
        watch.end();
      });
    },
    // The update is ordered already. Another writer could do no more.
    isFinal: (error) => error instanceof NotWitnessedError || error instanceof ApprovalNeededError,
  });
  for (const response of outcome.responses.values()) return response;
  const errors = [...outcome.errors].map(([writer, error]) =>
    error instanceof ServerError
      ? error
      : new CodedError("NO_SERVER", `${writer}: ${causeOf(error)}`),
  );
  const writerErrors = errors.filter((error) => !isNotAWriter(error));
  const refusal = agreedRefusal(writerErrors, agreementThreshold(trust, writers));
  if (refusal) throw refusal;
  const lines = errors.map(({ message }) => `\n  ${message}`);
  const summary =
    submissions === 0 ? "no writer accepted the update" : "the update has no receipt yet";
  const advice = "see smalti status, and run the same command again; it continues where it ended";
  throw new CodedError("NO_QUORUM", `${summary}${lines.join("")}\n${advice}`);
}

function isNotAWriter(error: unknown): boolean {
  return error instanceof ServerError && error.code === "NOT_A_WRITER";
}

function causeOf(error: unknown): string {
  const { cause } = error as { cause?: { code?: string } };
  return cause?.code ?? messageOf(error);
}
