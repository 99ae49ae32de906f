import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { encodeEvidence, judge } from "../../../src/core/accountability/index.ts";
import {
  Author,
  type Digest,
  defined,
  hasRule,
  Prng,
  type PublicKey,
  protocolVersions,
} from "../../../src/core/base/index.ts";
import {
  type CommitteeChange,
  type Member,
  type Network,
  networkOf,
  successorOf,
} from "../../../src/core/committee/index.ts";
import { Ed25519Verifier, sha256 } from "../../../src/core/crypto/index.ts";
import { dag } from "../../../src/core/dag/index.ts";
import {
  announceShareKeys,
  type Change,
  changesDigest,
  decodeState,
  decryptShare,
  EncodedChanges,
  encodeChanges,
  encodeHeld,
  encodeState,
  encodeTimeUp,
  findHolder,
  type KeyShare,
  type MirrorEvent,
  type MirrorState,
  messageKinds,
  type OrderedMessage,
  readSharings,
  readThresholdMessage,
  Shareholder,
  type SignedThresholdMessage,
  type SignedUpdate,
  type SigningRequest,
  sharingId,
  signaturesFor,
  signChange,
  signUpdate,
  stateKeys,
} from "../../../src/core/mirror/index.ts";
import { initialState, mirrorConfigOf } from "../../../src/core/replica/index.ts";
import { type LoadedKey, newKey } from "../../../src/io/files/index.ts";
import { executeWhole } from "./execute.ts";

type Key = Pick<LoadedKey, "publicKey" | "signer" | "seed">;

export const verifier = new Ed25519Verifier();
export const startMs: number = Date.UTC(2027, 0, 5);

export { jointLies, lying } from "./threshold-lies.ts";

/** Orders the time alone. */
export const timeUp: OrderedMessage = {
  author: Author(0),
  kind: messageKinds.timeUp,
  bytes: encodeTimeUp(0),
};

/** What a writer says instead of what it should. `undefined`: nothing. */
export type Lie = (word: Uint8Array, what: string, writer: Writer) => Uint8Array | undefined;

/** A writer, with its block keys of all epochs. */
export class Writer {
  readonly node: Key = newKey();
  readonly keys = new Map<PublicKey, Key>();
  readonly savedShares = new Map<Digest, KeyShare>();
  readonly name: string;
  holder: Shareholder;
  lie: Lie = (word) => word;

  constructor(name: string, group: () => Digest) {
    this.name = name;
    this.#group = group;
    this.holder = this.#newHolder();
  }

  readonly #group: () => Digest;

  #newHolder(): Shareholder {
    return new Shareholder({
      group: this.#group(),
      random: randomBytes,
      nodeKey: this.node.signer,
      findBlockKey: (key) => this.keys.get(key),
      savedShare: (sharing) => this.savedShares.get(sharing),
    });
  }

  /** Loses what it has in memory. */
  restart(): void {
    this.holder = this.#newHolder();
  }

  newBlockKey(): PublicKey {
    const key = newKey();
    this.keys.set(key.publicKey, key);
    return key.publicKey;
  }

  get member(): Member {
    const { name, node } = this;
    const at = { address: `${name}:1`, http: `http://${name}` };
    return {
      name,
      ...at,
      nodeKey: node.publicKey,
      blockKey: this.newBlockKey(),
      cosignKey: newKey().publicKey,
      labels: {},
    };
  }
}

interface WorldOptions {
  readonly protocol?: number;
  readonly data?: Map<string, Uint8Array>;
  readonly silent?: readonly number[];
}

/** The state machine of a network, and its writers' messages about threshold keys. */
export class ThresholdWorld {
  readonly administrator: Key = newKey();
  readonly publisher: Key = newKey();
  readonly data: Map<string, Uint8Array>;
  /** Whether the state is read anew before each batch, as after a restart. */
  isRestarting = true;
  readonly lists = new Map<Digest, Uint8Array>();
  readonly events: MirrorEvent[] = [];
  readonly random: Prng;
  writers: readonly Writer[];
  network: Network;
  state: MirrorState;
  nowMs = 0;
  /** Every message about a key that was ordered, oldest first. A liar may reuse parts of them. */
  readonly history: SignedThresholdMessage[] = [];

  /** Writers in `silent` announce no share keys. */
  constructor(n: number, seed = 1, options: WorldOptions = {}) {
    const { protocol = protocolVersions.newest, data = new Map(), silent = [] } = options;
    this.random = new Prng(seed);
    this.data = data;
    let found: Network | undefined;
    const early = Array.from({ length: n }, (_, i) => ({ name: `w${i}` }));
    const writers = early.map(({ name }) => new Writer(name, () => found?.group ?? ("" as Digest)));
    const made = networkOf(
      {
        name: "joint",
        timeMs: startMs,
        faults: { n, f: Math.floor((n - 1) / 3), c: 0, k: 0 },
        consensus: { algorithm: dag.name, parameters: { rule: "three", leadersPerRound: 1 } },
        writers: writers.map(({ member }) => member),
        administrators: [this.administrator.publicKey],
        publishers: [{ key: this.publisher.publicKey, name: "p", trees: ["*"] }],
        embargoes: true,
        jointKeys: true,
        protocol,
      },
      [dag],
    );
    assert.ok(made.ok);
    found = made.value;
    this.network = made.value;
    this.writers = writers;
    for (const writer of writers) writer.restart();
    this.state = initialState(this.network);
    this.announce(writers.filter((_, i) => !silent.includes(i)));
  }

  /** Orders the share keys of these writers, if the protocol version has any. */
  announce(writers: readonly Writer[]): void {
    const { group, configuration } = this.network;
    const messages = configuration.members.flatMap(({ blockKey }, i) => {
      const key = writers.find(({ keys }) => keys.has(blockKey))?.keys.get(blockKey);
      if (key === undefined || !hasRule("shareKeys", this.state)) return [];
      return [
        { author: Author(i), kind: messageKinds.shareKeys, bytes: announceShareKeys(key, group) },
      ];
    });
    if (messages.length > 0) this.order(...messages);
  }

  readonly get = (key: string): Uint8Array | undefined => this.data.get(key);

  /** Orders messages, as the next batch. */
  order(...messages: readonly OrderedMessage[]): readonly MirrorEvent[] {
    const index = this.state.commit.index + 1;
    this.nowMs += 10;
    const digest = sha256(Buffer.from(`${index}`));
    // What a restart reads must do as well.
    const read = decodeState(encodeState(this.state));
    assert.ok(read.ok);
    assert.deepEqual(read.value.thresholdKeys, this.state.thresholdKeys);
    const done = executeWhole(
      this.isRestarting ? read.value : this.state,
      { index, digest, tsMs: startMs + this.nowMs, applications: 0, messages },
      {
        view: {
          get: (key) => this.data.get(key),
          changes: (list) => new EncodedChanges(defined(this.lists.get(list), "list")),
        },
        config: mirrorConfigOf(this.network, verifier),
      },
    );
    this.state = done.state;
    for (const [key, value] of done.writes)
      if (value === undefined) this.data.delete(key);
      else this.data.set(key, value);
    this.events.push(...done.events);
    for (const { kind, bytes } of messages) {
      const word = kind === messageKinds.joint ? readThresholdMessage(bytes) : undefined;
      if (word?.ok) this.history.push(word.value);
    }
    return done.events;
  }

  change(change: CommitteeChange): readonly MirrorEvent[] {
    const nonce = randomBytes(16).toString("hex");
    const record = {
      group: this.network.group,
      nonce,
      untilMs: startMs + this.nowMs + 60_000,
      change,
    };
    const { wire } = signChange(record, [this.administrator.signer]);
    return this.order({ author: Author(0), kind: messageKinds.change, bytes: wire });
  }

  /** Has the writers generate a key. Returns its public key. */
  createKey(name: string): PublicKey {
    this.change({ kind: "joint-key", name });
    this.talk();
    return defined(this.state.thresholdKeys.get(name)?.publicKey, "a key");
  }

  /** Has the writers say what is due, in a random order, until nothing is. */
  talk(wants: readonly SigningRequest[] = [], rounds = 80): void {
    let idle = 0;
    for (let round = 0; round < rounds && idle < 9; round++) {
      const { configuration } = this.network;
      const view = { state: this.state, get: (key: string) => this.data.get(key), configuration };
      const said = this.writers.flatMap((writer) =>
        [...writer.holder.poll(view, wants)].flatMap(([what, word]) => {
          const bytes = writer.lie(word, what, writer);
          // The first writer forwards the messages of those that have left.
          const index = configuration.members.findIndex(({ name }) => name === writer.name);
          const author = Author(Math.max(0, index));
          return bytes === undefined ? [] : [{ author, kind: messageKinds.joint, bytes }];
        }),
      );
      if (said.length === 0 && !this.writers.some(({ holder }) => holder.finishesAtMs < Infinity))
        return;
      const before = this.#words;
      // Some messages arrive later.
      this.order(...this.random.shuffled(said).filter(() => this.random.below(4) > 0), timeUp);
      const isStill = this.#words === before;
      idle = isStill ? idle + 1 : 0;
      if (isStill) this.nowMs += 100_000;
    }
  }

  /** The names of the writers that the evidence of this world proves faulty, as anybody would judge it. */
  get culprits(): readonly string[] {
    const { network } = this;
    const names = this.events.flatMap((event) => {
      const wire = this.#evidenceOf(event);
      if (wire === undefined) return [];
      const verdict = judge(wire, { network, verifier });
      assert.ok(verdict.ok, verdict.ok ? "" : verdict.error.detail);
      if (event.type === "share-fault") assert.equal(event.culprit, verdict.value.culprit);
      return this.writers.filter(({ node }) => node.publicKey === verdict.value.culprit);
    });
    return [...new Set(names.map(({ name }) => name))];
  }

  #evidenceOf(event: MirrorEvent): Uint8Array | undefined {
    if (event.type === "share-fault") return this.get(stateKeys.evidence(event.evidence));
    if (event.type !== "false-part") return undefined;
    const { message, subject: about } = event;
    return encodeEvidence(this.network, { kind: "false-part", message, about });
  }

  /** Changes whenever something is said that counts. */
  get #words(): string {
    const { thresholdKeys, signings } = this.state;
    return [...thresholdKeys.values(), ...signings.values()]
      .map(({ revision }) => revision)
      .join(" ");
  }

  /** A writer's shares in the current sharing of a key and in its fallback. */
  sharesOf(writer: Writer, name: string): readonly bigint[] {
    return this.#sharesOf(writer, name).map(([, { share }]) => share);
  }

  #sharesOf({ keys }: Writer, name: string): readonly (readonly [Digest, KeyShare])[] {
    const { current, fallbacks } = readSharings(name, { get: (key) => this.get(key) });
    return [current ?? [], fallbacks].flat().flatMap((sharing) => {
      const holder = findHolder(sharing.holders.keys, { findBlockKey: (key) => keys.get(key) });
      const share = holder && decryptShare(sharing, holder);
      return share === undefined ? [] : [[sharingId(sharing), share] as const];
    });
  }

  /** Has a writer save its shares, erase all block keys but the present one, and restart. */
  eraseOldKeys(writer: Writer): void {
    for (const name of this.state.thresholdKeys.keys())
      for (const [id, share] of this.#sharesOf(writer, name)) writer.savedShares.set(id, share);
    const present = this.network.writers.map(({ blockKey }) => blockKey);
    for (const key of writer.keys.keys()) if (!present.includes(key)) writer.keys.delete(key);
    writer.restart();
  }

  signatures(want: SigningRequest): readonly Uint8Array[] | undefined {
    return signaturesFor(want, { get: (key) => this.data.get(key), state: this.state });
  }

  /** Signs one message with a threshold key, and checks the signature as anybody would. */
  sign(key: string, text: string): boolean {
    const message = Buffer.from(text);
    const want = { key, payload: { kind: "messages", messages: [message] } } as const;
    this.talk([want]);
    const [signature] = this.signatures(want) ?? [];
    const publicKey = this.state.thresholdKeys.get(key)?.publicKey;
    return (
      signature !== undefined &&
      publicKey !== undefined &&
      verifier.verify(publicKey, message, signature)
    );
  }

  /** Begins the next epoch with these writers, who have new block keys. Others keep submitting pending messages. */
  follow(writers: readonly Writer[], announcing = writers): void {
    this.writers = [...new Set([...writers, ...this.writers])];
    const members = writers.map(({ member }) => member);
    const n = members.length;
    const { commit, log } = this.state;
    const next = successorOf(this.network, {
      configuration: {
        ...this.network.configuration,
        epoch: this.network.epoch + 1,
        faults: { n, f: Math.floor((n - 1) / 3), c: 0, k: 0 },
        members,
      },
      at: { size: log.size, root: new Uint8Array(32), note: "", commit },
      tsMs: startMs + this.nowMs,
    });
    assert.ok(next.ok);
    this.network = next.value;
    this.announce(announcing);
  }

  update(tree: string, changes: readonly Change[]): SignedUpdate {
    const bytes = encodeChanges({ tree, baseHeight: 0, changes });
    const digest = changesDigest(bytes);
    this.lists.set(digest, bytes);
    const { group } = this.network;
    const of = {
      group,
      publisher: this.publisher.publicKey,
      tree,
      nonce: randomBytes(16).toString("hex"),
    };
    return signUpdate({ ...of, changes: { digest, bytes: bytes.length } }, this.publisher.signer);
  }

  /** Orders an update that three writers hold. */
  publish(update: SignedUpdate): readonly MirrorEvent[] {
    const held = encodeHeld([update.id]);
    return this.order(
      { author: Author(0), kind: messageKinds.update, bytes: update.wire },
      ...[0, 1, 2].map((one) => ({ author: Author(one), kind: messageKinds.held, bytes: held })),
    );
  }
}
