// Tier: quick
import assert from "node:assert/strict";
import { beforeEach, describe, test } from "node:test";
import { Author, flagDays, limits } from "../../../src/core/base/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { onAppend } from "../../../src/core/mirror/append.ts";
import {
  type AppendRecord,
  appendOf,
  decodeState,
  encodeState,
  findAppended,
  messageKinds,
  numbersPerMs,
  type OrderedMessage,
  readAppend,
  signAppend,
  stateKeys,
} from "../../../src/core/mirror/index.ts";
import { initialState, mirrorConfigOf } from "../../../src/core/replica/index.ts";
import { castOf } from "../../support/mirror/evidence-cast.ts";
import { executeWhole } from "../../support/mirror/execute.ts";

const { network, verifier, signer } = castOf();
const client = signer("a client");

function recordOf(sequence: number, texts: readonly string[], by = client): AppendRecord {
  const lengths = Buffer.alloc(4 * texts.length);
  for (const [i, text] of texts.entries()) lengths.writeUInt32LE(text.length, 4 * i);
  const data = Buffer.from(texts.join(""));
  return { group: network.group, client: by.publicKey, sequence, lengths, data };
}

describe("appended messages are ordered once", () => {
  const data = new Map<string, Uint8Array>();
  let state = initialState(network);
  beforeEach(() => {
    data.clear();
    state = initialState(network);
  });

  /** Executes a batch. Returns for each record its position as `FIRST+COUNT`, or `none` if it was refused. */
  function run(wires: readonly (Uint8Array | OrderedMessage)[], applications = 0): string[] {
    const index = state.commit.index + 1;
    const messages = wires.map(
      (wire): OrderedMessage =>
        wire instanceof Uint8Array
          ? { author: Author(index % 4), kind: messageKinds.append, bytes: wire }
          : wire,
    );
    const digest = sha256(Buffer.from(`${index}`));
    const batch = { index, digest, tsMs: state.tsMs + 1, applications, messages };
    const view = { get: (key: string) => data.get(key), changes: () => undefined };
    const done = executeWhole(state, batch, { view, config: mirrorConfigOf(network, verifier) });
    state = done.state;
    for (const [key, value] of done.writes) {
      if (value === undefined) data.delete(key);
      else data.set(key, value);
    }
    return done.appends.map((place) =>
      place === undefined ? "none" : `${place.first}+${place.count}${place.isNew ? "" : " again"}`,
    );
  }
  const wireOf = (sequence: number, texts = ["m"], by = client): Uint8Array =>
    signAppend(recordOf(sequence, texts, by), by).wire;

  test("a repeated record keeps its position, after the plain messages of its commit", () => {
    assert.deepEqual(run([wireOf(0, ["a", "b"]), wireOf(0, ["a", "b"]), wireOf(1)], 3), [
      "3+2",
      "3+2 again",
      "5+1",
    ]);
    assert.deepEqual(run([wireOf(1), wireOf(2)]), ["5+1 again", "6+1"]);
    assert.equal(state.messages, 7);
    assert.deepEqual([...(data.get(stateKeys.appended(1)) ?? [])], [1, 0, 1]);
    const stored = data.get(stateKeys.appender(client.publicKey));
    const places = [0, 1, 3].map((sequence) => findAppended(stored, sequence));
    assert.deepEqual(places, [{ first: 3, count: 2 }, { first: 5, count: 1 }, undefined]);
  });

  test("another message under a used sequence number is not ordered", () => {
    run([wireOf(0, ["first"])]);
    assert.deepEqual(run([wireOf(0, ["second"])]), ["0+1 again"]);
    assert.equal(state.messages, 1);
  });

  test("the last 64 sequence numbers may come in any order, and older ones are refused", () => {
    assert.deepEqual(run([wireOf(5), wireOf(3), wireOf(4)]), ["0+1", "1+1", "2+1"]);
    run(Array.from({ length: 64 }, (_, i) => wireOf(100 + i)));
    assert.deepEqual(run([wireOf(5), wireOf(6), wireOf(163)]), ["none", "none", "66+1 again"]);
  });

  const chained = (sequence: number): Uint8Array =>
    signAppend({ ...recordOf(sequence, ["m"]), isChained: true }, client).wire;

  test("a chained record counts only after its predecessor, and only once", () => {
    state = { ...state, protocol: 3 };
    assert.deepEqual(run([chained(0), chained(2), wireOf(0), chained(2), chained(1)]), [
      "none",
      "none",
      "0+1",
      "none",
      "1+1",
    ]);
    assert.deepEqual(run([chained(2), wireOf(2), chained(1)]), ["2+1", "2+1 again", "1+1 again"]);
  });

  test("before protocol version 3, a chained record is ignored", () => {
    state = { ...state, protocol: 2 };
    assert.deepEqual(run([wireOf(0), chained(1), chained(0)]), ["0+1", "none", "none"]);
  });

  test("each client has its own sequence numbers", () => {
    const other = signer("another client");
    assert.deepEqual(run([wireOf(0), wireOf(0, ["m"], other)]), ["0+1", "1+1"]);
  });

  test("a forged, foreign or malformed record is not ordered, but still gets a result", () => {
    const forged = signAppend(recordOf(0, ["m"]), signer("a thief")).wire;
    const abroad = { ...recordOf(0, ["m"]), group: castOf(4, { name: "x" }).network.group };
    const short = { ...recordOf(0, ["m"]), lengths: Buffer.from([2, 0, 0, 0]) };
    const long: OrderedMessage = {
      author: Author(0),
      kind: messageKinds.append,
      bytes: new Uint8Array(limits.messageBytesMax + 1),
    };
    const wires = [forged, signAppend(abroad, client).wire, signAppend(short, client).wire, long];
    assert.deepEqual(run([...wires, wireOf(0)]), ["none", "none", "none", "none", "0+1"]);
    const read = readAppend(signAppend(short, client).wire, network.group, verifier);
    assert.equal(read.ok ? "" : read.error.code, "BAD_LENGTHS");
    assert.equal(appendOf(Buffer.from("nothing")), undefined);
  });

  test("if the table of clients is full, the least recently active one is forgotten", () => {
    const store = new Map<string, Uint8Array>();
    const get = (key: string): Uint8Array | undefined => store.get(key);
    const take = (name: string, turn: number, sequence: number): boolean => {
      const now = { messages: turn, appends: turn, forgottenMs: 0, tsMs: 0, protocol: 1 };
      const done = onAppend(recordOf(sequence, ["m"], signer(name)), { get, state: now });
      assert.ok(done.ok);
      for (const [key, value] of done.value.writes) {
        if (value === undefined) store.delete(key);
        else store.set(key, value);
      }
      return done.value.appended.isNew;
    };
    const most = limits.appendersMax;
    assert.ok(take("early", 0, 0) && take("faithful", 1, 0));
    assert.ok(take("faithful", 5, 1));
    assert.equal(store.size, 5);
    assert.ok(take("x", most, 0), "x takes the place of early");
    assert.ok(take("y", most + 1, 0), "faithful was active again since, so it stays");
    assert.equal(take("faithful", most + 2, 1), false, "its number 1 is known");
    assert.ok(take("early", most + 3, 0), "early was forgotten, so its number 0 is new");
  });

  for (const rules of [
    { protocol: 1, tsMs: flagDays.forgottenNumbersMs },
    { protocol: 2, tsMs: flagDays.forgottenNumbersMs - 86_400_000 },
  ])
    test(`no record is ordered again after its client was forgotten, at version ${rules.protocol}`, () => {
      const numberAt = (tsMs: number): number => tsMs * numbersPerMs;
      state = { ...state, ...rules };
      // In a quiet network, the order is behind the clocks.
      const first = wireOf(numberAt(state.tsMs + 30_000));
      assert.deepEqual(run([first]), ["0+1"]);
      // An attacker generates keys until one of them takes this client's slot.
      state = { ...state, appends: limits.appendersMax, tsMs: state.tsMs + 60_000 };
      assert.deepEqual(run([wireOf(1, ["m"], signer("made up"))]), ["1+1"]);
      assert.equal(data.get(stateKeys.appender(client.publicKey)), undefined, "it is forgotten");
      assert.deepEqual(run([first]), ["none"]);
      const later = numberAt(state.tsMs);
      assert.deepEqual(run([wireOf(later), wireOf(later, ["m"], signer("new"))]), ["2+1", "3+1"]);
      assert.deepEqual(run([first, wireOf(later + 1)]), ["none", "4+1"], "its client is back");
      const decoded = decodeState(encodeState(state));
      assert.deepEqual(decoded.ok && decoded.value.forgottenMs, state.forgottenMs);
      assert.ok(state.forgottenMs > rules.tsMs);
    });
});
