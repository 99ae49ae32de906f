// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  Author,
  type Digest,
  flagDays,
  fromHex,
  limits,
  Prng,
} from "../../../src/core/base/index.ts";
import { encode } from "../../../src/core/codec/index.ts";
import { type AcceptedBatch, type Segment, segmentOf } from "../../../src/core/consensus/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import {
  encodeHeld,
  encodeState,
  type MirrorState,
  messageKinds,
  numbersPerMs,
  type OrderedMessage,
  signAppend,
  signChange,
} from "../../../src/core/mirror/index.ts";
import {
  BroadcastSubscriber,
  initialState,
  mirrorConfigOf,
} from "../../../src/core/replica/index.ts";
import { encodePosition, readPosition } from "../../../src/core/replica/subscriber-cursor.ts";
import { castOf } from "../../support/mirror/evidence-cast.ts";
import { executeWhole } from "../../support/mirror/execute.ts";
import { tier } from "../../support/scope.ts";

const { network, verifier, signer } = castOf();
const { group } = network;
const untilMs = network.startMs + 3_600_000;

/** A host that executes everything, in memory. */
class Host {
  readonly #data = new Map<string, Uint8Array>();
  state: MirrorState = initialState(network);

  /** Executes a batch. Returns which of its client records were new. */
  take({ index, digest, tsMs, payloads }: AcceptedBatch): readonly boolean[] {
    const all = payloads.flatMap(({ author, segments }) =>
      segments.map((segment) => ({ author, segment })),
    );
    const isPlain = ({ segment }: { readonly segment: Segment }): boolean =>
      segment.kind === messageKinds.application;
    const messages = all
      .filter((one) => !isPlain(one))
      .map(({ author, segment }): OrderedMessage => {
        return { author, kind: segment.kind, bytes: segment.data };
      });
    const batch = { index, digest, tsMs, applications: all.filter(isPlain).length, messages };
    const view = { get: (key: string) => this.#data.get(key), changes: () => undefined };
    const done = executeWhole(this.state, batch, {
      view,
      config: mirrorConfigOf(network, verifier),
    });
    this.state = done.state;
    for (const [key, value] of done.writes)
      if (value === undefined) this.#data.delete(key);
      else this.#data.set(key, value);
    return done.appends.map((place) => place?.isNew === true);
  }
}

/** Draws batches of one message per segment: plain ones, repeated and forged records, decisions, and others. */
function drawBatch(random: Prng, index: number, tsMs: number): AcceptedBatch {
  const author = Author(random.below(4));
  const message = (): Segment => {
    const what = random.below(20);
    if (what < 5) return segmentOf(messageKinds.application, [Buffer.from(`plain ${index}`)]);
    if (what < 7) return segmentOf(messageKinds.held, [encodeHeld([group])]);
    if (what === 7) return segmentOf(messageKinds.timeUp, [Buffer.from("odd")]);
    if (what === 8 && random.below(8) === 0) {
      const nonce = "00".repeat(16);
      const record = { group, nonce, untilMs, change: { kind: "end-epoch" } } as const;
      return segmentOf(messageKinds.change, [signChange(record, [signer("administrator")]).wire]);
    }
    const client = signer(`client ${random.below(3)}`);
    const sequence = random.below(90);
    const content = segmentOf(messageKinds.application, [Buffer.from(`record ${sequence}`)]);
    const by = random.below(10) === 0 ? signer("forger") : client;
    const record = { group, client: client.publicKey, sequence, ...content };
    return segmentOf(messageKinds.append, [signAppend(record, by).wire]);
  };
  const segments = Array.from({ length: random.below(4) }, message);
  const digest = sha256(Buffer.from(`${index}`)) as Digest;
  return { index, digest, tsMs, payloads: [{ author, segments, tickets: [] }] };
}

for (const [seeds, repeatedMin, when] of [
  [15, 400, tier("ci")],
  [30, 1000, tier("long")],
] as const)
  test(
    `a subscriber numbers messages as hosts do, and its epoch ends with theirs (${seeds} seeds)`,
    when,
    () => {
      let [ended, repeated] = [0, 0];
      for (let seed = 1; seed <= seeds; seed++) {
        const random = new Prng(seed);
        const host = new Host();
        let subscriber = BroadcastSubscriber.atGenesis(network, verifier);
        let { tsMs } = host.state;
        for (let index = 1; index <= 250 && host.state.membership.next === undefined; index++) {
          tsMs += random.below(500);
          const batch = drawBatch(random, index, tsMs);
          const isNew = host.take(batch);
          const heard = subscriber.accept(batch);
          repeated += isNew.filter((one) => !one).length;
          const signed = heard.filter(({ client }) => client !== undefined).length;
          assert.equal(signed, isNew.filter(Boolean).length, `seed ${seed}, batch ${index}`);
          assert.equal(subscriber.next, host.state.messages, `seed ${seed}, batch ${index}`);
          const isOver = host.state.membership.next !== undefined;
          assert.equal(subscriber.isOver, isOver, `seed ${seed}, batch ${index}`);
          ended += Number(isOver);
          if (random.below(10) > 0) continue;
          // Another reader continues from a position, in the middle of the batch or after it.
          const position = subscriber.position(
            subscriber.next - (isOver ? 0 : Math.min(heard.length, 1)),
          );
          const restored = BroadcastSubscriber.restored(network, verifier, position);
          assert.ok(restored.ok);
          subscriber = restored.value;
          if (subscriber.last.index < index) subscriber.accept(batch);
          assert.equal(subscriber.next, host.state.messages);
        }
      }
      assert.ok(
        ended > 3 && repeated > repeatedMin,
        `${ended} epochs ended, ${repeated} records repeated`,
      );
    },
  );

/** Fills the table of clients. `startMs`: order time of the first batch. `sequence`: a client's first number. */
function forget(startMs: number, sequence: number): readonly boolean[] {
  const host = new Host();
  let subscriber = BroadcastSubscriber.atGenesis(network, verifier);
  const perBatch = 1024;
  const recordOf = (name: string, sequence: number): Segment => {
    const client = signer(name);
    const content = segmentOf(messageKinds.application, [Buffer.from(name)]);
    const record = { group, client: client.publicKey, sequence, ...content };
    return segmentOf(messageKinds.append, [signAppend(record, client).wire]);
  };
  const take = (segments: readonly Segment[]): readonly boolean[] => {
    const index = host.state.commit.index + 1;
    const payloads = [{ author: Author(0), segments, tickets: [] }];
    const batch = { index, digest: group, tsMs: Math.max(startMs, host.state.tsMs + 1), payloads };
    const isNew = host.take(batch);
    subscriber.accept(batch);
    assert.equal(subscriber.next, host.state.messages, `batch ${index}`);
    return isNew;
  };
  take([recordOf("early", sequence), recordOf("busy", sequence)]);
  const restored = BroadcastSubscriber.restored(
    network,
    verifier,
    subscriber.position(subscriber.next),
  );
  assert.ok(restored.ok);
  subscriber = restored.value;
  for (let at = 0; at < limits.appendersMax; at += perBatch) {
    take(Array.from({ length: perBatch }, (_, i) => recordOf(`client ${at + i}`, 0)));
    take([recordOf("busy", sequence + at + 1)]);
  }
  return take([recordOf("early", sequence), recordOf("busy", sequence)]);
}

test("a subscriber forgets the same clients as hosts did before the flag day", tier("long"), () => {
  assert.deepEqual(forget(0, 0), [true, false]);
});

test("a subscriber forgets the same clients as hosts do", tier("ci"), () => {
  const { forgottenNumbersMs: fromMs } = flagDays;
  assert.deepEqual(
    forget(fromMs, fromMs * numbersPerMs),
    [false, false],
    "their numbers stay used",
  );
});

test("a position with any bit flipped is refused; one without a checksum is still read", () => {
  const of = { group, epoch: 0, next: 5, state: initialState(network), clients: [], entries: [] };
  const position = encodePosition(of);
  for (let bit = 0; bit < 8 * position.length; bit++) {
    const damaged = position.map((byte, i) => (i === bit >> 3 ? byte ^ (1 << (bit % 8)) : byte));
    assert.equal(readPosition(damaged).ok, false, `bit ${bit}`);
  }
  const first = encode([1, fromHex(group), 0, 5, encodeState(of.state), [], []]);
  assert.ok(readPosition(first).ok);
  assert.deepEqual(readPosition(first), readPosition(position));
});

test("a subscriber needs no store entry of the embargoes, keys and signings in its position", () => {
  const id = sha256(Buffer.from("secret")) as Digest;
  const { publicKey } = signer("publisher");
  const embargo = { tree: "t~00000000", publisher: publicKey, untilMs: 0, epoch: 0, context: id };
  const key = { changeId: id, createdS: 0, publicKey, epoch: 0, round: 1, revision: 0 };
  const state: MirrorState = {
    ...initialState(network),
    embargoes: new Map([[id, { ...embargo, phase: "open", releasedUpdate: id }]]),
    thresholdKeys: new Map([["k", { ...key, certificate: undefined, keyNumber: undefined }]]),
    signings: new Map([
      [id, { key: "k", requester: 1, sinceMs: untilMs, isDone: false, revision: 0 }],
    ]),
  };
  const saved = encodePosition({ group, epoch: 0, next: 0, state, clients: [], entries: [] });
  const restored = BroadcastSubscriber.restored(network, verifier, saved);
  assert.ok(restored.ok);
  const segments = [segmentOf(messageKinds.application, [Buffer.from("hello")])];
  const payloads = [{ author: Author(0), segments, tickets: [] }];
  const heard = restored.value.accept({ index: 1, digest: id, tsMs: untilMs, payloads });
  assert.equal(heard.length, 1);
  const position = readPosition(restored.value.position(1));
  assert.ok(position.ok);
  const { embargoes, thresholdKeys, signings } = position.value.state;
  assert.equal(embargoes.size + thresholdKeys.size + signings.size, 0);
});

test("a refounding voids a batch of which only some messages were seen", () => {
  const subscriber = BroadcastSubscriber.atGenesis(network, verifier);
  const at = { refounded: {}, size: 0, commit: subscriber.last };
  const later = { ...network, epoch: 1, parent: { network, at } } as unknown as typeof network;
  const isValid = (seenUntil: number) => subscriber.stillValidIn(later, seenUntil).ok;
  assert.deepEqual([isValid(0), isValid(1)], [true, false]);
});
