import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { Author, type Digest, defined } from "../../../src/core/base/index.ts";
import { type Network, networkOf } from "../../../src/core/committee/index.ts";
import { Ed25519Verifier, sha256 } from "../../../src/core/crypto/index.ts";
import { dag } from "../../../src/core/dag/index.ts";
import {
  type Change,
  changesDigest,
  DirectoryStore,
  decodeSeal,
  decodeState,
  EncodedChanges,
  encodeChanges,
  encodeHeld,
  encodeState,
  lookup,
  type MirrorEvent,
  type MirrorState,
  messageKinds,
  newEmbargo,
  type OrderedMessage,
  releasedMark,
  type SignedUpdate,
  signResharing,
  signReveal,
  signUpdate,
  stateKeys,
} from "../../../src/core/mirror/index.ts";
import { initialState, mirrorConfigOf } from "../../../src/core/replica/index.ts";
import { type LoadedKey, newKey } from "../../../src/io/files/index.ts";
import { executeWhole } from "./execute.ts";

type Key = Pick<LoadedKey, "publicKey" | "signer" | "seed">;

export const verifier = new Ed25519Verifier();
export const publisher = newKey();
export const startMs = Date.UTC(2027, 0, 5);
export const hourMs = 3_600_000;

function found(
  n: number,
  trees: readonly string[] = ["*"],
): { readonly network: Network; readonly blocks: readonly Key[] } {
  const blocks = Array.from({ length: n }, newKey);
  const made = networkOf(
    {
      name: "embargo",
      timeMs: startMs,
      faults: { n, f: Math.floor((n - 1) / 3), c: 0, k: 0 },
      consensus: { algorithm: dag.name, parameters: { rule: "three", leadersPerRound: 1 } },
      writers: blocks.map(({ publicKey }, i) => ({
        name: `w${i}`,
        address: `w${i}:1`,
        http: `http://w${i}`,
        nodeKey: newKey().publicKey,
        blockKey: publicKey,
        cosignKey: newKey().publicKey,
      })),
      administrators: [newKey().publicKey],
      publishers: [{ key: publisher.publicKey, name: "p", trees }],
      embargoes: true,
    },
    [dag],
  );
  assert.ok(made.ok);
  return { network: made.value, blocks };
}

/** The state machine of a network of four writers, and what they order. */
export class Mirror {
  readonly network: Network;
  readonly blocks: readonly Key[];
  readonly data = new Map<string, Uint8Array>();
  readonly lists = new Map<Digest, Uint8Array>();
  state: MirrorState;
  events: MirrorEvent[] = [];

  constructor(trees?: readonly string[]) {
    const { network, blocks } = found(4, trees);
    this.network = network;
    this.blocks = blocks;
    this.state = initialState(network);
  }

  /** Orders messages at a time after the beginning. */
  order(atMs: number, ...messages: readonly OrderedMessage[]): readonly MirrorEvent[] {
    const index = this.state.commit.index + 1;
    const tsMs = startMs + atMs;
    const digest = sha256(Buffer.from(`${index}`));
    const done = executeWhole(
      // What a restart reads must do as well.
      this.#restarted(),
      { index, digest, tsMs, applications: 0, messages },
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
    this.events = [...done.events];
    return done.events;
  }

  #restarted(): MirrorState {
    const read = decodeState(encodeState(this.state));
    assert.ok(read.ok);
    assert.deepEqual(read.value.embargoes, this.state.embargoes);
    return read.value;
  }

  update(tree: string, change: Change, embargo?: Uint8Array): SignedUpdate {
    const bytes = encodeChanges({ tree, baseHeight: 0, changes: [change] });
    const digest = changesDigest(bytes);
    this.lists.set(digest, bytes);
    const nonce = randomBytes(16).toString("hex");
    const changes = { digest, bytes: bytes.length };
    const { group } = this.network;
    const of = { group, publisher: publisher.publicKey, tree, changes, nonce };
    return signUpdate({ ...of, ...(embargo === undefined ? {} : { embargo }) }, publisher.signer);
  }

  /** Orders an update that three writers hold. */
  publish(atMs: number, update: SignedUpdate): string | undefined {
    const held = [0, 1, 2].map((author) =>
      message(messageKinds.held, encodeHeld([update.id]), author),
    );
    this.order(atMs, message(messageKinds.update, update.wire), ...held);
    return this.outcomeOf(update.id);
  }

  outcomeOf(id: Digest): string | undefined {
    return this.events.flatMap((event) =>
      event.type === "finished" && event.id === id ? [event.outcome] : [],
    )[0];
  }

  has(tree: string): boolean {
    const store = new DirectoryStore(
      (root) => this.data.get(stateKeys.node(root)),
      () => undefined,
    );
    return lookup(store, this.state.trees, [tree]) !== undefined;
  }

  get only(): readonly [
    Digest,
    MirrorState["embargoes"] extends ReadonlyMap<Digest, infer E> ? E : never,
  ] {
    return defined([...this.state.embargoes][0], "an embargo");
  }

  /** What a writer says about its share: shows it, or deals it to the writers of this network. */
  word(index: number, to?: Network, by = defined(this.blocks[index - 1], "key")): OrderedMessage {
    const [id, { context, epoch }] = this.only;
    const seal = decodeSeal(defined(this.data.get(stateKeys.seal(id)), "seal"));
    const { group } = this.network;
    const own = { group, context, epoch, index, share: defined(seal.shares[index - 1], "share") };
    const wire =
      to === undefined
        ? signReveal(own, by, randomBytes)
        : signResharing(own, by, { to: to.configuration, random: randomBytes });
    return message(messageKinds.share, wire, index - 1);
  }
}

export const message = (kind: number, bytes: Uint8Array, author = 0): OrderedMessage => ({
  kind,
  bytes,
  author: Author(author),
});
export const link = (path: string): Change => ({
  path,
  leaf: { kind: "link", target: "x" },
  expect: "anything",
});
export const deletion: Change = { path: "0", leaf: undefined, expect: "anything" };
export const sealedTree = "alpha~0123abcd";

/** Publishes sealed content whose embargo ends an hour after the beginning. */
export function embargoed(mirror: Mirror, updates?: readonly Uint8Array[]) {
  const release = mirror.update("alpha", link("released"), releasedMark);
  const removal = mirror.update(sealedTree, deletion, releasedMark);
  const sealing = newEmbargo(randomBytes);
  const { network } = mirror;
  const terms = sealing.terms(
    {
      group: network.group,
      publisher: publisher.publicKey,
      tree: sealedTree,
      untilMs: startMs + hourMs,
      configuration: network.configuration,
    },
    updates ?? [release.wire, removal.wire],
  );
  const update = mirror.update(sealedTree, link("0"), terms);
  return { release, removal, sealing, terms, update };
}
