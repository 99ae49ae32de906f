import assert from "node:assert/strict";
import {
  type Digest,
  defined,
  type hasRule,
  type PublicKey,
} from "../../../../src/core/base/index.ts";
import type { CommitteeChange } from "../../../../src/core/committee/index.ts";
import { sha256Text } from "../../../../src/core/crypto/index.ts";
import {
  type Change,
  changesDigest,
  decodeOutcome,
  EncodedChanges,
  encodeChanges,
  encodeHeld,
  encodeTimeUp,
  type messageKinds,
  type OrderedMessage,
  type OutcomeCode,
  type SignedUpdate,
  type StageLink,
  signApproval,
  signChange,
  signUpdate,
  stateKeys,
  type UpdateRecord,
  voteIdOf,
} from "../../../../src/core/mirror/index.ts";
import { FuzzWorld, faultsOf, type GenesisChoice } from "../../mirror/execution-fuzz/world.ts";
import { messageOf, Writers } from "../../mirror/execution-fuzz/writers.ts";

/** A short history that reaches the cases in which a rule matters. It runs with and without the rule. */
export interface Scenario {
  /** Default: four writers with the DAG, and no embargoes or threshold keys in protocol version 1. */
  readonly genesis?: GenesisChoice;
  /** Set if release 0.1.0 cannot execute it even in a network without the dated rules. */
  readonly needs020?: true;
  play(world: ScriptedWorld): void;
}

/** A scenario for behaviour that no rule distinguishes. It runs in every protocol version that has the feature. */
export interface FeatureScenario extends Scenario {
  /** The rule that introduced the feature, unless version 1 has it. */
  readonly since?: Parameters<typeof hasRule>[0];
}

export const soleWriter: GenesisChoice = { faults: faultsOf(1) };
/** The smallest committee in which a signature needs several writers. */
export const threeWriters: GenesisChoice = { faults: { n: 3, f: 0, c: 1, k: 0 } };
/** A committee that tolerates a Byzantine writer and a crash. */
export const sevenWithDual: GenesisChoice = {
  faults: { n: 7, f: 1, c: 1, k: 1 },
  consensus: { algorithm: "dag", parameters: { rule: "dual", leadersPerRound: 1 } },
};
/** Enables embargoes and threshold keys in protocol version 1. */
export const withShares = { embargoes: true, jointKeys: true } as const;

type Grant = Extract<CommitteeChange, { kind: "grant" }>;

export interface UpdateOptions extends Partial<Pick<UpdateRecord, "source" | "embargo">> {
  readonly by?: PublicKey;
  readonly stage?: StageLink;
}

/** An update, and the link with which a further list continues its stage. */
export type MadeUpdate = SignedUpdate & { readonly link: StageLink };

/** Adds a small file. */
export function put(path: string): Change {
  const leaf = { kind: "file", digest: sha256Text(path), size: 1, executable: false } as const;
  return { path, leaf, expect: "anything" };
}

/** A network whose participants do what a scenario tells them. */
export class ScriptedWorld extends FuzzWorld {
  readonly writers: Writers = new Writers(this);

  /** `ann`, `ben` and `cy` are publishers who may write every tree. */
  get ann(): PublicKey {
    return this.publishers[0] as PublicKey;
  }

  get ben(): PublicKey {
    return this.publishers[1] as PublicKey;
  }

  get cy(): PublicKey {
    return this.publishers[2] as PublicKey;
  }

  message(kind: keyof typeof messageKinds, bytes: Uint8Array, author = 0): OrderedMessage {
    return messageOf(this, [kind, bytes], author);
  }

  /** Orders one batch, and enters the next epoch if the batch ends this one. */
  send(...messages: readonly OrderedMessage[]): void {
    this.order(messages);
    this.enterNextEpoch();
  }

  /** Orders a batch that only advances the time. */
  wait(durationMs: number): void {
    this.nowMs += durationMs;
    this.send(this.message("timeUp", encodeTimeUp(this.network.epoch)));
  }

  /** Orders one batch of what honest writers have to send, as far as it passes `isSent`. */
  talk(isSent: (message: OrderedMessage) => boolean = () => true): void {
    this.send(...this.writers.due().filter(isSent));
  }

  /** Lets the writers talk until a condition holds. */
  talkUntil(isDone: () => boolean, isSent?: (message: OrderedMessage) => boolean): void {
    for (let round = 0; !isDone(); round++) {
      assert.ok(round < 30, `the writers never reach ${isDone}`);
      this.nowMs += 1000;
      this.talk(isSent);
    }
  }

  /** Orders a change that all administrators have signed. Returns its id. */
  change(change: CommitteeChange): Digest {
    const { dice, network, nowMs } = this;
    const record = { group: network.group, nonce: dice.hex(16), untilMs: nowMs + 600_000, change };
    const signers = network.configuration.administrators.map((key) => dice.signerOf(key));
    const { id, wire } = signChange(record, signers);
    this.send(this.message("change", wire));
    return id;
  }

  /** A grant that needs the signatures of all its publishers. */
  grant(publishers: readonly PublicKey[], trees: readonly string[], more?: Partial<Grant>): void {
    const name = this.state.policy.publishers.find(({ key }) => key === publishers[0])?.name ?? "p";
    this.change({ kind: "grant", publishers, needs: publishers.length, name, trees, ...more });
  }

  endEpoch(isSent?: (message: OrderedMessage) => boolean): void {
    const { epoch } = this.network;
    this.change({ kind: "end-epoch" });
    this.talkUntil(() => this.network.epoch > epoch, isSent);
  }

  /** Signs an update, of `ann` by default, and makes its change list available. */
  update(tree: string, changes: readonly Change[], options: UpdateOptions = {}): MadeUpdate {
    const { by = this.ann, stage, ...more } = options;
    const bytes = encodeChanges({ tree, baseHeight: 0, changes, stage });
    const digest = changesDigest(bytes);
    this.lists.set(digest, new EncodedChanges(bytes));
    const record = {
      group: this.network.group,
      publisher: by,
      tree,
      changes: { digest, bytes: bytes.length },
      nonce: this.dice.hex(16),
      ...more,
    };
    return { ...signUpdate(record, this.dice.signerOf(by)), link: { name: tree, follows: digest } };
  }

  /** Orders updates, and no votes for them. */
  submit(...updates: readonly SignedUpdate[]): void {
    this.send(...updates.map(({ wire }) => this.message("update", wire)));
  }

  /** Orders the availability votes of a quorum for these updates. */
  vote(...updates: readonly SignedUpdate[]): void {
    const ids = updates.map(({ id }) => voteIdOf(this.state.pending.get(id) ?? { id }));
    const voters = this.network.writers.slice(0, this.network.quorum);
    this.send(...voters.map(({ index }) => this.message("held", encodeHeld(ids), index)));
  }

  /** Orders a new update, and then the votes for it. */
  publish(...update: Parameters<ScriptedWorld["update"]>): MadeUpdate {
    const made = this.update(...update);
    this.submit(made);
    this.vote(made);
    return made;
  }

  /** Asserts how an update, a change or a notice has ended; `undefined` if it is pending or was ignored. */
  expect(outcome: OutcomeCode | undefined, { id }: { readonly id: Digest }): void {
    const stored = this.host.get(stateKeys.update(id));
    const record = stored && decodeOutcome(stored);
    assert.equal(record?.ok ? record.value.outcome : undefined, outcome);
  }

  /** Orders the approval of `ben`. */
  approve({ id }: SignedUpdate): void {
    this.send(this.message("approval", signApproval(id, this.dice.signerOf(this.ben))));
  }

  /** Has the writers generate the threshold key `k`. */
  createKey(): PublicKey {
    this.change({ kind: "joint-key", name: "k" });
    this.talkUntil(() => this.state.thresholdKeys.get("k")?.publicKey !== undefined);
    return defined(this.state.thresholdKeys.get("k")?.publicKey, "a key");
  }
}
