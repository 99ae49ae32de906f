// Tier: quick
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import * as fc from "fast-check";
import { limits, Prng } from "../../../src/core/base/index.ts";
import { type SignedRecord, signRecord } from "../../../src/core/broadcast/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import {
  type AuditedMirror,
  type AuditReport,
  type AuditRow,
  AuditSchedule,
  auditedMirrors,
  countCopies,
  drawFile,
  readReport,
  signReport,
  treesToAdopt,
} from "../../../src/core/durability/index.ts";
import { applyChanges, DirectoryStore, MirroredSet } from "../../../src/core/mirror/index.ts";
import { castOf } from "../../support/mirror/evidence-cast.ts";
import { tier } from "../../support/scope.ts";

const { signer, verifier, network } = castOf(4);
const { group } = network;
const nowS = 1_700_000_000;

function mirror(name: string, about: Partial<SignedRecord> = {}): SignedRecord {
  const said = {
    trees: [],
    height: 7,
    from: 1,
    spareBytes: 0,
    followerSlots: 8,
    labels: {},
    madeS: nowS,
  };
  return signRecord(group, { url: `http://${name}.example`, ...said, ...about }, signer(name));
}

function reportOf(writer: number, rows: readonly Partial<AuditRow>[], madeS = nowS): AuditReport {
  const said = { record: new Uint8Array(0), isHeld: true, rightS: nowS, misses: 0 };
  return {
    by: signer(`w${writer} node`).publicKey,
    madeS,
    rows: rows.map((row) => ({ ...said, ...row })),
  };
}

describe("audit reports", () => {
  test("an audit report verifies only in its own network and unchanged", () => {
    const { rows } = reportOf(0, [{ record: mirror("a").wire }]);
    const wire = signReport(group, { madeS: nowS, rows }, signer("w0 node"));
    const read = readReport(wire, { group, verifier });
    assert.deepEqual(read.ok && read.value.by, signer("w0 node").publicKey);
    assert.deepEqual(read.ok && read.value.rows[0]?.isHeld, true);
    const other = sha256(Buffer.from("another"));
    assert.equal(readReport(wire, { group: other, verifier }).ok, false);
    for (let at = 0; at < wire.length; at += 7) {
      const bent = Uint8Array.from(wire);
      bent[at] = (bent[at] ?? 0) ^ 1;
      assert.equal(readReport(bent, { group, verifier }).ok, false, `byte ${at}`);
    }
  });

  test("an audit report stays within its limit, however long the mirror records are", () => {
    const long = mirror("long", {
      trees: Array.from({ length: 16 }, (_, i) => `${i}`.repeat(100)),
    });
    const { rows } = reportOf(
      0,
      Array.from({ length: limits.auditedMirrorsMax }, () => ({ record: long.wire })),
    );
    const wire = signReport(group, { madeS: nowS, rows }, signer("w0 node"));
    assert.ok(wire.length <= limits.auditReportBytesMax);
    const read = readReport(wire, { group, verifier });
    assert.ok(read.ok && read.value.rows.length > 64);
  });

  test("f lying writers can neither invent nor hide a copy", () => {
    const [real, invented] = [mirror("real"), mirror("invented")];
    const honest = (i: number): AuditReport =>
      reportOf(i, [{ record: real.wire }, { record: invented.wire, isHeld: false, rightS: 0 }]);
    const lie = reportOf(3, [
      { record: real.wire, isHeld: false },
      ...Array.from({ length: 5 }, () => ({ record: invented.wire })),
    ]);
    // One of the honest ones did not answer.
    for (const reports of [
      [honest(0), honest(1), lie],
      [lie, lie, honest(2), honest(1)],
    ]) {
      const found = auditedMirrors(reports, { network, verifier });
      const held = found.filter(({ isHeld }) => isHeld).map(({ record }) => record.url);
      assert.deepEqual(held, [real.url]);
    }
    const strangers = ["x", "y"].map((name) => ({
      ...reportOf(0, [{ record: invented.wire }]),
      by: signer(name).publicKey,
    }));
    assert.deepEqual(auditedMirrors(strangers, { network, verifier }), []);
    const forged = {
      record: Uint8Array.from(invented.wire, (byte, i) => (i === 40 ? byte ^ 1 : byte)),
    };
    assert.deepEqual(auditedMirrors([reportOf(0, [forged])], { network, verifier }), []);
  });

  test("the newest report of each writer counts, and the newest record of each mirror", () => {
    const [old, fresh] = [
      mirror("a", { trees: ["x"] }),
      mirror("a", { trees: ["y"], madeS: nowS + 9 }),
    ];
    const reports = [
      reportOf(0, [{ record: fresh.wire }], nowS + 9),
      reportOf(0, [{ record: old.wire }]),
      reportOf(1, [{ record: old.wire }]),
    ];
    const [found] = auditedMirrors(reports, { network, verifier });
    assert.deepEqual([found?.record.trees, found?.vouchers], [["y"], 2]);
  });
});

function held(record: SignedRecord): AuditedMirror {
  return { record, auditors: 4, vouchers: 4, isHeld: true, rightS: nowS };
}

describe("copies", () => {
  test("copies are counted once per operator or network, for a tree or a path in it", () => {
    const mirrors = [
      held(mirror("a", { labels: { operator: "one" } })),
      held(mirror("b", { trees: ["debian", "data/2026"], from: 5, labels: { operator: "two" } })),
      held(mirror("c", { url: "http://10.1.0.1:80" })),
      held(mirror("d", { url: "http://10.1.9.9:80" })),
      { ...held(mirror("e")), isHeld: false },
    ];
    assert.deepEqual(countCopies(mirrors, { tree: "debian" }), {
      newest: 3,
      past: 2,
      operators: 2,
    });
    assert.equal(countCopies(mirrors, { tree: "data" }).newest, 2);
    assert.equal(countCopies(mirrors, { tree: "data", path: "2026/may" }).newest, 3);
  });

  test("property: as many mirrors with capacity adopt a tree as copies are missing", async () => {
    const names = fc.uniqueArray(fc.integer({ min: 0, max: 99 }), { minLength: 1, maxLength: 12 });
    await fc.assert(
      fc.property(names, fc.integer({ min: 1, max: 8 }), fc.nat(3), (ids, copies, full) => {
        const firm = Array.from({ length: full }, (_, i) => held(mirror(`full${i}`)));
        const spare = ids.map((id) => held(mirror(`m${id}`, { trees: ["mine"], spareBytes: 100 })));
        const takers = spare.filter(({ record }) => {
          const self = { key: record.key, holding: new MirroredSet(record.trees) };
          const by = { mirrors: [...firm, ...spare], self, copies, freeBytes: 100 };
          const trees = [
            { tree: "large", bytes: 101 },
            { tree: "rare", bytes: 60 },
            { tree: "rare~s0000000", bytes: 1 },
          ];
          const taken = treesToAdopt(trees, by);
          assert.ok(taken.every((tree) => tree === "rare"));
          return taken.length > 0;
        });
        assert.equal(takers.length, Math.min(ids.length, Math.max(0, copies - full)));
      }),
    );
  });
});

describe("the mirrors that a writer audits", () => {
  test("each mirror is audited once per interval, the one that waits longest first", () => {
    const roll = new AuditSchedule(60);
    for (const name of ["a", "b", "c"]) roll.add(mirror(name), nowS);
    assert.equal(roll.takeDue(nowS), undefined);
    const first = [10, 11, 12, 13].map((s) => roll.takeDue(nowS + s)?.url);
    assert.deepEqual(new Set(first.slice(0, 3)).size, 3);
    assert.equal(first[3], undefined);
    assert.equal(roll.takeDue(nowS + 70)?.url, first[0]);
  });

  test("a mirror holds nothing after three missed audits, until it passes one", () => {
    const roll = new AuditSchedule(60);
    const [good, none] = [mirror("good"), mirror("none")];
    for (const one of [good, none]) roll.add(one, nowS);
    const isHeld = (): readonly boolean[] => roll.rows(0).map((row) => row.isHeld);
    roll.recordOutcome(good.key, "right", nowS);
    for (let i = 0; i < 2; i++)
      for (const { key } of [good, none]) roll.recordOutcome(key, "unreachable", nowS);
    assert.deepEqual(isHeld(), [true, false]);
    for (const { key } of [good, none]) roll.recordOutcome(key, "unreachable", nowS);
    assert.deepEqual(isHeld(), [false], "a mirror that never responded is forgotten");
    assert.ok(roll.isSilent(good.key));
    roll.recordOutcome(good.key, "right", nowS);
    assert.deepEqual(isHeld(), [true]);
    const later = [239, 240].map((s) => roll.rows(nowS + s)[0]?.isHeld);
    assert.deepEqual(later, [true, false], "a passed audit expires if no other follows");
  });

  test("a mirror that restarts and lags before its first passed audit is not forgotten", () => {
    const roll = new AuditSchedule(60);
    const slow = mirror("slow");
    roll.add(slow, nowS);
    const outcomes = [
      "unreachable",
      "unreachable",
      "nothing to audit",
      "missing",
      "missing",
    ] as const;
    for (const outcome of outcomes) roll.recordOutcome(slow.key, outcome, nowS);
    const isHeld = (): readonly boolean[] => roll.rows(0).map((row) => row.isHeld);
    assert.deepEqual([isHeld(), roll.isSilent(slow.key)], [[false], false]);
    roll.recordOutcome(slow.key, "right", nowS);
    assert.deepEqual(isHeld(), [true]);
  });

  test(
    "mirrors of one network, or dead ones, cannot push others out of the roll",
    tier("ci"),
    () => {
      const roll = new AuditSchedule(60);
      const honest = Array.from({ length: 40 }, (_, i) => mirror(`h${i}`));
      for (const one of honest) {
        roll.add(one, nowS);
        roll.recordOutcome(one.key, "right", nowS);
      }
      for (let i = 0; i < 2 * limits.auditedMirrorsMax; i++) {
        const fake = mirror(`f${i}`, { url: `http://10.0.${i % 250}.1:${1000 + i}` });
        roll.add(fake, nowS);
        roll.recordOutcome(fake.key, "right", nowS);
      }
      for (let i = 0; i < 2 * limits.auditedMirrorsMax; i++) {
        const dead = mirror(`d${i}`);
        roll.add(dead, nowS);
        roll.recordOutcome(dead.key, "unreachable", nowS);
      }
      const late = mirror("late");
      roll.add(late, nowS);
      assert.ok(roll.size <= limits.auditedMirrorsMax);
      const known = new Set(roll.rows(0).map(({ record }) => Buffer.from(record).toString("hex")));
      for (const { wire, url } of [...honest, late])
        assert.ok(known.has(Buffer.from(wire).toString("hex")), url);
    },
  );
});

test("audits draw from exactly the files that a mirror holds", tier("ci"), () => {
  const nodes = new Map<string, Uint8Array>();
  const store = new DirectoryStore(
    (root) => nodes.get(root),
    (root, node) => void nodes.set(root, node),
  );
  const files = ["a/1", "a/b/2", "a/b/3", ...Array.from({ length: 40 }, (_, i) => `a/c/${i}`), "d"];
  const leaf = { kind: "file", size: 1, executable: false } as const;
  let trees: Parameters<typeof drawFile>[1];
  for (const tree of ["left", "right", "rare"]) {
    const changes = files.toSorted().map((path) => ({
      path,
      expect: "anything" as const,
      leaf: { ...leaf, digest: sha256(Buffer.from(`${tree}/${path}`)) },
    }));
    const applied = applyChanges(store, undefined, changes);
    assert.ok(applied.kind === "applied" && applied.root !== undefined);
    const { root, count } = applied;
    trees = store.edit(trees, new Map([[tree, { kind: "directory", root, count }]]))?.root;
  }
  const random = new Prng(7);
  const drawn = (patterns: readonly string[]): ReadonlySet<string> =>
    new Set(
      Array.from({ length: 4000 }, () => {
        const found = drawFile(store, trees, { holding: new MirroredSet(patterns), random });
        return found === undefined ? "" : `${found.tree}/${found.path}`;
      }),
    );
  assert.equal(drawn([]).size, 3 * files.length);
  assert.deepEqual([...drawn(["left/a/b", "rare/d"])].sort(), [
    "left/a/b/2",
    "left/a/b/3",
    "rare/d",
  ]);
  assert.equal(drawn(["r*"]).size, 2 * files.length);
  assert.deepEqual([...drawn(["none"])], [""]);
});
