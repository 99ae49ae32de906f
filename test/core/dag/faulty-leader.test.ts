// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../src/core/base/index.ts";
import type { CommitRule } from "../../../src/core/dag/index.ts";
import { checkFigure } from "../../support/consensus/dag-figure.ts";
import { forge, genesisParents } from "../../support/consensus/dag-forge.ts";
import { ruleOf } from "../../support/consensus/dag-world.ts";
import { LeaderWorld, leader } from "../../support/consensus/leader-world.ts";
import { tier } from "../../support/scope.ts";

// The three cases of a faulty primary (University of Washington, CSE 452, lecture on PBFT): it falls silent after its
// message reached all correct hosts, f+1 of them, or fewer. In the DAG a reference is a vote, so the case is the number
// of votes. There is no view change: later slots decide this one (dag.md §8).

const four = ruleOf("three", 4, 1); // certificate 3 of 4, commit 3, skip 3
const seven = ruleOf("three", 7, 2); // certificate 5 of 7, commit 5, skip 5

// ── drawings: writer B leads round 1 and then falls silent ──

const others = (rule: CommitRule): string => "ACDEFG".slice(0, rule.n - 1);

const full = (from: number, to: number, writers: string): string => {
  const lines: string[] = [];
  for (let round = from; round <= to; round++)
    lines.push(`round ${round}  ${[...writers].join("* ")}*`);
  return lines.join("\n");
};

/** Round 2 of the other writers. The first `votes` of them received the leader's block, and vote for it. */
const votedBy = (votes: number, rule: CommitRule): string =>
  [...others(rule)].map((writer, i) => (i < votes ? `${writer}*` : `${writer}-B1`)).join(" ");

const afterwards = new Map([
  [four, "C2 commit direct · D3 commit direct · A4 commit direct · B5 skip direct · C6 undecided"],
  [seven, "C2 commit direct · D3 commit direct · E4 commit direct · F5 undecided"],
]);

const byVotes: readonly (readonly [CommitRule, readonly string[]])[] = [
  [four, ["skip direct", "skip indirect", "skip indirect", "commit direct"]],
  [
    seven,
    [
      "skip direct",
      "skip direct",
      "skip indirect",
      "skip indirect",
      "skip indirect",
      "commit direct",
      "commit direct",
    ],
  ],
];
for (const [rule, decisions] of byVotes) {
  for (const [votes, decision] of decisions.entries()) {
    const f1 = rule.f + 1;
    const name = votes === rule.n - 1 ? "all" : votes === f1 ? `f+1 = ${f1}` : `${votes}`;
    test(`n=${rule.n}: a block that reached ${name} of ${rule.n - 1} others: ${decision}`, () => {
      checkFigure(
        rule,
        `
        round 1  B ${[...others(rule)].join(" ")}
        round 2  ${votedBy(votes, rule)}
        ${full(3, 6, others(rule))}
        → B1 ${decision} · ${afterwards.get(rule)}`,
      );
    });
  }
}

test("a slot with f+1 votes is undecided until its anchor is decided", () => {
  checkFigure(
    four,
    `
    round 1  A B C D
    round 2  A* C* D-B1
    ${full(3, 5, "ACD")}       # the anchor A4 has no certificates yet
    → B1 undecided`,
  );
  checkFigure(
    seven,
    `
    round 1  A B C D E F G
    round 2  A* C* D* E-B1 F-B1 G-B1
    ${full(3, 5, "ACDEFG")}
    → B1 undecided`,
  );
});

test("five of seven writers without a vote skip a slot, two of four do not", () => {
  checkFigure(
    seven,
    `
    round 1  A B C D E F G
    round 2  A* C-B1 D-B1 E-B1 F-B1 G-B1
    → B1 skip direct`,
  );
  checkFigure(
    four,
    `
    round 1  A B C D
    round 2  A* C-B1 D-B1
    ${full(3, 5, "ACD")}
    → B1 undecided`,
  );
});

test("a silent leader is skipped by a quorum of distinct writers, and by no fewer", () => {
  checkFigure(four, "round 1  A C D \n round 2  A* C*       → B1 undecided");
  checkFigure(four, "round 1  A C D \n round 2  A* C* C'*   → B1 undecided");
  checkFigure(four, "round 1  A C D \n round 2  A* C* D*    → B1 skip direct");
  checkFigure(
    seven,
    `
    round 1  A B C D E F G
    round 2  A* C-B1 D-B1 E-B1 G-B1 G'-B1      # four writers against
    → B1 undecided`,
  );
});

test("f+1 votes and the leader's own make a certificate if one block references them all", () => {
  const drawn = (round3: string): string => `
    round 1  A B C D
    round 2  A* B* C* D-B1     # B votes for itself, and is silent from here on
    round 3  ${round3}
    ${full(4, 6, "ACD")}`;
  const rest = afterwards.get(four);
  checkFigure(four, `${drawn("A* C* D*")} → B1 commit direct · ${rest}`);
  checkFigure(four, `${drawn("A* C-B2 D-B2")} → B1 commit indirect · ${rest}`);
  checkFigure(four, `${drawn("A-B2 C-B2 D-A2")} → B1 skip indirect · ${rest}`);
});

test("n=7: five certificates commit directly, one in the anchor's history indirectly", () => {
  const drawn = (round3: string): string => `
    round 1  A B C D E F G
    round 2  A* C* D* E* F* G-B1
    round 3  ${round3}
    ${full(4, 6, "ACDEFG")}`;
  const rest = afterwards.get(seven);
  const five = "A* C* D* E* F* G-A2";
  const one = "A* C-D2 D-E2 E-F2 F-A2 G-A2";
  const none = "A-D2 C-D2 D-E2 E-F2 F-A2 G-A2";
  checkFigure(seven, `${drawn(five)} → B1 commit direct · ${rest}`);
  checkFigure(seven, `${drawn(five.replace("F*", "F-A2"))} → B1 commit indirect · ${rest}`);
  checkFigure(seven, `${drawn(one)} → B1 commit indirect · ${rest}`);
  checkFigure(seven, `${drawn(none)} → B1 skip indirect · ${rest}`);
});

test("n=4: at most one twin of an equivocating leader gets a certificate", () => {
  const rest = afterwards.get(four);
  checkFigure(
    four,
    `
    round 1  A B B' C D
    round 2  A* C* D-B1+B1'                    # two for B1, one for B1'
    ${full(3, 6, "ACD")}
    → B1 skip indirect · ${rest}`,
  );
  checkFigure(
    four,
    `
    round 1  A B B' B'' C D
    round 2  A* C-B1+B1' D-B1+B1''             # one vote each
    ${full(3, 6, "ACD")}
    → B1 skip indirect · ${rest}`,
  );
  // The leader's own twins of round 2 vote too, one for each twin of round 1. The twin with two votes gets a third.
  checkFigure(
    four,
    `
    round 1  A B B' C D
    round 2  A* B* B'-B1+B1' C* D-B1+B1'
    round 3  A* C-B2+B2' D-B2+B2'
    ${full(4, 6, "ACD")}
    → B1 commit indirect · ${rest}`,
  );
  checkFigure(
    four,
    `
    round 1  A B B' C D
    round 2  A-B1+B1' B-B1+B1' C* D-B1+B1'
    round 3  A* C* D*
    ${full(4, 6, "ACD")}
    → B1' commit direct · ${rest}`,
  );
});

test("n=7: a twin with five votes is committed, and votes of 4:2 or 3:3 skip both twins", () => {
  const split = (votes: string): string => `
    round 1  A B B' C D E F G
    round 2  ${votes}
    ${full(3, 6, "ACDEFG")}`;
  const rest = afterwards.get(seven);
  checkFigure(seven, `${split("A* C* D* E* F* G-B1+B1'")} → B1 commit direct · ${rest}`);
  checkFigure(seven, `${split("A* C* D* E* F-B1+B1' G-B1+B1'")} → B1 skip indirect · ${rest}`);
  checkFigure(
    seven,
    `${split("A* C* D* E-B1+B1' F-B1+B1' G-B1+B1'")} → B1 skip indirect · ${rest}`,
  );
});

test("n=7: six twins with one vote each are skipped directly", () => {
  checkFigure(
    seven,
    `
    round 1  A B B' B'' B''' B'''' B''''' C D E F G
    round 2  A* C-B1+B1' D-B1+B1'' E-B1+B1''' F-B1+B1'''' G-B1+B1'''''
    → B1 skip direct`,
  );
});

test("n=7: two cheaters that vote for both twins get one committed at most", () => {
  checkFigure(
    seven,
    `
    round 1  A B B' C D E F G
    round 2  A* B* B'-B1+B1' C* D* E-B1+B1' F-B1+B1' G* G'-B1+B1'
    round 3  A* C-G2+G2' D-G2+G2' E-B2-G2+B2'+G2' F-B2-G2+B2'+G2'   # A3 alone sees five votes for B1
    ${full(4, 6, "ACDEF")}
    → B1 commit indirect · ${afterwards.get(seven)}`,
  );
  checkFigure(
    seven,
    `
    round 1  A B B' C D E F G
    round 2  A* B-B1+B1' C* D* E-B1+B1' F-B1+B1' G-B1+B1'   # the same votes, all for the weaker face
    ${full(3, 6, "ACDEF")}
    → B1 skip indirect · ${afterwards.get(seven)}`,
  );
});

// ── the real machines in virtual time, and a leader that the test controls ──

/**
 * What the leader of round 1 does, and the expected decision. Digits are writers: `02|3` shows one twin (`face`) to
 * writers 0 and 2, and another to 3.
 */
interface Case {
  readonly rule: CommitRule;
  readonly shown: string;
  /** The writers that get the leader's next block, which votes for its first twin. */
  readonly next?: string;
  readonly decision: string;
}

/** Virtual time in which everything is ordered. */
const settledMs = 1500;

const digits = (text: string): number[] => [...text].map(Number);
const facesOf = ({ shown }: { readonly shown: string }): number[][] => shown.split("|").map(digits);

/** Plays a case. All messages take the same time, so that hosts proceed in lockstep. */
function played(one: Omit<Case, "decision">, isAwaited = false): LeaderWorld {
  const faces = facesOf(one);
  const world = new LeaderWorld({ rule: one.rule, faces: faces.length, delayMs: 10 });
  world.silence(isAwaited);
  world.submitAll("first");
  for (const [face, to] of faces.entries()) world.show(face, to);
  world.run(world.now + 15); // The blocks of round 2 are on their way.
  if (one.next !== undefined) world.vote(digits(one.next));
  world.run(world.now + settledMs);
  return world;
}

function checkProgress(world: LeaderWorld, name: string): void {
  const before = world.hosts[0]?.log.commits.length ?? 0;
  world.submitAll("second");
  world.run(world.now + settledMs);
  world.check(["first", "second"], name);
  assert.ok((world.hosts[0]?.log.commits.length ?? 0) > before, `${name}: commits go on`);
}

const silent: readonly Case[] = [
  { rule: four, shown: "023", decision: "face 0 commit direct" },
  { rule: four, shown: "02", decision: "skip indirect" },
  { rule: four, shown: "0", decision: "skip indirect" },
  { rule: four, shown: "02", next: "023", decision: "face 0 commit direct" },
  { rule: four, shown: "02", next: "0", decision: "face 0 commit indirect" },
  { rule: seven, shown: "023456", decision: "face 0 commit direct" },
  { rule: seven, shown: "02345", decision: "face 0 commit direct" },
  { rule: seven, shown: "0234", decision: "skip indirect" },
  // Writer 4 leads round 4, so its certificate is in the anchor's history. That of writer 0 is not.
  { rule: seven, shown: "0234", next: "4", decision: "face 0 commit indirect" },
  { rule: seven, shown: "0234", next: "0", decision: "skip indirect" },
  { rule: seven, shown: "023", decision: "skip indirect" },
  { rule: seven, shown: "02", decision: "skip indirect" },
  { rule: seven, shown: "0", decision: "skip direct" },
];

const twoFaced: readonly Case[] = [
  { rule: four, shown: "02|3", decision: "skip indirect" },
  { rule: four, shown: "0|23", decision: "skip indirect" },
  { rule: four, shown: "02|3", next: "0", decision: "face 0 commit indirect" },
  { rule: four, shown: "0|23", next: "023", decision: "skip indirect" },
  { rule: four, shown: "0|2|3", decision: "skip indirect" },
  { rule: seven, shown: "02345|6", decision: "face 0 commit direct" },
  { rule: seven, shown: "0|23456", decision: "face 1 commit direct" },
  { rule: seven, shown: "0234|56", decision: "skip indirect" },
  { rule: seven, shown: "0234|56", next: "4", decision: "face 0 commit indirect" },
  { rule: seven, shown: "023|456", decision: "skip indirect" },
  { rule: seven, shown: "02|34|56", decision: "skip indirect" },
  { rule: seven, shown: "0|2|3|4|5|6", decision: "skip direct" },
];

const textOf = ({ rule, shown, next }: Case): string => {
  const what = shown.includes("|")
    ? `a leader shows its twins to ${shown}`
    : `a leader's block reaches ${shown}`;
  return `n=${rule.n}: ${what}${next === undefined ? "" : `, its next block ${next}`}`;
};

for (const one of silent) {
  const name = textOf(one);
  test(`${name}: ${one.decision}, one complete order, progress`, () => {
    const world = played(one);
    world.check(["first"], name);
    for (const i of world.correct) assert.equal(world.decision(i), one.decision, name);
    assert.deepEqual(
      world.votersOf(0),
      digits(one.shown),
      "all writers that received the block voted for it",
    );
    // Skipping a slot does not drop its block: the next commit orders it if a correct host references it.
    assert.deepEqual(world.facesOrdered, ["face 0"], name);
    checkProgress(world, name);
  });
}

for (const one of twoFaced) {
  const name = textOf(one);
  test(`${name}: ${one.decision}, one order, a proof on all hosts`, () => {
    const world = played(one);
    world.check(["first"], name);
    for (const i of world.correct) assert.equal(world.decision(i), one.decision, name);
    for (const [face, to] of facesOf(one).entries()) assert.deepEqual(world.votersOf(face), to);
    for (const { equivocations } of world.correctHosts)
      assert.deepEqual([...equivocations], [`${leader}`], `${name}: the leader is caught`);
    checkProgress(world, name);
  });
}

test("a leader's block that no correct host received is skipped directly and never ordered", () => {
  for (const rule of [four, seven]) {
    const world = played({ rule, shown: "" });
    world.check(["first"], `n=${rule.n}`);
    for (const i of world.correct) assert.equal(world.decision(i), "skip direct");
    assert.deepEqual(world.facesOrdered, []);
    checkProgress(world, `n=${rule.n}`);
  }
});

test("an awaited leader's block that one correct host got reaches all, and is committed", () => {
  for (const [rule, shown] of [
    [four, "0"],
    [four, "02"],
    [seven, "0"],
    [seven, "023"],
  ] as const) {
    const name = `n=${rule.n}, shown to ${shown}`;
    const world = played({ rule, shown }, true);
    world.check(["first"], name);
    assert.deepEqual(world.votersOf(0), world.correct, name);
    for (const i of world.correct) assert.equal(world.decision(i), "face 0 commit direct", name);
    checkProgress(world, name);
  }
});

test("n=7: two equivocating leaders lose their slots, and no correct writer loses payload", () => {
  const [other, honest] = [2, [0, 3, 4, 5, 6]];
  const world = new LeaderWorld({ rule: seven, faces: 2, delayMs: 10 });
  world.silence(false);
  world.kill(other);
  for (const i of honest) world.submit(i, [`first of ${i}`]);
  const parents = genesisParents(world.config, other);
  const quiet = forge(world.config, { author: other, round: 1, parents });
  for (const i of honest) world.deliver(other, i, quiet);
  world.show(0, [0, 3, 4]);
  world.show(1, [5, 6]);
  world.run(world.now + 15);
  for (const [text, to] of [
    ["one", [0, 3]],
    ["two", [4, 5, 6]],
  ] as const) {
    const block = world.second(quiet, [`face ${text}`]);
    for (const i of to) world.deliver(other, i, block);
  }
  world.run(world.now + settledMs);
  for (const i of honest) world.submit(i, [`second of ${i}`]);
  world.run(world.now + settledMs);
  assert.equal(world.halted, undefined);
  const [order = [], ...rest] = honest.map((i) => world.messages(i));
  for (const one of rest) assert.deepEqual(one, order);
  const sent = ["first", "second"].flatMap((wave) => honest.map((i) => `${wave} of ${i}`));
  assert.deepEqual(order.filter((text) => !text.startsWith("face")).toSorted(), sent.toSorted());
  for (const i of honest) {
    const slots = world.hosts[i]?.log.commits.map((commit) => commit.leader) ?? [];
    const cheaters = slots.filter(({ author }) => author === leader || author === other);
    assert.deepEqual(cheaters, [], "no slot of a cheater is committed");
    assert.deepEqual([...(world.hosts[i]?.equivocations ?? [])].toSorted(), ["1", "2"]);
  }
});

/**
 * Plays a random case: delays, twins, who gets them, leaders per round. Checks what must hold in every case.
 * Returns the decision.
 */
function drawnCase(rule: CommitRule, seed: number): string {
  const random = new Prng(seed);
  const faces = 1 + random.below(3);
  const leaders = 1 + random.below(3);
  const world = new LeaderWorld({ rule, faces, seed, leaders });
  world.silence(random.chance(0.3));
  world.submitAll("first");
  // Hosts that draw the number after the last twin get no block.
  const drawn = world.correct.map((i) => [i, random.below(faces + 1)] as const);
  const show = random.chance(0.3) ? drawn.map(([i]) => [i, 0] as const) : drawn;
  for (const [i, face] of show) if (face < faces) world.show(face, [i]);
  world.run(world.now + settledMs);
  const name = `n=${rule.n} seed ${seed}`;
  world.check(["first"], name);
  const decision = world.decision(0);
  const votes = world.faces.map((_, face) => world.votersOf(face).length);
  const committed = world.committedFace(0);
  const quorum = rule.n - rule.f;
  if (committed >= 0)
    assert.ok((votes[committed] ?? 0) >= quorum, `${name}: a quorum voted for it`);
  if (decision === "skip direct")
    for (const count of votes)
      assert.ok(rule.n - 1 - count >= quorum, `${name}: a quorum did not vote for it`);
  if (Math.max(...votes) === rule.n - 1) assert.match(decision, /commit direct/, name);
  checkProgress(world, name);
  return decision.replace(/face \d /, "");
}

for (const rule of [four, seven]) {
  test(
    `n=${rule.n}: whatever a faulty leader shows, hosts agree on one complete order`,
    rule === four ? {} : tier("long"),
    () => {
      const seen = new Map<string, number>();
      for (let seed = 1; seed <= 60; seed++) {
        const decision = drawnCase(rule, seed);
        seen.set(decision, (seen.get(decision) ?? 0) + 1);
      }
      for (const kind of ["commit direct", "skip direct", "skip indirect"])
        assert.ok((seen.get(kind) ?? 0) > 0, `${kind} was drawn: ${JSON.stringify([...seen])}`);
    },
  );
}
