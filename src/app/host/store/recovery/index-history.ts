import { lineageOf, type Network } from "../../../../core/committee/index.ts";
import { type LogRecord, type Protocol, recordKey } from "../../../../core/consensus/index.ts";
import type { Position, RecordLog, StateStore } from "../../../../io/ports/index.ts";
import { epochSpans, protocolAt } from "../epochs/epoch-end.ts";
import type { EnteredEpoch } from "../epochs/epoch-trail.ts";
import { isSameGroupEpoch } from "../epochs/group-epoch.ts";
import { logKeys } from "../keys.ts";
import { encodeBatchEntry, readBatchEntry } from "../log/batch-entry.ts";
import { LogIndex } from "../log/log-index.ts";
import type { PastBatches } from "../log/past-batches.ts";
import { decodeLogPosition, encodeLogPosition, isBefore } from "../log/positions.ts";
import { ignoreLogCorruption } from "./ignore-log-corruption.ts";

/** Batches indexed between two flushes of the state store. */
const batchesPerFlush = 4096;

interface Logs {
  readonly state: StateStore;
  readonly log: Pick<RecordLog, "scan">;
  readonly past: PastBatches;
}

/**
 * Finds the batches of the epochs before `network` in the logs of a host that lost its state, and indexes them. Returns
 * the last batch before the first missing one; `undefined` if none is missing.
 */
export async function indexHistory(
  logs: Logs,
  network: Network,
  entered: readonly EnteredEpoch[],
): Promise<number | undefined> {
  const lineage = lineageOf(network);
  for (const [i, { from: until }] of entered.entries()) {
    const previous = entered[i - 1];
    const index =
      previous === undefined
        ? 0
        : lineage.findIndex((candidate) => isSameGroupEpoch(previous, candidate));
    const epoch = lineage[index];
    const next = lineage[index + 1];
    if (epoch === undefined || next === undefined) continue;
    const from = previous?.from ?? decodeLogPosition(undefined);
    await ignoreLogCorruption(
      indexEpoch(logs, { epoch, last: lastBatchBefore(next), from, until }),
    );
  }
  const last = lastBatchBefore(network);
  if (firstGap(logs.state, 0, last) === undefined) return undefined;
  await ignoreLogCorruption(indexPast(logs, network));
  return firstGap(logs.state, 0, last);
}

const lastBatchBefore = ({ parent }: Network): number => parent?.at.commit.index ?? 0;

async function flushPeriodically(state: StateStore, index: number): Promise<void> {
  if (index % batchesPerFlush === 0) await state.flushed();
}

function firstGap(state: StateStore, after: number, last: number): number | undefined {
  for (let index = after; index < last; index++)
    if (readBatchEntry(state, index + 1) === undefined) return index;
  return undefined;
}

/**
 * Yields the records between two positions. It skips those that the protocol cannot decode, which belong to another
 * epoch.
 */
async function* scanRecords(
  log: Logs["log"],
  range: { readonly from: Position; readonly until: Position; readonly protocol: () => Protocol },
): AsyncGenerator<{ readonly record: LogRecord; readonly position: Position }> {
  for await (const { type, bytes, position } of log.scan(range.from)) {
    if (!isBefore(position, range.until)) return;
    const record = range.protocol().readRecord(type, bytes);
    if (record.ok) yield { record: record.value, position };
  }
}

/** Indexes the batches of one epoch up to `last`. Batches that its committee ordered after that are void. */
async function indexEpoch(
  { state, log }: Logs,
  range: {
    readonly epoch: Network;
    readonly last: number;
    readonly from: Position;
    readonly until: Position;
  },
): Promise<void> {
  const index = new LogIndex(state);
  let executed = lastBatchBefore(range.epoch);
  const logged = scanRecords(log, { ...range, protocol: () => range.epoch.consensus });
  for await (const { record, position } of logged) {
    if (executed === range.last) return;
    const { batch, ...withoutBatch } = record;
    const isNext = batch?.index === executed + 1;
    index.add(isNext ? record : withoutBatch, position);
    if (!isNext) continue;
    executed++;
    // No later batch has a part far below the parts of this one.
    const horizon = batch.parts[0]?.place ?? 0;
    state.write(index.take({ executed, horizon, isServing: false }));
    await flushPeriodically(state, executed);
  }
}

/**
 * Fills gaps with the batches that this host backfilled after it started from a snapshot. In that log, each batch
 * follows its parts.
 */
async function indexPast({ state, past }: Logs, network: Network): Promise<void> {
  const spans = epochSpans(network);
  const last = lastBatchBefore(network);
  const log = await past.log;
  // Otherwise the next opening would take damage for a torn write, and cut off batches that are indexed.
  state.write([[logKeys.pastEnd, encodeLogPosition(log.end)]]);
  const parts = new Map<string, Position>();
  const missingAfter = (index: number): number => (firstGap(state, index, last) ?? last) + 1;
  let next = missingAfter(0);
  const protocol = (): Protocol => protocolAt(spans, next);
  const logged = scanRecords(log, { from: decodeLogPosition(undefined), until: log.end, protocol });
  for await (const { record, position } of logged) {
    const { name, batch } = record;
    if (next > last) return;
    if (name !== undefined) parts.set(recordKey(name), position);
    if (batch === undefined) continue;
    const positions = batch.parts.flatMap((part) => parts.get(recordKey(part)) ?? []);
    parts.clear();
    if (batch.index !== next || positions.length < batch.parts.length) continue;
    state.write([encodeBatchEntry(next, { record: position, parts: positions, isPast: true })]);
    next = missingAfter(next);
    await flushPeriodically(state, next);
  }
}
