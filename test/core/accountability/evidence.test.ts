// Tier: quick
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import * as fc from "fast-check";
import { decodeEvidence } from "../../../src/core/accountability/evidence.ts";
import {
  type Evidence,
  encodeEvidence,
  evidenceId,
  evidenceKinds,
  judge,
  receiptFilePath,
} from "../../../src/core/accountability/index.ts";
import { signatureBase } from "../../../src/core/accountability/receipt.ts";
import { equalBytes, flagDays } from "../../../src/core/base/index.ts";
import { encode, type Value } from "../../../src/core/codec/index.ts";
import type { Network } from "../../../src/core/committee/index.ts";
import { type DagMisbehaviour, dag } from "../../../src/core/dag/index.ts";
import { honestWorks, joinOf, misbehaviours } from "../../support/mirror/evidence-cases.ts";
import {
  blockOf,
  type Cast,
  castOf,
  digestOf,
  halfOf,
  logOf,
  ofDag,
  published,
  publishedWithLink,
  rootOfText,
  served,
} from "../../support/mirror/evidence-cast.ts";
import { tier } from "../../support/scope.ts";

const cast = castOf();
const kinds = Object.keys(misbehaviours) as readonly (keyof typeof misbehaviours)[];
const evidenceOf = (kind: keyof typeof misbehaviours, by: Cast): Evidence =>
  misbehaviours[kind](by);

test("the test data has evidence of every kind", () => {
  assert.deepEqual([...evidenceKinds(dag.misbehaviours).values()].sort(), [...kinds].sort());
});

const verdictOf = (evidence: Evidence, { network, court }: Cast = cast) =>
  judge(encodeEvidence(network, evidence), court);

/** A generous limit: the cost of evidence is its position in the order, not its bytes. */
const wireBytesMax = 4096;

describe("every kind of evidence", () => {
  for (const kind of kinds) {
    test(`${kind}: evidence convicts the offender, offline and with the genesis alone`, (t) => {
      for (const isReal of [false, true]) {
        const by = castOf(4, { isReal });
        const wire = encodeEvidence(by.network, evidenceOf(kind, by));
        const verdict = judge(wire, by.court);
        assert.ok(verdict.ok, verdict.ok ? "" : verdict.error.detail);
        assert.equal(verdict.value.kind, kind);
        assert.equal(verdict.value.culprit, by.signer("w1 node").publicKey);
        assert.equal(verdict.value.author, 1);
        assert.equal(verdict.value.id, evidenceId(wire));
        assert.match(verdict.value.detail, /^w1 /);
        if (isReal) t.diagnostic(`${kind}: ${wire.length} bytes`);
        assert.ok(wire.length <= wireBytesMax, `${wire.length} bytes`);
      }
    });

    test(`${kind}: evidence decodes to itself, and has one encoding`, () => {
      const wire = encodeEvidence(cast.network, evidenceOf(kind, cast));
      const decoded = decodeEvidence(wire, dag.misbehaviours);
      assert.ok(decoded.ok);
      assert.equal(decoded.value.id, evidenceId(wire));
      assert.equal(decoded.value.group, cast.network.group);
      assert.deepEqual(encodeEvidence(cast.network, decoded.value.evidence), wire);
      const { evidence } = decoded.value;
      const pair = evidence.kind === "consensus" ? evidence.proof : evidence;
      if (!("first" in pair && "second" in pair)) return;
      const swapped = { ...pair, first: pair.second, second: pair.first };
      const other = evidence.kind === "consensus" ? ofDag(swapped as DagMisbehaviour) : swapped;
      assert.deepEqual(encodeEvidence(cast.network, other as Evidence), wire);
    });

    test(`${kind}: evidence proves nothing in another network or with invalid signatures`, () => {
      const wire = encodeEvidence(cast.network, evidenceOf(kind, cast));
      const other = castOf(4, { name: "another" });
      const elsewhere = judge(wire, other.court);
      assert.equal(elsewhere.ok ? "" : elsewhere.error.code, "WRONG_GROUP");
      // The same proof, encoded for the other network. All signed bytes contain the group.
      const moved = verdictOf(evidenceOf(kind, cast), other);
      assert.equal(moved.ok, false);
      const unsigned = judge(wire, { ...cast.court, verifier: { verify: () => false } });
      assert.equal(unsigned.ok, false);
    });
  }

  test("a pair in the wrong order is refused, so that each offence has one id", () => {
    const evidence = misbehaviours.equivocation(cast);
    assert.ok(evidence.kind === "consensus");
    const { author, epoch, round, first, second } = evidence.proof as Twins;
    const inWrongOrder = [first, second].sort((a, b) => (a.body < b.body ? 1 : -1));
    const halves = inWrongOrder.map(({ body, signature }) => [Buffer.from(body, "hex"), signature]);
    const group = Buffer.from(cast.network.group, "hex");
    const wire = encode([1, group, 0, [author, epoch, round, ...(halves as Value[])]]);
    const read = decodeEvidence(wire, dag.misbehaviours);
    assert.equal(read.ok ? "" : read.error.code, "NOT_CANONICAL");
  });

  test("evidence of equivocation has the same size, however long the headers are", (t) => {
    const sizes = [0, 64].map((votes) => {
      const [first, second] = ["a", "b"].map((text) =>
        halfOf(blockOf(cast, { author: 1, round: 3, text, votes })),
      );
      assert.ok(first !== undefined && second !== undefined);
      const evidence = ofDag({ ...slot(3), first, second });
      assert.ok(verdictOf(evidence).ok);
      return encodeEvidence(cast.network, evidence).length;
    });
    t.diagnostic(`equivocation: ${sizes} bytes`);
    assert.equal(sizes[0], sizes[1]);
    assert.ok((sizes[0] ?? 0) < 300);
  });
});

type Twins = Extract<DagMisbehaviour, { kind: "equivocation" }>;

const slot = (round: number) =>
  ({
    kind: "equivocation",
    author: cast.network.writers[1]?.index ?? 0,
    epoch: 0,
    round,
  }) as Twins;

describe("nobody is convicted for", () => {
  const half = (round: number, text: string) => halfOf(blockOf(cast, { author: 1, round, text }));
  const refused = (evidence: Evidence, code = "NOT_PROVEN"): void => {
    const verdict = verdictOf(evidence);
    assert.equal(verdict.ok ? "a verdict" : verdict.error.code, code);
  };

  test("one block shown twice, or blocks of two rounds", () => {
    refused(ofDag({ ...slot(3), first: half(3, "a"), second: half(3, "a") }));
    for (const round of [3, 4])
      refused(ofDag({ ...slot(round), first: half(3, "a"), second: half(4, "a") }));
  });

  test("blocks of another group or epoch", () => {
    const other = castOf(4, { name: "another" });
    const abroad = halfOf(blockOf(other, { author: 1, round: 3, text: "b" }));
    const later = halfOf(blockOf(cast, { author: 1, round: 3, text: "b", change: { epoch: 1 } }));
    for (const second of [abroad, later]) {
      refused(ofDag({ ...slot(3), first: half(3, "a"), second }));
      refused(ofDag({ ...slot(3), epoch: 1, first: half(3, "a"), second }));
    }
    const twin = halfOf(blockOf(cast, { author: 1, round: 3, text: "c", change: { epoch: 1 } }));
    refused(ofDag({ ...slot(3), epoch: 1, first: twin, second: later }));
  });

  test("signatures that it made for another purpose", () => {
    const body = digestOf("a body");
    const [a, b] = [1, 2].map((plan) => joinOf(cast, { author: 1, size: 6, body: `plan ${plan}` }));
    assert.ok(a !== undefined && b !== undefined);
    refused(ofDag({ ...slot(3), first: a, second: b }));
    const asJoins = { kind: "double-split", author: slot(3).author, size: 3 } as const;
    refused({ ...asJoins, first: half(3, "a"), second: half(3, "b") });
    refused({ ...asJoins, size: 6, first: a, second: { ...b, body } });
    const asRoots = [a, b].map(({ signature }, i) => ({
      root: rootOfText(`root ${i}`),
      timeS: 5,
      signature,
    }));
    const [first, second] = asRoots;
    assert.ok(first !== undefined && second !== undefined);
    refused({ kind: "contradicting-checkpoint", author: slot(3).author, size: 6, first, second });
  });

  test("any combination of honestly signed statements", tier("ci"), async () => {
    const works = honestWorks(cast, castOf(4, { name: "another" }));
    await fc.assert(
      fc.property(works, (evidence) => {
        const verdict = verdictOf(evidence);
        assert.ok(!verdict.ok, verdict.ok ? verdict.value.detail : "");
      }),
      { numRuns: 20_000 },
    );
  });

  test("any combination of honestly signed statements with changed bytes", tier("ci"), async () => {
    const works = honestWorks(cast, castOf(4, { name: "another" }));
    await fc.assert(
      fc.property(works, edits, (evidence, edit) => {
        const wire = edited(encodeEvidence(cast.network, evidence), edit);
        const verdict = judge(wire, cast.court);
        assert.ok(!verdict.ok, verdict.ok ? verdict.value.detail : "");
      }),
      { numRuns: 5000 },
    );
  });
});

type Edit = {
  readonly at: number;
  readonly cut: number;
  readonly put: Uint8Array;
  readonly xor: number;
};
const edits: fc.Arbitrary<readonly Edit[]> = fc.array(
  fc.record({
    at: fc.nat(1_000_000),
    cut: fc.nat(3),
    put: fc.uint8Array({ maxLength: 3 }),
    xor: fc.integer({ min: 0, max: 255 }),
  }),
  { minLength: 1, maxLength: 3 },
);

/** Flips bits, removes bytes and inserts bytes. */
function edited(wire: Uint8Array, all: readonly Edit[]): Uint8Array {
  let bytes = Buffer.from(wire);
  for (const { at, cut, put, xor } of all) {
    const place = at % Math.max(1, bytes.length);
    if (xor !== 0) bytes[place] = (bytes[place] ?? 0) ^ xor;
    else bytes = Buffer.concat([bytes.subarray(0, place), put, bytes.subarray(place + cut)]);
  }
  return bytes;
}

test("a receipt signs the signature base of RFC 9421 §2.5, byte for byte", () => {
  const { group } = cast.network;
  const key = cast.signer("w1 node").publicKey;
  const { claim } = served(cast, { content: digestOf(""), nonce: "n" });
  const parameters = `created=1700000002;keyid="${key}";alg="ed25519";tag="smalti-receipt"`;
  const hash = Buffer.from(digestOf(""), "hex").toString("base64");
  const found = [
    '"@method";req: GET',
    '"@path";req: /alpha/a%20file',
    '"@status": 200',
    `"repr-digest": sha-256=:${hash}:`,
    '"smalti-height": 7',
    `"smalti-network": ${group}`,
    `"@signature-params": ("@method";req "@path";req "@status" "repr-digest" "smalti-height" "smalti-network");${parameters};nonce="n"`,
  ];
  assert.equal(Buffer.from(signatureBase(claim)).toString(), found.join("\n"));
  const absent = { ...claim, status: 404, content: undefined, method: "HEAD", nonce: "" } as const;
  const missing = [
    '"@method";req: HEAD',
    '"@path";req: /alpha/a%20file',
    '"@status": 404',
    '"smalti-height": 7',
    `"smalti-network": ${group}`,
    `"@signature-params": ("@method";req "@path";req "@status" "smalti-height" "smalti-network");${parameters}`,
  ];
  assert.equal(Buffer.from(signatureBase(absent)).toString(), missing.join("\n"));
});

test("only receipts for paths of files convict, and a path is decoded as hosts serve it", () => {
  assert.deepEqual(receiptFilePath("/alpha/a%20file"), ["alpha", "a file"]);
  assert.deepEqual(receiptFilePath("/alpha/sub%2Fdeep"), ["alpha", "sub", "deep"]);
  const none = ["", "alpha/x", "/alpha", "/alpha/", "/alpha//x", "//alpha/x", "/alpha/../x"];
  const own = [
    "/.smalti/x",
    "/@7/alpha/x",
    "/alpha/%",
    "/alpha/a%0Ab",
    "/alpha/a\nb",
    "/alpha%2F/",
  ];
  for (const path of [...none, ...own]) {
    assert.equal(receiptFilePath(path), undefined, path);
    const receipt = served(cast, { path, content: digestOf("a lie") });
    assert.equal(verdictOf({ kind: "wrong-answer", receipt, proof: published(cast) }).ok, false);
  }
  const receipt = served(cast, { nonce: '"\n', content: digestOf("a lie") });
  assert.equal(verdictOf({ kind: "wrong-answer", receipt, proof: published(cast) }).ok, false);
});

test("a proof through a name with a byte order mark convicts nobody, as in earlier releases", () => {
  const receipt = served(cast, { content: digestOf("a lie") });
  const verdicts = ["link", "\uFEFFlink"].map((link) => {
    const said = verdictOf({ kind: "wrong-answer", receipt, proof: publishedWithLink(cast, link) });
    return said.ok ? "convicted" : said.error.code;
  });
  assert.deepEqual(verdicts, ["convicted", "INCOMPLETE_PROOF"]);
});

test("an answer from before a refounding convicts nobody, where the heights were made anew", () => {
  const { network, verifier } = cast;
  const refounded = { timeMs: 1, document: digestOf("refounding"), signers: [] };
  const commit = { index: 1, digest: digestOf("commit") };
  // The log of the tests has height 7 at leaf 3, and height 8 at leaf 5.
  const at = { size: 4, root: logOf(4).root, note: "", commit, refounded };
  const after: Network = { ...network, epoch: 1, parent: { network, at } };
  const verdictOn = (
    [height, knows]: readonly [7 | 8, number?],
    { in: of = after, orderedMs = Number.POSITIVE_INFINITY, protocol = 1 } = {},
  ) => {
    const known = knows === undefined ? {} : { refounded: knows };
    const receipt = served(cast, { height, content: digestOf("a lie"), ...known });
    const proof = published({ ...cast, network: of }, height);
    const wire = encodeEvidence(of, { kind: "wrong-answer", receipt, proof });
    const said = judge(wire, {
      network: after,
      verifier,
      ordered: { protocol, tsMs: orderedMs },
    });
    return said.ok ? "convicted" : said.error.code;
  };
  assert.equal(verdictOn([7]), "convicted", "both histories have this height");
  assert.equal(verdictOn([8]), "REFOUNDED", "the host may not know of the refounding");
  assert.equal(verdictOn([8, 1]), "convicted", "it knows of it");
  assert.equal(verdictOn([8, 1], { in: network }), "REFOUNDED", "the proof is void");
  assert.equal(verdictOn([8, 2]), "NOT_PROVEN", "there was no such refounding");
  const orderedMs = flagDays.receiptsNameRefoundingMs;
  assert.equal(verdictOn([8], { orderedMs }), "REFOUNDED");
  const before = { orderedMs: orderedMs - 1 };
  assert.equal(verdictOn([8], before), "convicted", "older releases execute it so");
  assert.equal(verdictOn([8], { ...before, protocol: 2 }), "REFOUNDED", "version 2 has no date");
});

describe("valid evidence with changed bytes", () => {
  for (const kind of kinds) {
    test(
      `${kind}: changes convict the same offender of the same offence, or nobody`,
      kind === "equivocation" ? {} : tier("ci"),
      async () => {
        const wire = encodeEvidence(cast.network, evidenceOf(kind, cast));
        const truth = judge(wire, cast.court);
        assert.ok(truth.ok);
        await fc.assert(
          fc.property(edits, (edit) => {
            const changed = edited(wire, edit);
            const verdict = judge(changed, cast.court);
            if (!verdict.ok || equalBytes(changed, wire)) return;
            assert.equal(verdict.value.culprit, truth.value.culprit);
            assert.equal(verdict.value.offence, truth.value.offence);
          }),
          { numRuns: 3000 },
        );
      },
    );

    test(`${kind}: every bit of every signature counts`, () => {
      const evidence = evidenceOf(kind, cast);
      for (const signature of signaturesIn(evidence)) {
        for (const bit of [0, 255, 511]) {
          const at = bit >> 3;
          signature[at] = (signature[at] ?? 0) ^ (1 << (bit & 7));
          assert.equal(verdictOf(evidence).ok, false);
          signature[at] = (signature[at] ?? 0) ^ (1 << (bit & 7));
        }
      }
      assert.ok(verdictOf(evidence).ok);
    });
  }

  test("arbitrary bytes are refused, and never throw", async () => {
    const value: fc.Arbitrary<Value> = fc.letrec<{ value: Value }>((tie) => ({
      value: fc.oneof(
        { depthSize: "medium", withCrossShrink: true },
        fc.nat(),
        fc.string({ maxLength: 9 }),
        fc.constant(null),
        fc.boolean(),
        fc.uint8Array({ maxLength: 4 }),
        fc.constantFrom(new Uint8Array(32), new Uint8Array(64)),
        fc.array(tie("value"), { maxLength: 9 }),
      ),
    })).value;
    const group = Buffer.from(cast.network.group, "hex");
    await fc.assert(
      fc.property(fc.nat(6), value, (kind, body) => {
        assert.equal(judge(encode([1, group, kind, body]), cast.court).ok, false);
      }),
      { numRuns: 5000 },
    );
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 200 }), (bytes) => {
        assert.equal(judge(bytes, cast.court).ok, false);
      }),
    );
  });
});

/** The signatures by which the offender convicts itself. */
function signaturesIn(evidence: Evidence): readonly Uint8Array[] {
  switch (evidence.kind) {
    case "consensus": {
      const proof = evidence.proof as DagMisbehaviour;
      if (proof.kind === "invalid-block") return [proof.signed.signature];
      return [proof.first.signature, proof.second.signature];
    }
    case "wrong-answer":
      return [evidence.receipt.signature];
    case "false-possession":
      return [evidence.claim.signature];
    case "false-share":
    case "false-part":
      return [evidence.message.signature];
    default:
      return [evidence.first.signature, evidence.second.signature];
  }
}
