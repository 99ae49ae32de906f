import {
  assert,
  CodedError,
  type Digest,
  defined,
  type Fault,
  fail,
  fromHex,
  Height,
  hasRule,
  limits,
  ok,
  PublicKey,
  type Result,
  unsupportedProtocol,
} from "../base/index.ts";
import { lineageOf, type Network, refoundingsOf } from "../committee/index.ts";
import {
  type AcceptedBatch,
  type BatchPoint,
  messageCount,
  messagesOf,
  type Segment,
} from "../consensus/index.ts";
import { emptyFrontier, type Verifier } from "../crypto/index.ts";
import {
  appendOf,
  type ClientNumbers,
  decodeClientNumbers,
  decodeOutcome,
  decodeState,
  type Executed,
  encodeClientNumbers,
  executing,
  keySpaces,
  type MirrorConfig,
  type MirrorState,
  messageKinds,
  type OrderedBatch,
  type OrderedMessage,
  readChange,
  type SkipLeaf,
  type SnapshotEntry,
  stateKeys,
  type Writes,
} from "../mirror/index.ts";
import { stateAfterSplit } from "../split/index.ts";
import { initialState, mirrorConfigOf } from "./network-config.ts";
import { encodePosition, readPosition, type SubscriberCursor } from "./subscriber-cursor.ts";
import { refoundedState, successorState } from "./succession.ts";

/** Consecutive messages of the total order, and the key that signed them; `undefined` for messages without one. */
export interface DeliveredMessages {
  readonly segment: Segment;
  readonly client: PublicKey | undefined;
}

/**
 * Messages that decide which client records are duplicates, and where an epoch ends. All others change only trees and
 * opinions, which a subscriber does not have. Bound: constant.
 */
const executedKinds: ReadonlySet<number> = new Set([
  messageKinds.append,
  messageKinds.change,
  messageKinds.freshKeys,
  messageKinds.ready,
  messageKinds.erased,
  messageKinds.timeUp,
  messageKinds.transferred,
  messageKinds.evidence,
  messageKinds.pardon,
]);

/** Replaces a segment of other messages. A batch that orders anything can end an epoch, and an empty one cannot. */
const ignoredMessage = { kind: 255, bytes: new Uint8Array(0) } as const;

/** Key spaces in which execution only checks whether an entry exists. Bound: constant. */
const existenceSpaces: ReadonlySet<string> = new Set([
  keySpaces.evidence,
  keySpaces.offence,
  keySpaces.update,
]);
/** Key spaces whose values execution reads. Bound: constant. */
const valueSpaces: ReadonlySet<string> = new Set([
  keySpaces.conviction,
  keySpaces.readerProof,
  keySpaces.appender,
]);
const emptyValue = new Uint8Array(0);

/** The key spaces that a subscriber needs, by the first letter of their keys. Bound: constant. */
const neededSpaces: ReadonlySet<string> = new Set([...existenceSpaces, ...valueSpaces]);

/** The key space of a snapshot entry, and whether a {@link BroadcastSubscriber} needs any entries of that space. */
export function keySpaceInfo(key: string): { readonly space: string; readonly isNeeded: boolean } {
  const space = key.charAt(1) === "/" ? key.charAt(0) : "";
  // The slices of the state itself have no key space.
  return { space, isNeeded: space === "" || neededSpaces.has(space) };
}

/** Whether a {@link BroadcastSubscriber} needs this entry of a snapshot. */
export function isSubscriberEntry([key, value]: SnapshotEntry, group: Digest): boolean {
  const { space, isNeeded } = keySpaceInfo(key);
  return isNeeded && (space !== keySpaces.update || isDecision(value, group));
}

/**
 * Numbers the messages of certified batches as hosts do. It runs the replicated state machine only on the ordered
 * messages that decide which client records are duplicates, and where an epoch ends. The end matters because batches
 * that a committee orders after it are certified too, but void.
 */
export class BroadcastSubscriber {
  readonly #verifier: Verifier;
  #network: Network;
  #config: MirrorConfig;
  #state: MirrorState;
  /** The state before the last batch, and what the batch wrote. They are merged once all of its messages were read. */
  #before: MirrorState;
  /** Bound: the writes of one batch. */
  #writes: Writes = new Map();
  /**
   * Bound: `appendersMax` clients with up to 64 sequence numbers each, as on hosts, and the entries for convicted hosts
   * and administrators' decisions.
   */
  readonly #entries = new Map<string, Uint8Array>();

  private constructor(network: Network, verifier: Verifier, state: MirrorState) {
    this.#verifier = verifier;
    this.#network = network;
    this.#config = mirrorConfigOf(network, verifier);
    this.#state = subscriberState(state);
    this.#before = this.#state;
  }

  /** Starts before the network's first batch. */
  static atGenesis(network: Network, verifier: Verifier): BroadcastSubscriber {
    const first = defined(lineageOf(network)[0], "the network of the genesis");
    return new BroadcastSubscriber(first, verifier, initialState(first));
  }

  /**
   * Starts at the beginning of an epoch. `state` and `entries` are from its certified snapshot: the encoded state, and
   * the entries that pass {@link isListenerEntry}. Error codes: MALFORMED_*, and those of {@link enter}.
   */
  static atEpoch(
    network: Network,
    verifier: Verifier,
    snapshot: { readonly state: Uint8Array; readonly entries: Iterable<SnapshotEntry> },
  ): Result<BroadcastSubscriber> {
    const before = defined(network.parent, "an epoch with a snapshot follows another one").network;
    const state = decodeState(snapshot.state);
    if (!state.ok) return state;
    const subscriber = new BroadcastSubscriber(before, verifier, state.value);
    for (const [key, value] of snapshot.entries) subscriber.#put(key, value);
    const entered = subscriber.enter(network);
    return entered.ok ? ok(subscriber) : entered;
  }

  /** Returns the group, the epoch and the next message of an encoded position. Error codes: MALFORMED_*, NOT_CANONICAL. */
  static decodePosition(
    position: Uint8Array,
  ): Result<Pick<SubscriberCursor, "group" | "epoch" | "next">> {
    return readPosition(position);
  }

  /** Resumes at an encoded position, in the network of its epoch. Error codes: as {@link decodePosition}. */
  static restored(
    network: Network,
    verifier: Verifier,
    position: Uint8Array,
  ): Result<BroadcastSubscriber> {
    const saved = readPosition(position);
    if (!saved.ok) return saved;
    const { group, epoch, state, clients, entries } = saved.value;
    assert(group === network.group, "a position is continued in its own network");
    assert(epoch === network.epoch, "a position is continued in its own epoch");
    const subscriber = new BroadcastSubscriber(network, verifier, state);
    for (const [key, value] of entries) subscriber.#put(key, value);
    for (const { client, ...numbers } of clients)
      subscriber.#put(stateKeys.appender(client), encodeClientNumbers(numbers));
    return ok(subscriber);
  }

  get network(): Network {
    return this.#network;
  }

  /** The last accepted batch. */
  get last(): BatchPoint {
    return this.#state.commit;
  }

  /** The index of the first message after the last batch. */
  get next(): number {
    return this.#state.messages;
  }

  /** Whether the epoch has ended. {@link enter} leads into the next one. */
  get isOver(): boolean {
    return this.#state.membership.next !== undefined;
  }

  /** UPGRADE_REQUIRED if this release cannot execute the batches of this epoch. */
  get unsupported(): Fault | undefined {
    return unsupportedProtocol(this.#state);
  }

  /**
   * Accepts the next batch, which must be certified. Returns its messages in order, without duplicates. `skips` are the
   * certified skips of this batch. If anything else throws, this throws EXECUTION_FAILED and does not accept the batch:
   * a subscriber compares no roots, so it would not notice if it skipped a message that the hosts executed.
   */
  accept(batch: AcceptedBatch, skips: readonly SkipLeaf[] = []): readonly DeliveredMessages[] {
    assert(batch.index === this.last.index + 1, "a subscriber leaves out no batch");
    assert(!this.isOver, "what follows the end of an epoch is void");
    assert(this.unsupported === undefined, "a subscriber executes only the versions that it knows");
    this.#merge();
    const ordered = orderedBatch(batch);
    const { state, writes, appends, events } = this.#execute(ordered, skips);
    for (const event of events)
      if (event.type === "skipped" && event.cause !== undefined)
        throw new CodedError(
          "EXECUTION_FAILED",
          `cannot execute commit ${batch.index}, and no server proves that the network skipped it; upgrade smalti`,
          { cause: event.cause.error },
        );
    this.#state = subscriberState(state);
    this.#writes = writes;
    const delivered: DeliveredMessages[] = batch.payloads.flatMap(({ segments }) =>
      segments
        .filter(({ kind }) => kind === messageKinds.application)
        .map((segment) => ({ segment, client: undefined })),
    );
    const records = ordered.messages.filter(({ kind }) => kind === messageKinds.append);
    for (const [nth, { bytes: wire }] of records.entries()) {
      const record = appends[nth]?.isNew === true ? appendOf(wire) : undefined;
      if (record === undefined) continue;
      const { client, lengths, data } = record;
      delivered.push({ client, segment: { kind: messageKinds.application, lengths, data } });
    }
    const count = delivered.reduce((sum, { segment }) => sum + messageCount(segment), 0);
    assert(this.next === this.#before.messages + count, "every counted message is returned");
    return delivered;
  }

  #execute(batch: OrderedBatch, skips: readonly SkipLeaf[]): Executed {
    const view = {
      get: (key: string) => this.#entries.get(key),
      changes: () => undefined,
      knownSkips: () => skips,
    };
    const steps = executing(this.#state, batch, { view, config: this.#config });
    for (;;) {
      const step = steps.next();
      if (step.done === true) return step.value;
      assert(
        typeof step.value === "number",
        "a subscriber executes no update, and needs no changes",
      );
    }
  }

  /** Rolls back the last batch, so that it can be read again. */
  undo(): void {
    assert(this.#before.commit.index <= this.last.index, "a batch follows the state before it");
    this.#state = this.#before;
    this.#writes = new Map();
  }

  #merge(): void {
    this.#before = this.#state;
    for (const [key, value] of this.#writes) this.#put(key, value);
    this.#writes = new Map();
  }

  #put(key: string, value: Uint8Array | undefined): void {
    const { space } = keySpaceInfo(key);
    if (!neededSpaces.has(space)) return;
    if (space === keySpaces.appender) this.#moveSlot(key, value);
    if (value === undefined) this.#entries.delete(key);
    else this.#entries.set(key, existenceSpaces.has(space) ? emptyValue : value);
  }

  /**
   * Keeps only the ring slot of a client's latest append (its `turn`). Execution reads a slot only to find a client
   * that has not appended since.
   */
  #moveSlot(key: string, value: Uint8Array | undefined): void {
    const client = PublicKey(key.slice(2));
    const before = decodeClientNumbers(this.#entries.get(key));
    const after = decodeClientNumbers(value);
    const slotOf = ({ lastRecordNumber }: ClientNumbers): string =>
      stateKeys.appenderSlot(lastRecordNumber % limits.appendersMax);
    if (after !== undefined) this.#entries.set(slotOf(after), fromHex(client));
    if (before === undefined || after === undefined || slotOf(before) === slotOf(after)) return;
    this.#entries.delete(slotOf(before));
  }

  /**
   * Error code: REFOUNDED if a committee was lost before this later network, and the network continued from a batch before
   * the last one that was seen. If `seenUntil` is above {@link next}, messages of the following batch were seen too.
   */
  stillValidIn(later: Network, seenUntil = 0): Result<void> {
    const lastSeen = this.last.index + (seenUntil > this.next ? 1 : 0);
    const base = refoundingsOf(later).find(
      ({ epoch, commit }) => epoch > this.#network.epoch && commit.index < lastSeen,
    );
    if (base === undefined) return ok(undefined);
    const detail = `the network lost its committee and continues from batch ${base.commit.index}; messages after it are void, and this reader has seen some`;
    return fail("REFOUNDED", detail);
  }

  /**
   * Continues in the next epoch, or in a group that split off. Error codes: REFOUNDED if the network continues from an
   * earlier batch, because its committee was lost; FORK if its committee certified an end of the epoch that differs
   * from the ordered one.
   */
  enter(network: Network): Result<void> {
    const { at, network: before } = defined(network.parent, "a later network has a parent");
    assert(before.group === this.#network.group, "a subscriber enters the network that follows");
    assert(before.epoch === this.#network.epoch, "a subscriber leaves out no epoch");
    const isEpoch = network.group === before.group && at.refounded === undefined;
    const valid = this.stillValidIn(network);
    if (!valid.ok) return valid;
    const start = before.parent?.at.commit.index ?? 0;
    const isAtEnd =
      at.commit.index === this.last.index &&
      (at.commit.digest === this.last.digest || at.commit.index === start);
    if (!isAtEnd || isEpoch !== this.isOver)
      return fail("FORK", "the committee certified another end of its epoch than it ordered");
    this.#merge();
    // The log of a subscriber lacks the leaves of trees. Only its size matters to what follows.
    const state = { ...this.#state, log: logOfSize(at.size) };
    if (!isEpoch) this.#forget({ isSplit: at.refounded === undefined });
    const begin = at.refounded === undefined ? stateAfterSplit : refoundedState;
    const initial = isEpoch ? successorState(state, network) : begin(state, network).state;
    this.#network = network;
    this.#config = mirrorConfigOf(network, this.#verifier);
    this.#state = subscriberState(initial);
    this.#before = this.#state;
    return ok(undefined);
  }

  /** After a split or a refounding all hosts begin without clients, and without proofs against readers. A split also ends all convictions. */
  #forget({ isSplit }: { readonly isSplit: boolean }): void {
    const dropsEvidence = isSplit && hasRule("lastingVerdicts", this.#state);
    const dropped: ReadonlySet<string> = new Set([
      keySpaces.appender,
      keySpaces.appenderSlot,
      keySpaces.readerProof,
      ...(isSplit ? [keySpaces.conviction] : []),
      ...(dropsEvidence ? [keySpaces.evidence, keySpaces.offence] : []),
    ]);
    for (const key of this.#entries.keys())
      if (dropped.has(key.charAt(0))) this.#entries.delete(key);
  }

  /** Encodes the position before message `next`, which is one of the last batch or follows it. */
  position(next: number): Uint8Array {
    assert(next >= this.#before.messages && next <= this.next, "the position is at the last batch");
    if (next === this.next) this.#merge();
    const clients: SubscriberCursor["clients"][number][] = [];
    const entries: SnapshotEntry[] = [];
    for (const [key, value] of this.#entries) {
      const space = key.charAt(0);
      const numbers = space === keySpaces.appender ? decodeClientNumbers(value) : undefined;
      if (numbers !== undefined) clients.push({ ...numbers, client: PublicKey(key.slice(2)) });
      else if (space !== keySpaces.appenderSlot) entries.push([key, value]);
    }
    const { group, epoch } = this.#network;
    return encodePosition({ group, epoch, next, state: this.#before, clients, entries });
  }
}

/**
 * The part of the state that a subscriber follows. Every field is named, without a spread, so that the compiler forces a
 * decision about each new one. A field may be kept only if all messages that change it are in `executedKinds`, and all
 * store entries that execution reads for it are in `neededSpaces`.
 */
function subscriberState(state: MirrorState): MirrorState {
  const { policy } = state;
  return {
    protocol: state.protocol,
    protocolRelease: state.protocolRelease,
    commitChanges: state.commitChanges,
    largestBudget: state.largestBudget,
    commit: state.commit,
    tsMs: state.tsMs,
    messages: state.messages,
    appends: state.appends,
    forgottenMs: state.forgottenMs,
    convicted: state.convicted,
    readerProofs: state.readerProofs,
    origins: state.origins,
    checkpointMs: state.checkpointMs,
    membership: state.membership,
    policy: policy.publishers.length === 0 ? policy : { ...policy, publishers: [] },
    height: Height(0),
    trees: undefined,
    log: emptyFrontier,
    opinions: new Map(),
    pending: new Map(),
    quotaUsage: { hour: 0, updates: new Map() },
    embargoes: new Map(),
    thresholdKeys: new Map(),
    signings: new Map(),
    shareKeys: new Map(),
    stages: new Map(),
  } satisfies Required<MirrorState>;
}

/** A log of this size with unknown leaves. */
function logOfSize(size: number): MirrorState["log"] {
  const hashes: Uint8Array[] = [];
  for (let rest = size; rest > 0; rest = Math.floor(rest / 2))
    if (rest % 2 === 1) hashes.push(new Uint8Array(32));
  assert(hashes.length <= 53, "a size has at most 53 binary digits");
  return { size, hashes };
}

function orderedBatch({ index, digest: batchDigest, tsMs, payloads }: AcceptedBatch): OrderedBatch {
  const segments = payloads.flatMap(({ author, segments }) =>
    segments.map((segment) => ({ author, segment })),
  );
  const applications = segments
    .filter(({ segment }) => segment.kind === messageKinds.application)
    .reduce((sum, { segment }) => sum + messageCount(segment), 0);
  const others = segments.filter(({ segment }) => segment.kind !== messageKinds.application);
  const messages = others.flatMap(({ author, segment }): OrderedMessage[] =>
    executedKinds.has(segment.kind)
      ? [...messagesOf(segment)].map((wire) => ({ author, kind: segment.kind, bytes: wire }))
      : [{ author, ...ignoredMessage }],
  );
  assert(others.length === 0 || messages.length > 0, "a batch that orders something is not empty");
  return { index, digest: batchDigest, tsMs, applications, messages };
}

/** Whether the record of an outcome is of an administrators' decision. Its repetition has no effect. */
function isDecision(stored: Uint8Array, group: Digest): boolean {
  const outcome = decodeOutcome(stored);
  // A withdrawn decision has no wire form.
  return (
    outcome.ok && (outcome.value.wire.length === 0 || readChange(outcome.value.wire, group).ok)
  );
}
