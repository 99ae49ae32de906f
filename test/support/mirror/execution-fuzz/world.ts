import assert from "node:assert/strict";
import { splitWrites } from "../../../../src/app/host/store/epochs/split-writes.ts";
import { algorithms } from "../../../../src/app/shared/genesis/index.ts";
import { judge } from "../../../../src/core/accountability/index.ts";
import { type Digest, defined, flagDays } from "../../../../src/core/base/index.ts";
import {
  type Genesis,
  type Member,
  type Network,
  type NetworkParent,
  networkOf,
  successorOf,
} from "../../../../src/core/committee/index.ts";
import { rootOf, sha256 } from "../../../../src/core/crypto/index.ts";
import { dag } from "../../../../src/core/dag/index.ts";
import {
  cutSnapshot,
  decodeState,
  EncodedChanges,
  type Executed,
  encodeState,
  isSlice,
  type MirrorState,
  messageKinds,
  type OrderedBatch,
  type OrderedMessage,
  readPiece,
  type SnapshotEntry,
  stateKeys,
  type Writes,
} from "../../../../src/core/mirror/index.ts";
import {
  initialState,
  mirrorConfigOf,
  successorState,
} from "../../../../src/core/replica/index.ts";
import type { StateStore } from "../../../../src/io/ports/index.ts";
import { SodiumVerifier } from "../../../../src/io/signatures/index.ts";
import type { Step } from "../../frozen/history.ts";
import { execute } from "../execute.ts";
import { Dice } from "./dice.ts";

export const verifier: SodiumVerifier = new SodiumVerifier();

/** The order time from which protocol version 1 applies its dated rules. */
export const flagDayMs: number = Math.min(...Object.values(flagDays));

/** Batches that a host restored from a snapshot executes beside the original. */
const twinBatches = 4;

/** Stands for the list of a digest that a mutation invented. */
const malformedList = new EncodedChanges(Uint8Array.of(0));

/** The replicated state of one host. */
class Host {
  readonly data: Map<string, Uint8Array>;
  state: MirrorState;

  constructor(state: MirrorState, entries: readonly SnapshotEntry[] = []) {
    this.state = state;
    this.data = new Map(entries);
  }

  readonly get = (key: string): Uint8Array | undefined => this.data.get(key);

  range({ start, end }: { readonly start: string; readonly end: string }): SnapshotEntry[] {
    return [...this.data]
      .filter(([key]) => key >= start && key < end)
      .sort(([a], [b]) => (a < b ? -1 : 1));
  }

  write(writes: Writes): void {
    for (const [key, value] of writes)
      if (value === undefined) this.data.delete(key);
      else this.data.set(key, value);
  }

  /** Another host, which starts from a snapshot of this one. */
  restored(): Host {
    const entries = [...cutSnapshot(this, encodeState(this.state))].flatMap((piece) => {
      const read = readPiece(piece);
      assert.ok(read.ok, "a piece of the snapshot can be read");
      return read.value;
    });
    const state = decodeState(Buffer.concat(entries.filter(isSlice).map(([, slice]) => slice)));
    assert.ok(state.ok, "the state of the snapshot can be read");
    return new Host(
      state.value,
      entries.filter((entry) => !isSlice(entry)),
    );
  }
}

/** Fields of a genesis that replace those which the seed draws. */
export type GenesisChoice = Partial<
  Pick<Genesis, "timeMs" | "faults" | "consensus" | "protocol" | "embargoes" | "jointKeys">
>;

/** A network without consensus: it executes what it is given, and throws if anything throws or is skipped. */
export class FuzzWorld {
  readonly dice: Dice;
  readonly host: Host;
  readonly lists = new Map<Digest, EncodedChanges>();
  readonly publishers: readonly string[];
  /** How often each notable thing happened. */
  readonly counts = new Map<string, number>();
  /** Everything that happened since the genesis, so that another release can repeat it. */
  readonly steps: Step[] = [];
  network: Network;
  nowMs: number;
  maySkip = false;
  #twin: { readonly host: Host; left: number } | undefined;
  #names = 0;

  constructor(seed: number, chosen: GenesisChoice = {}) {
    const dice = new Dice(seed);
    this.dice = dice;
    const n = chosen.faults?.n ?? dice.oneOf(4, 4, 4, 4, 5, 7);
    const publishers = [0, 1, 2].map(() => dice.newKey().publicKey);
    this.publishers = publishers;
    // Version 1 changes its rules at dates, which some runs pass.
    this.nowMs = chosen.timeMs ?? flagDayMs + dice.oneOf(-1e10, -3_600_000, 1e10);
    const made = networkOf(
      {
        name: "fuzz",
        timeMs: this.nowMs,
        faults: faultsOf(n),
        consensus: { algorithm: dag.name, parameters: { rule: "three", leadersPerRound: 1 } },
        writers: Array.from({ length: n }, () => this.newMember()),
        administrators: [dice.newKey().publicKey, dice.newKey().publicKey],
        publishers: publishers.map((key, i) => ({ key, name: `p${i}`, trees: ["*"] })),
        ...(seed % 2 === 0
          ? { protocol: 2 + ((seed / 2 + 1) % 3) }
          : { embargoes: true, jointKeys: true }),
        ...chosen,
      },
      algorithms,
    );
    assert.ok(made.ok);
    this.network = made.value;
    this.host = new Host(initialState(made.value));
  }

  get state(): MirrorState {
    return this.host.state;
  }

  count(what: string): void {
    this.counts.set(what, (this.counts.get(what) ?? 0) + 1);
  }

  newMember(): Member {
    const name = `w${this.#names++}`;
    const key = () => this.dice.newKey().publicKey;
    const keys = { nodeKey: key(), blockKey: key(), cosignKey: key() };
    return { ...keys, name, address: `${name}:1`, http: `http://${name}`, labels: {} };
  }

  /** Executes the next batch. */
  order(messages: readonly OrderedMessage[], applications = 0): Executed {
    const index = this.state.commit.index + 1;
    this.nowMs += 10;
    const digest = sha256(Buffer.from(`${this.network.group} ${index}`));
    const batch = { index, digest, tsMs: this.nowMs, applications, messages };
    this.steps.push({ kind: "batch", batch });
    // Hosts also judge evidence outside of the order, by the newest rules.
    for (const { kind, bytes } of messages)
      if (kind === messageKinds.evidence) {
        const verdict = judge(bytes, { network: this.network, verifier });
        assert.notEqual(verdict.ok || verdict.error.code, "JUDGE_FAILED");
      }
    const done = this.#executeOn(this.host, batch);
    const encoded = encodeState(done.state);
    assert.ok(decodeState(encoded).ok, "the state can be read again");
    if (this.#twin !== undefined) {
      const other = this.#executeOn(this.#twin.host, batch);
      assert.deepEqual(encodeState(other.state), encoded, "a restored host has the same state");
      assert.deepEqual(replicated(other.writes), replicated(done.writes), "it writes the same");
      if (--this.#twin.left === 0) this.#twin = undefined;
    }
    return done;
  }

  #executeOn(host: Host, batch: OrderedBatch): Executed {
    const view = {
      get: host.get,
      changes: (digest: Digest) => this.lists.get(digest) ?? malformedList,
    };
    const done = execute(host.state, batch, {
      view,
      config: mirrorConfigOf(this.network, verifier),
      maySkip: this.maySkip,
    });
    assert.ok("state" in done, "every change list is there");
    host.state = done.state;
    host.write(done.writes);
    return done;
  }

  /** Starts a second host from a snapshot. It must compute the same from the next batches. */
  snapshot(): void {
    this.#twin = { host: this.host.restored(), left: twinBatches };
    this.count("snapshot");
  }

  /** Where the log ends now. */
  get end(): NetworkParent["at"] {
    const { log, commit } = this.state;
    return { size: log.size, root: rootOf(log), note: "", commit };
  }

  /** Enters the next epoch if this one has ended. Returns whether it has. */
  enterNextEpoch(): boolean {
    const configuration = this.state.membership.next;
    if (configuration === undefined) return false;
    const { network, state } = this;
    const next = successorOf(network, { configuration, at: this.end, tsMs: state.tsMs });
    assert.ok(next.ok, "the decided configuration is valid");
    this.steps.push({ kind: "epoch" });
    this.network = next.value;
    const restored = this.host.restored();
    this.host.state = successorState(state, next.value);
    restored.state = successorState(restored.state, next.value);
    this.#twin = { host: restored, left: twinBatches };
    this.count("epoch");
    if (this.state.protocol > state.protocol) this.count("upgrade");
    const stays = ({ nodeKey }: Member) =>
      configuration.members.some((one) => one.nodeKey === nodeKey);
    if (!network.configuration.members.every(stays)) this.count("writer left");
    return true;
  }

  /** Continues as a refounded network or as a group that split off, with the writes of a real host. */
  continueAs(network: Network, step: Step): void {
    this.steps.push(step);
    this.host.data.set(stateKeys.certifiedState, encodeState(this.state));
    this.host.write(new Map(splitWrites(this.host as unknown as StateStore, network)));
    const state = decodeState(defined(this.host.get(stateKeys.mirror), "the new state"));
    assert.ok(state.ok);
    this.host.state = state.value;
    this.network = network;
    this.snapshot();
  }
}

export function faultsOf(n: number): Network["faults"] {
  return { n, f: Math.floor((n - 1) / 3), c: 0, k: 0 };
}

/** Without the entries that a snapshot lacks by design, and comparable whatever the class of their bytes. */
function replicated(writes: Writes): readonly string[] {
  return [...writes]
    .filter(([key]) => !key.startsWith("meta/"))
    .map(([key, value]) => `${key} ${value && Buffer.from(value).toString("hex")}`);
}
