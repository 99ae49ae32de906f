import { type Digest, isDigest, limits, type Steps } from "../base/index.ts";
import type { Executed } from "./execution.ts";
import { decodeState, encodeState, genesisState, type MirrorState } from "./state.ts";
import { storedValueFault } from "./stored-values.ts";

/** Bytes of store values that count as one unit of `Steps`. */
const bytesPerWork = 512;

/** Execution wrote something that a restart or a snapshot could not read. */
export class UnreadableWriteError extends Error {
  override readonly name = "UnreadableWriteError";
}

/**
 * The decoder's bounds on the large maps of the state. Only their changed entries are decoded. Every other field is
 * decoded as a whole if it changed.
 */
const entriesMax: Partial<Record<keyof MirrorState, number>> = {
  pending: limits.pendingUpdatesMax + limits.embargoesMax,
  opinions: limits.committeeWritersMax ** 2,
  embargoes: limits.embargoesMax,
  signings: limits.signingsMax,
};

/** Supplies the fields that did not change. */
const blankState = genesisState({
  policy: { version: 0, administrators: [], publishers: [] },
  commit: "0".repeat(64) as Digest,
  timeMs: 0,
});

/** Checks that everything a batch writes can be decoded again. Its cost grows with the change, not with the state. */
export class WriteCheck {
  readonly #before: MirrorState;
  /** Store values that {@link verifyUnit} has already checked. Bound: the writes of one batch. */
  readonly #checked = new Map<string, Uint8Array>();

  /** `before`: the state before the batch. */
  constructor(before: MirrorState) {
    this.#before = before;
  }

  /** Checks the result of the batch. Throws {@link UnreadableWriteError}. */
  *verify({ state, writes }: Pick<Executed, "state" | "writes">): Steps<void> {
    this.#verifyState(state);
    let bytes = 0;
    for (const [key, value] of writes) {
      if (value === undefined) continue;
      verifyEntry(key, value);
      bytes += key.length + value.length;
      if (bytes < 16 * bytesPerWork) continue;
      yield Math.floor(bytes / bytesPerWork);
      bytes = 0;
    }
  }

  /** Checks what the batch has written so far, after one of its units. Throws {@link UnreadableWriteError}. */
  verifyUnit({ state, writes }: Pick<Executed, "state" | "writes">): void {
    this.#verifyState(state);
    for (const [key, value] of writes) {
      if (value === undefined || this.#checked.get(key) === value) continue;
      verifyEntry(key, value);
      this.#checked.set(key, value);
    }
  }

  #verifyState(state: MirrorState): void {
    if (differsOnlyInProgress(this.#before, state) && isProgressReadable(state)) return;
    assertDecodable("the state", () => {
      const decoded = decodeState(encodeState(changedPart(this.#before, state)));
      return decoded.ok ? undefined : decoded.error.detail;
    });
  }
}

function verifyEntry(key: string, value: Uint8Array): void {
  assertDecodable(key, () => storedValueFault(key, value));
}

/** Throws if `findFault` returns a fault or throws. */
function assertDecodable(what: string, findFault: () => string | undefined): void {
  let fault: string | undefined;
  try {
    fault = findFault();
  } catch (cause) {
    throw new UnreadableWriteError(`${what} cannot be decoded again: ${String(cause)}`, { cause });
  }
  if (fault !== undefined)
    throw new UnreadableWriteError(`${what} cannot be decoded again: ${fault}`);
}

/** The fields that nearly every batch changes. Checking them directly is far cheaper than decoding a state. */
const progressFields: readonly (keyof MirrorState)[] = [
  "commit",
  "tsMs",
  "messages",
  "appends",
  "checkpointMs",
  "log",
];

function differsOnlyInProgress(before: MirrorState, after: MirrorState): boolean {
  const fields = Object.keys(before) as (keyof MirrorState)[];
  // Execution works on a copy of `pending`.
  const isSame = (field: keyof MirrorState): boolean =>
    field === "pending"
      ? changedEntries(before.pending, after.pending).size === 0
      : before[field] === after[field];
  return fields.every((field) => progressFields.includes(field) || isSame(field));
}

/** Must accept nothing that the decoder refuses. */
function isProgressReadable({
  commit,
  tsMs,
  messages,
  appends,
  checkpointMs,
  log,
}: MirrorState): boolean {
  const isNatural = (n: number): boolean => Number.isSafeInteger(n) && (n > 0 || Object.is(n, 0));
  return (
    [commit.index, tsMs, messages, appends, checkpointMs, log.size].every(isNatural) &&
    isDigest(commit.digest) &&
    log.hashes.length <= 64 &&
    log.hashes.every(({ length }) => length === 32)
  );
}

/** A state that has only what differs from `before`. */
function changedPart(before: MirrorState, after: MirrorState): MirrorState {
  const part: Record<keyof MirrorState, unknown> = { ...blankState };
  for (const field of Object.keys(after) as (keyof MirrorState)[]) {
    const old = before[field];
    const current = after[field];
    // The encoding of a scalar may depend on another one.
    if (old === current && typeof current === "object") continue;
    // A map that is too large stays whole, so that the codec refuses it.
    const isSparse =
      old instanceof Map && current instanceof Map && current.size <= (entriesMax[field] ?? 0);
    part[field] = isSparse ? changedEntries(old, current) : current;
  }
  const { hour, updates } = after.quotaUsage;
  if (after.quotaUsage !== before.quotaUsage && updates.size <= limits.publishersMax)
    part.quotaUsage = { hour, updates: changedEntries(before.quotaUsage.updates, updates) };
  return part as MirrorState;
}

function changedEntries<K, V>(before: ReadonlyMap<K, V>, after: ReadonlyMap<K, V>): Map<K, V> {
  const changed = new Map<K, V>();
  for (const [key, value] of after) if (before.get(key) !== value) changed.set(key, value);
  return changed;
}
