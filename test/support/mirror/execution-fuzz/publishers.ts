import { type Digest, defined, limits } from "../../../../src/core/base/index.ts";
import { sha256 } from "../../../../src/core/crypto/index.ts";
import {
  announcedRecipients,
  type Change,
  changesDigest,
  EncodedChanges,
  encodeChanges,
  neverMs,
  newEmbargo,
  type OrderedMessage,
  releasedMark,
  releasedTreeName,
  rescheduleTerms,
  type SigningRequest,
  type StageLink,
  signAppend,
  signApproval,
  signedSource,
  signUpdate,
  stagingTreeName,
  type UpdateRecord,
  updateBody,
  updateOf,
} from "../../../../src/core/mirror/index.ts";
import type { Mutator } from "./mutate.ts";
import type { FuzzWorld } from "./world.ts";
import { messageOf } from "./writers.ts";

const trees = ["alpha", "beta", "debian"] as const;
const paths = ["a", "a/b", "a/b/c", "b", "é", "dists/stable/Release", "dists/stable/InRelease"];

/** What publishers and the clients of the broadcast submit. */
export class Publishers {
  readonly #world: FuzzWorld;
  readonly #mutator: Mutator;

  constructor(world: FuzzWorld, mutator: Mutator) {
    this.#world = world;
    this.#mutator = mutator;
  }

  #change(path: string): Change {
    const { dice } = this.#world;
    const digest = sha256(dice.bytes(1));
    const file = { kind: "file", digest, size: dice.below(1000), executable: false } as const;
    const leaf = dice.oneOf(file, file, file, { kind: "link", target: "a" }, undefined);
    return { path, leaf, expect: dice.oneOf("anything", "anything", "anything", "absent", digest) };
  }

  #changes(): readonly Change[] {
    const { dice } = this.#world;
    const many = Array.from({ length: 80 }, (_, i) => `many/${i}`);
    const chosen = dice.chance(0.1) ? many : dice.shuffled(paths).slice(0, 1 + dice.below(2));
    return chosen.map((path) => this.#change(path));
  }

  /** Makes a change list available, sometimes a damaged one, and returns an unsigned record that names it. */
  #record(
    publisher: string,
    tree: string,
    changes = this.#changes(),
    stage?: StageLink,
  ): UpdateRecord {
    const { dice, lists, network } = this.#world;
    const sound = encodeChanges({ tree, baseHeight: 0, changes, stage });
    this.#mutator.learn(sound);
    const bytes = dice.chance(0.1) ? this.#mutator.mutate(sound) : sound;
    const digest = changesDigest(bytes);
    lists.set(digest, new EncodedChanges(bytes));
    return {
      group: network.group,
      publisher: publisher as UpdateRecord["publisher"],
      tree,
      changes: { digest, bytes: bytes.length },
      nonce: dice.hex(16),
    };
  }

  #sign(record: UpdateRecord): Uint8Array {
    return signUpdate(record, this.#world.dice.signerOf(record.publisher)).wire;
  }

  get #publisher(): string {
    return this.#world.dice.oneOf(...this.#world.publishers);
  }

  update(publisher: string = this.#publisher): OrderedMessage {
    const { dice } = this.#world;
    const record = this.#record(publisher, dice.oneOf(...trees));
    const source = { kind: "http", url: "http://a", observers: dice.below(6) };
    const wire = this.#sign(dice.chance(0.15) ? { ...record, source } : record);
    return messageOf(this.#world, ["update", wire]);
  }

  /** Opens a stage, continues one or switches to it. */
  staged(): OrderedMessage {
    const { dice, state } = this.#world;
    const [name, stage] = (dice.chance(0.7) ? dice.pick(state.stages) : undefined) ?? [];
    const record =
      name === undefined || stage === undefined
        ? this.#record(this.#publisher, stagingTreeName(dice.oneOf(...trees), dice.hex(4).slice(1)))
        : this.#record(
            dice.chance(0.9) ? stage.publisher : this.#publisher,
            dice.oneOf(name, releasedTreeName(name)),
            this.#changes(),
            { name, follows: stage.last },
          );
    return messageOf(this.#world, ["update", this.#sign(record)]);
  }

  /** An update of a file that the signing rule names. */
  release(): OrderedMessage {
    const record = this.#record(this.#publisher, "debian", [this.#change("dists/stable/Release")]);
    return messageOf(this.#world, ["update", this.#sign(record)]);
  }

  /** Begins an embargo, or moves or withdraws one. */
  embargo(): OrderedMessage {
    const { dice, state, nowMs } = this.#world;
    const untilMs = nowMs + dice.oneOf(0, 100, 60_000, limits.pendingUpdateMs);
    const present = dice.chance(0.4) ? dice.pick(state.embargoes.values()) : undefined;
    const deletion = [{ path: "0", leaf: undefined, expect: "anything" }] as const;
    const content = [
      { path: "0", leaf: { kind: "link", target: "a" }, expect: "anything" },
    ] as const;
    if (present !== undefined) {
      const { publisher, tree } = present;
      const moved = {
        ...this.#record(publisher, tree, content),
        embargo: rescheduleTerms(untilMs),
      };
      const deleted = this.#record(publisher, tree, deletion);
      const record = dice.oneOf(moved, deleted, { ...deleted, embargo: rescheduleTerms(neverMs) });
      return messageOf(this.#world, ["update", this.#sign(record)]);
    }
    const [publisher, tree] = [this.#publisher, dice.oneOf(...trees)];
    const record = this.#record(publisher, `${tree}~${dice.hex(4)}`, content);
    const released = [this.#record(publisher, tree), this.#record(publisher, record.tree, deletion)]
      .map((one) => this.#sign({ ...one, embargo: releasedMark }))
      .map((wire) => (dice.chance(0.1) ? this.#mutator.mutate(wire) : wire));
    const { configuration } = this.#world.network;
    const recipients = announcedRecipients(
      { shareKeys: state.shareKeys, configuration },
      "embargo",
    );
    const terms = { ...record, untilMs, configuration, recipients };
    const embargo = newEmbargo(dice.bytes).terms(terms, released);
    return messageOf(this.#world, ["update", this.#sign({ ...record, embargo })]);
  }

  approvals(): readonly OrderedMessage[] {
    const { dice, state, publishers } = this.#world;
    const id = [...state.pending.keys()].at(-1) ?? (dice.hex(32) as Digest);
    return publishers.map((key) =>
      messageOf(this.#world, ["approval", signApproval(id, dice.signerOf(key))]),
    );
  }

  append(): OrderedMessage {
    const { dice, network, nowMs } = this.#world;
    const signer = dice.signerOf(this.#publisher);
    const sequence = dice.oneOf(dice.below(80), nowMs * 256);
    const messages = { lengths: Uint8Array.of(1, 0, 0, 0, 0, 0, 0, 0), data: dice.bytes(1) };
    const record = { ...messages, group: network.group, client: signer.publicKey, sequence };
    return messageOf(this.#world, ["append", signAppend(record, signer).wire]);
  }

  /** Something for a threshold key to sign: any message, a checkpoint, or the files of an update that waits. */
  want(): SigningRequest | undefined {
    const { dice, state } = this.#world;
    const [key, { publicKey } = { publicKey: undefined }] = dice.pick(state.thresholdKeys) ?? [];
    if (key === undefined || publicKey === undefined) return undefined;
    const waiting = [...state.pending.values()].find(
      ({ signatureWait }) => signatureWait !== undefined,
    );
    const message = dice.bytes(8);
    if (waiting === undefined) {
      const checkpoint = { kind: "checkpoint", size: state.log.size, message } as const;
      return { key, payload: dice.oneOf({ kind: "messages", messages: [message] }, checkpoint) };
    }
    const { tree } = defined(updateOf(waiting.wire), "a pending update");
    const changes = ["Release", "InRelease"].map((name) => this.#change(`dists/stable/${name}`));
    const source = { kind: signedSource, url: waiting.id, observers: 0 };
    const body = updateBody({ ...this.#record(publicKey, tree, changes), source });
    return { key, payload: { kind: "update", body } };
  }
}
