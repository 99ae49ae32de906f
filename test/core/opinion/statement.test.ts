// Tier: quick
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import * as fc from "fast-check";
import { Author } from "../../../src/core/base/index.ts";
import { encode } from "../../../src/core/codec/index.ts";
import { signingBytes, taggedDigest } from "../../../src/core/crypto/index.ts";
import {
  matrixOf,
  type Opinion,
  type OpinionMatrix,
  opinionIn,
  opinions,
  type Reason,
  readStatement,
  reasonText,
  type Statement,
  signStatement,
  statementValue,
  withStatement,
} from "../../../src/core/opinion/index.ts";
import { castOf } from "../../support/mirror/evidence-cast.ts";

const cast = castOf();
const { network, verifier, signer } = cast;
const reason: Reason = { code: "no-block", sinceMs: 7, rounds: 8, unanswered: 9 };

const statementOf = (by: number, about: number, over: Partial<Statement> = {}): Statement => ({
  by: Author(by),
  about: Author(about),
  opinion: "dead",
  reason,
  serial: 1,
  ...over,
});
const signed = (statement: Statement, by = `w${statement.by} node`): Uint8Array =>
  signStatement(network, statement, signer(by)).wire;
const codeOf = (wire: Uint8Array, of = network): string => {
  const read = readStatement(wire, of, verifier);
  return read.ok ? "ok" : read.error.code;
};

describe("a signed opinion", () => {
  test("property: a signed opinion decodes to itself", async () => {
    const codes = ["punctual", "no-link", "no-block", "silent", "operator"] as const;
    const statements = fc.record({
      opinion: fc.constantFrom(...opinions),
      reason: fc.record({
        code: fc.constantFrom(...codes),
        sinceMs: fc.nat(2 ** 31 - 1),
        rounds: fc.nat(2 ** 31 - 1),
        unanswered: fc.nat(65_535),
      }),
      serial: fc.maxSafeNat().map((serial) => serial % 2 ** 48),
    });
    await fc.assert(
      fc.property(statements, (over) => {
        const statement = statementOf(1, 2, over);
        const read = readStatement(signed(statement), network, verifier);
        assert.ok(read.ok);
        assert.deepEqual(read.value.statement, { ...statement, reason: { ...statement.reason } });
      }),
    );
  });

  test("an opinion signed by another host, for another network or on its maker is refused", () => {
    const statement = statementOf(1, 2);
    for (const by of ["w2 node", "w1 block", "w1 cosign", "administrator"])
      assert.equal(codeOf(signed(statement, by)), "BAD_SIGNATURE");
    const other = castOf(4, { name: "another" });
    assert.equal(codeOf(signed(statement), other.network), "WRONG_GROUP");
    assert.equal(codeOf(signed(statement), { ...network, epoch: 1 }), "WRONG_GROUP");
    for (const [by, about] of [
      [1, 1],
      [1, 4],
      [4, 1],
    ] as const)
      assert.equal(codeOf(signed(statementOf(by, about), "w1 node")), "UNKNOWN_WRITER");
  });

  test("a signature that its maker made for another purpose is refused", () => {
    const body = encode([Buffer.from(network.group, "hex"), 0, statementValue(statementOf(1, 2))]);
    const under = (kind: "opinion" | "split" | "possession") => {
      const message = signingBytes(kind, taggedDigest("opinion", body));
      return encode([body, signer("w1 node").sign(message)]);
    };
    assert.equal(codeOf(under("opinion")), "ok");
    assert.equal(codeOf(under("split")), "BAD_SIGNATURE");
    assert.equal(codeOf(under("possession")), "BAD_SIGNATURE");
  });

  test("changed and arbitrary bytes are refused, and never throw", async () => {
    const wire = signed(statementOf(1, 2));
    for (let at = 0; at < wire.length; at++) {
      for (const bit of [1, 128]) {
        const bent = Uint8Array.from(wire);
        bent[at] = (bent[at] ?? 0) ^ bit;
        assert.notEqual(codeOf(bent), "ok", `byte ${at}`);
      }
    }
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 200 }), (bytes) => {
        assert.notEqual(codeOf(bytes), "ok");
      }),
    );
  });
});

test("reasons have a text for people", () => {
  const sinceMs = Date.UTC(2026, 10, 22, 12, 4, 10, 999);
  const rows: readonly (readonly [Opinion, Partial<Reason>, string])[] = [
    [
      "dead",
      { rounds: 412, unanswered: 3 },
      "dead: no block for 412 rounds, 3 probes unanswered since 12:04:10",
    ],
    [
      "suspected",
      { rounds: 412, unanswered: 1 },
      "suspected: no block for 412 rounds, 1 probe unanswered since 12:04:10",
    ],
    ["suspected", { rounds: 0, sinceMs: 0 }, "suspected: no block"],
    ["dead", { code: "no-link", rounds: 0 }, "dead: no link, nothing heard since 12:04:10"],
    ["dead", { code: "no-link", rounds: 5 }, "dead: no link, no block for 5 rounds since 12:04:10"],
    [
      "suspected",
      { code: "silent", rounds: 2 },
      "suspected: silent for longer than usual, no block for 2 rounds since 12:04:10",
    ],
    ["ok", { code: "punctual" }, "ok: takes part since 12:04:10"],
    ["dead", { code: "operator" }, "dead: set by the operator since 12:04:10"],
    ["ok", { code: "punctual", sinceMs: 0 }, "ok: takes part"],
  ];
  for (const [opinion, over, text] of rows) {
    const all: Reason = { code: "no-block", sinceMs, rounds: 0, unanswered: 0, ...over };
    assert.equal(reasonText(opinion, all), text);
  }
});

describe("the matrix of opinions", () => {
  test("property: the matrix keeps the newest opinion of each pair, in any order", async () => {
    const one = fc.record({
      by: fc.nat(2),
      about: fc.nat(2),
      serial: fc.nat(5),
      opinion: fc.constantFrom(...opinions),
    });
    await fc.assert(
      fc.property(fc.array(one, { maxLength: 30 }), (said) => {
        let matrix: OpinionMatrix = matrixOf([]);
        const counted: Statement[] = [];
        for (const { by, about, serial, opinion } of said) {
          const statement = statementOf(by, about, { serial, opinion });
          const next = withStatement(matrix, statement);
          const earlier = counted.filter((it) => it.by === by && it.about === about);
          const isNews = earlier.every((it) => it.serial < serial);
          assert.equal(next !== matrix, isNews);
          if (isNews) counted.push(statement);
          matrix = next;
          assert.equal(
            opinionIn(matrix, Author(by), Author(about)),
            isNews ? opinion : earlier.at(-1)?.opinion,
          );
        }
      }),
    );
    assert.equal(opinionIn(matrixOf([]), Author(0), Author(1)), "ok");
  });
});
