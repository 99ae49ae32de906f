// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Ceremony, CeremonyParticipant } from "../../../src/core/agreement/index.ts";
import { encodeBundle, signStatement } from "../../../src/core/agreement/messages.ts";
import { type Digest, Prng } from "../../../src/core/base/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { fakeSigner, fakeVerifier } from "../../support/consensus/dag-world.ts";
import { tier } from "../../support/scope.ts";

const bytesOf = (text: string): Uint8Array => Buffer.from(text);
const signers = Array.from({ length: 10 }, (_, i) => fakeSigner(`p${i}`));
const ceremonyOf = (n: number): Ceremony => ({
  id: "ab".repeat(32) as Digest,
  keys: signers.slice(0, n).map(({ publicKey }) => publicKey),
  faults: Math.floor((n - 1) / 3),
});
const participantOf = (ceremony: Ceremony, i: number, value: string) => {
  const signer = signers[i];
  assert.ok(signer !== undefined);
  return new CeremonyParticipant(ceremony, {
    signer,
    verifier: fakeVerifier,
    value: bytesOf(value),
  });
};
const endWith = (one: CeremonyParticipant, messages: readonly Uint8Array[]): void => {
  for (const message of messages) one.receive(message);
  one.endRound();
};
const outcomeOf = (one: CeremonyParticipant): string[] | undefined =>
  one.decisions?.map(({ value }) => (value === undefined ? "-" : Buffer.from(value).toString()));

/**
 * Runs a ceremony in which the last `cheaters` of n run two participants each, with different values. Everybody gets the
 * messages of one of the two, or none, and each of the two hears only some. Returns the round in which the last honest one
 * decided, and what they decided.
 */
function run(n: number, cheaters: number, seed: number, mood: "random" | "silent" = "random") {
  const random = new Prng(seed);
  const ceremony = ceremonyOf(n);
  const honest = Array.from({ length: n - cheaters }, (_, i) =>
    participantOf(ceremony, i, `value ${i}`),
  );
  const twins = Array.from({ length: cheaters }, (_, i) =>
    ["a", "b"].map((name) => participantOf(ceremony, n - cheaters + i, `${name}${i}`)),
  );
  const [deafness, silence] = [random.below(100) / 100, random.below(100) / 100];
  for (let round = 1; ; round++) {
    const said = honest.flatMap((one) => one.message() ?? []);
    const lies = twins.map((two) => two.map((one) => one.message()));
    const heard = (): Uint8Array[] =>
      lies.flatMap((two) => {
        const lie = mood === "silent" || random.chance(silence) ? undefined : two[random.below(2)];
        return lie ?? [];
      });
    const ends = honest.map(() => [...said, ...heard()]);
    for (const two of twins)
      for (const one of two)
        endWith(one, [
          ...said.filter(() => !random.chance(deafness)),
          ...lies.flat().flatMap((lie) => lie ?? []),
        ]);
    for (const [i, one] of honest.entries()) endWith(one, ends[i] ?? []);
    const outcomes = honest.map(outcomeOf);
    if (outcomes.every((one) => one !== undefined)) return { round, outcomes };
  }
}

test("without cheaters, everybody has all values after two rounds", () => {
  for (const n of [2, 3, 4, 7]) {
    const { round, outcomes } = run(n, 0, 1);
    assert.equal(round, 2);
    for (const one of outcomes)
      assert.deepEqual(
        one,
        outcomes[0]?.map((_, i) => `value ${i}`),
      );
  }
});

// docs/spec/genesis.md shows the most rounds for each number of cheaters.
for (const [n, worst, when] of [
  [4, [2, 4], tier("ci")],
  [7, [2, 5, 5], tier("ci")],
  [10, [2, 6, 6, 6], tier("long")],
] as const)
  test(
    `all honest participants of ${n} agree on every value, whatever up to f others do`,
    when,
    () => {
      const most: number[] = [];
      for (let cheaters = 0; cheaters <= (n - 1) / 3; cheaters++)
        for (let seed = 0; seed < 25; seed++) {
          const { round, outcomes } = run(n, cheaters, seed);
          const name = `n=${n}, ${cheaters} cheat, seed ${seed}`;
          for (const one of outcomes) assert.deepEqual(one, outcomes[0], name);
          for (let i = 0; i < n - cheaters; i++) assert.equal(outcomes[0]?.[i], `value ${i}`, name);
          most[cheaters] = Math.max(most[cheaters] ?? 0, round);
          assert.ok(round <= Math.floor((n - 1) / 3) + 3, name);
          assert.equal(run(n, cheaters, seed, "silent").round, 2, "silent ones cost no time");
        }
      assert.deepEqual(most, worst);
    },
  );

/** Two of seven hide a quorum for a value, and show it to one of the others in some round. Returns what all decide. */
function hide(until: number, padding: number): readonly CeremonyParticipant[] {
  const ceremony = ceremonyOf(7);
  const honest = Array.from({ length: 5 }, (_, i) => participantOf(ceremony, i, `value ${i}`));
  const [sender, friend] = [5, 6];
  const value = bytesOf("hidden");
  const valueDigest = sha256(value);
  const sign = (by: number, kind: "value" | "vote" | "relay") => {
    const signer = signers[by];
    assert.ok(signer !== undefined);
    return signStatement(ceremony, signer, { kind, subject: sender, valueDigest });
  };
  const from = (by: number, round: number, parts: object): Uint8Array => {
    const signer = signers[by];
    assert.ok(signer !== undefined);
    const none = { values: [], votes: [], proofs: [] };
    return encodeBundle(ceremony, signer, { from: by, round, ...none, ...parts });
  };
  const signed = { sender, bytes: value, signature: sign(sender, "value") };
  // Three honest ones hear the value, and vote for it. With both cheaters, that is a quorum, which nobody else sees.
  const first = honest.flatMap((one) => one.message() ?? []);
  for (const [i, one] of honest.entries())
    endWith(one, i < 3 ? [...first, from(sender, 1, { values: [signed] })] : first);
  const second = honest.flatMap((one) => one.message() ?? []);
  for (const one of honest) endWith(one, second);
  assert.deepEqual(honest.map(outcomeOf), Array(5).fill(undefined));
  const votes = [0, 1, 2, sender, friend].map((by) => [by, sign(by, "vote")] as const);
  const relays = [sender, friend].map((by) => [by, sign(by, "relay")] as const);
  const more = Array.from({ length: padding }, () => relays[0] ?? ([0, value] as const));
  const proof = { value: signed, votes, relays: [...relays, ...more] };
  for (const round of [3, 4, 5]) {
    const messages = honest.flatMap((one) => one.message() ?? []);
    const late = round === until ? [from(sender, round, { proofs: [proof] })] : [];
    for (const [i, one] of honest.entries())
      endWith(one, i === 0 ? [...messages, ...late] : messages);
  }
  return honest;
}

test("a quorum that cheaters hide until the last round counts for nobody", () => {
  const honest = hide(5, 0);
  for (const one of honest) assert.equal(outcomeOf(one)?.[5], "-");
  const proof = honest[0]?.decisions?.[5]?.signedValues;
  assert.equal(proof?.length, 1, "one signed value is no proof of a lie");
});

test("a quorum that one of them sees in time reaches all, however many signatures it had", () => {
  for (const padding of [0, 62])
    for (const one of hide(3, padding)) assert.equal(outcomeOf(one)?.[5], "hidden");
});

test("a writer that receives too few messages in the second round knows that its decisions are worth nothing", () => {
  const all = [0, 1, 2, 3].map((i) => participantOf(ceremonyOf(4), i, `value ${i}`));
  for (const isDeaf of [false, true]) {
    const said = all.flatMap((one) => one.message() ?? []);
    for (const [i, one] of all.entries()) endWith(one, isDeaf && i === 0 ? [] : said);
  }
  assert.deepEqual(
    all.map((one) => one.isCutOff),
    [true, false, false, false],
  );
});

test("a writer that sends two values is convicted by them", () => {
  const ceremony = ceremonyOf(4);
  const honest = [0, 1, 2].map((i) => participantOf(ceremony, i, `value ${i}`));
  const twins = ["a", "b"].map((text) => participantOf(ceremony, 3, text));
  for (let round = 1; round <= 4; round++) {
    const said = honest.flatMap((one) => one.message() ?? []);
    const lies = twins.map((one) => one.message());
    for (const [i, one] of honest.entries()) endWith(one, [...said, ...[lies[i % 2] ?? []].flat()]);
    for (const one of twins) endWith(one, said);
  }
  for (const one of honest) {
    const [, , , last] = one.decisions ?? [];
    const texts = last?.signedValues.map(({ bytes }) => Buffer.from(bytes).toString()).sort();
    assert.deepEqual(texts, ["a", "b"]);
  }
});
