import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import type { SnapshotFiles } from "../../../src/app/host/store/epochs/snapshot-files.ts";
import { type Digest, defined, type Result, toHex } from "../../../src/core/base/index.ts";
import type { Network, NetworkParent } from "../../../src/core/committee/index.ts";
import type { MirrorState, OrderedBatch, SnapshotEntry } from "../../../src/core/mirror/index.ts";
import type { FrozenState, StateStore } from "../../../src/io/ports/index.ts";
import type { Engine } from "./engine.ts";
import type { Fingerprint, History, Recording, Step } from "./history.ts";

type Writes = Iterable<readonly [string, Uint8Array | undefined]>;

// These store keys are spelled out, because the working tree must not decide what is compared.
const stateKey = "mirror";
const certifiedStateKey = "meta/certified-state";
/** The keys of the entries that all hosts share. Checkpoints (`k`), hops (`g`) and the file index (`w`) may differ. */
const replicatedKey = /^[^kgw]\//;

/** Stands for a change list that a history names and does not have. */
const malformedList = Uint8Array.of(0);

function unwrap<T>(result: Result<T>): T {
  assert.ok(result.ok, result.ok ? "" : `${result.error.code}: ${result.error.detail}`);
  return result.value;
}

function digestOf(parts: Iterable<Uint8Array | string>): string {
  const hash = createHash("sha256");
  for (const part of parts) hash.update(`${part.length} `).update(part);
  return hash.digest("hex").slice(0, 16);
}

const byKey = ([a]: readonly [string, unknown], [b]: readonly [string, unknown]): number =>
  a < b ? -1 : 1;

/** A state store in memory. */
class Store {
  readonly #entries = new Map<string, Uint8Array>();

  readonly get = (key: string): Uint8Array | undefined => this.#entries.get(key);

  range({ start, end }: { readonly start: string; readonly end: string }): SnapshotEntry[] {
    const found: SnapshotEntry[] = [];
    for (const [key, value] of this.#entries)
      if (key >= start && key < end) found.push([key, value]);
    return found.sort(byKey);
  }

  /** Returns the digest of the replicated entries that changed. The order of writes and writes without effect do not count. */
  write(writes: Writes): string {
    const changed: (Uint8Array | string)[] = [];
    for (const [key, value] of [...new Map(writes)].sort(byKey)) {
      const old = this.#entries.get(key);
      const isSame = old && value ? Buffer.compare(old, value) === 0 : old === value;
      if (!isSame && replicatedKey.test(key)) changed.push(...(value ? [key, value] : [`-${key}`]));
      if (value === undefined) this.#entries.delete(key);
      else this.#entries.set(key, value);
    }
    return digestOf(changed);
  }
}

/** A host without consensus that executes a history with the code of one release. */
class Replayer {
  readonly #engine: Engine;
  readonly #history: History;
  readonly #store = new Store();
  /** The state after each batch, by its index. A split or a refounding goes back to one of them. */
  readonly #states = new Map<number, MirrorState>();
  #network: Network;
  #state: MirrorState;

  constructor(engine: Engine, history: History) {
    this.#engine = engine;
    this.#history = history;
    this.#network = unwrap(engine.networkOf(history.genesis, engine.algorithms));
    this.#state = engine.initialState(this.#network);
  }

  async step(step: Step): Promise<Fingerprint> {
    const { encodeState, rootOf } = this.#engine;
    this.#states.set(this.#state.commit.index, this.#state);
    const snapshot = step.kind === "epoch" && { snapshot: await this.#snapshot() };
    const entries = this.#store.write(this.#execute(step));
    const state = digestOf([encodeState(this.#state)]);
    return { state, entries, root: toHex(rootOf(this.#state.log)), ...snapshot };
  }

  #execute(step: Step): Writes {
    const { successorOf, readGroup, networkAfterSplit, verifier } = this.#engine;
    const network = this.#network;
    switch (step.kind) {
      case "batch":
        return this.#executeBatch(step.batch);
      case "epoch":
        return this.#enterNextEpoch();
      case "refounding": {
        const { commit, configuration, refounded } = step;
        const at = { ...this.#endOf(this.#stateAt(commit)), refounded };
        const tsMs = refounded.timeMs;
        return this.#continueAs(unwrap(successorOf(network, { configuration, at, tsMs })));
      }
      case "split": {
        const group = unwrap(readGroup(step.document, { network, verifier }));
        return this.#continueAs(unwrap(networkAfterSplit(network, group)));
      }
    }
  }

  #executeBatch(batch: OrderedBatch): Writes {
    const { executing, EncodedChanges, mirrorConfigOf, verifier } = this.#engine;
    const changes = (digest: Digest) =>
      new EncodedChanges(this.#history.lists[digest] ?? malformedList);
    const view = { get: this.#store.get, changes };
    const config = mirrorConfigOf(this.#network, verifier);
    const execution = executing(this.#state, batch, { view, config });
    let next = execution.next();
    while (next.done !== true) next = execution.next();
    this.#state = next.value.state;
    return next.value.writes;
  }

  #enterNextEpoch(): Writes {
    const { successorOf, successorState } = this.#engine;
    const { membership, tsMs } = this.#state;
    const configuration = defined(membership.next, "the epoch has ended");
    const at = this.#endOf(this.#state);
    this.#network = unwrap(successorOf(this.#network, { configuration, at, tsMs }));
    this.#state = successorState(this.#state, this.#network);
    return [];
  }

  #continueAs(network: Network): Writes {
    const { splitWrites, encodeState, decodeState } = this.#engine;
    const certified = this.#stateAt(defined(network.parent, "a parent").at.commit.index);
    this.#store.write([[certifiedStateKey, encodeState(certified)]]);
    const writes = new Map(splitWrites(this.#store as unknown as StateStore, network));
    this.#state = unwrap(decodeState(defined(writes.get(stateKey), "the new state")));
    this.#network = network;
    return writes;
  }

  /** The digest of the snapshot that a host makes at the end of an epoch. */
  async #snapshot(): Promise<string> {
    const { writePieces, encodeState } = this.#engine;
    const files: Pick<SnapshotFiles, "put" | "removeScratch"> = {
      put: async () => undefined,
      removeScratch: async () => undefined,
    };
    const entries = this.#store as unknown as FrozenState;
    const source = { entries, state: encodeState(this.#state), protocol: this.#state.protocol };
    const control = { isStopped: () => false, pause: async () => undefined };
    const { pieces } = defined(
      await writePieces(source, files as SnapshotFiles, control),
      "pieces",
    );
    return digestOf(pieces.map(({ digest }) => digest));
  }

  #stateAt(commit: number): MirrorState {
    return defined(this.#states.get(commit), "an executed batch");
  }

  #endOf({ log, commit }: MirrorState): NetworkParent["at"] {
    return { size: log.size, root: this.#engine.rootOf(log), note: "", commit };
  }
}

/** Executes a history, and returns the fingerprint after each step. */
export async function fingerprintsOf(engine: Engine, history: History): Promise<Fingerprint[]> {
  const replayer = new Replayer(engine, history);
  const fingerprints: Fingerprint[] = [];
  for (const step of history.steps) fingerprints.push(await replayer.step(step));
  return fingerprints;
}

/** Executes a recording. Describes the first step after which a fingerprint differs; `undefined` if none does. */
export async function firstDifference(
  engine: Engine,
  recording: Recording,
): Promise<string | undefined> {
  const replayer = new Replayer(engine, recording);
  for (const [i, step] of recording.steps.entries()) {
    const [actual, expected] = [await replayer.step(step), recording.fingerprints[i]];
    const parts = ["state", "entries", "root", "snapshot"] as const;
    const different = parts.filter((part) => actual[part] !== expected?.[part]);
    if (different.length > 0) return `step ${i} (${describe(step)}): ${different.join(", ")}`;
  }
  return undefined;
}

function describe(step: Step): string {
  if (step.kind !== "batch") return step.kind;
  const kinds = new Set(step.batch.messages.map(({ kind }) => kind));
  return `batch ${step.batch.index}, with messages of the kinds ${[...kinds].join(" ")}`;
}
