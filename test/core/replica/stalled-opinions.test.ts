// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { Author } from "../../../src/core/base/index.ts";
import {
  defaultDetector,
  matrixOf,
  type Opinion,
  signStatement,
} from "../../../src/core/opinion/index.ts";
import { Opinions } from "../../../src/core/replica/opinions.ts";
import { castOf } from "../../support/mirror/evidence-cast.ts";

const { network, verifier, signer } = castOf();
const [self, other] = [Author(0), Author(1)];

const opinionsOf = (): Opinions =>
  new Opinions(
    {
      network,
      author: self,
      hostSigner: signer("w0 node"),
      verifier,
      detector: { ...defaultDetector, detector: "manual" },
      isPublishing: true,
      matrix: matrixOf([]),
    },
    0,
  );

test("a withdrawn opinion is sent once more as ok while nothing is ordered", () => {
  const opinions = opinionsOf();
  const sent = (atMs: number): string[] =>
    opinions
      .takeStalled(atMs, atMs)
      .map(({ statement }) => `${statement.about} ${statement.opinion}`);
  assert.deepEqual(sent(10_000), []);
  const setOpinion = (opinion: Opinion | undefined, atMs: number): void => {
    opinions.monitor.override(other, opinion, atMs);
    opinions.monitor.poll(atMs);
  };
  setOpinion("dead", 11_000);
  assert.deepEqual([sent(20_000), sent(30_000)], [["1 dead"], ["1 dead"]]);
  setOpinion(undefined, 31_000);
  assert.deepEqual([sent(40_000), sent(50_000)], [["1 ok"], []]);
});

test("only the statements of the given writers are returned, not those of absent ones", () => {
  const opinions = opinionsOf();
  const reason = { code: "silent", sinceMs: 0, rounds: 0, unanswered: 0 } as const;
  const statement = { by: other, about: Author(2), opinion: "dead", reason, serial: 1 } as const;
  const { wire } = signStatement(network, statement, signer("w1 node"));
  assert.equal(opinions.onStatement(wire).ok, true);
  assert.equal(opinions.receivedFrom(new Set([other])).length, 1);
  assert.equal(opinions.receivedFrom(new Set([Author(3)])).length, 0);
});
