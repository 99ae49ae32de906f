// Tier: quick
import assert from "node:assert/strict";
import { beforeEach, describe, test } from "node:test";
import * as fc from "fast-check";
import { type Evidence, encodeEvidence, judge } from "../../../src/core/accountability/index.ts";
import { Author } from "../../../src/core/base/index.ts";
import { encode } from "../../../src/core/codec/index.ts";
import { type Opinion, signStatement } from "../../../src/core/opinion/index.ts";
import { verifyCertified } from "../../../src/core/proof/index.ts";
import type { CertifiedPoint, JoinRecord } from "../../../src/core/replica/index.ts";
import { proposeSplit } from "../../../src/core/replica/split-plan.ts";
import { type SplitEffect, Splitting } from "../../../src/core/replica/splitting.ts";
import {
  encodeGroup,
  encodePlan,
  networkAfterSplit,
  readGroup,
  readPlan,
  type SplitPlan,
  signJoin,
} from "../../../src/core/split/index.ts";
import { misbehaviours } from "../../support/mirror/evidence-cases.ts";
import { castOf, digestOf, logOf, noteOf } from "../../support/mirror/evidence-cast.ts";

const cast = castOf();
const { network, verifier, signer, court } = cast;
const all = [0, 1, 2, 3].map(Author);

const signed = (by: number, about: number, opinion: Opinion = "dead", of = network) => {
  const reason = { code: "silent", sinceMs: 5, rounds: 6, unanswered: 7 } as const;
  const statement = { by: Author(by), about: Author(about), opinion, reason, serial: 1 };
  return signStatement(of, statement, signer(`w${by} node`));
};
const says = (...said: Parameters<typeof signed>): Uint8Array => signed(...said).wire;

const stateThere = {
  height: 8,
  commit: { index: 9, digest: digestOf("commit 9") },
  tsMs: 1_700_000_009_000,
};
const pointOf = (size: number): CertifiedPoint => ({
  ...stateThere,
  size,
  root: logOf(size).root,
});

function parentOf(size = 6, cosignatures = network.quorum): SplitPlan["parent"] {
  const { root } = logOf(size);
  const checkpoint = { origin: network.origin, epoch: 0, size, root };
  return {
    group: network.group,
    epoch: 0,
    size,
    root,
    note: noteOf(cast, checkpoint, cosignatures),
    ...stateThere,
  };
}

type Parts = Parameters<typeof encodePlan>[0];

/** A plan in which 0 and 1 split from 2 and 3, whom they call dead. `over` replaces parts of it. */
function planOf(over: Partial<Parts> = {}): SplitPlan {
  return encodePlan({
    parent: parentOf(),
    sides: [[0, 1].map(Author), [2, 3].map(Author)],
    statements: [says(0, 2), says(1, 3), says(3, 0)],
    evidence: [],
    ...over,
  });
}

const sidesOf = (...sides: [number[], number[]]): Parts["sides"] => [
  sides[0].map(Author),
  sides[1].map(Author),
];
const codeOf = (plan: SplitPlan): string => {
  const read = readPlan(plan.wire, { network, verifier });
  return read.ok ? "ok" : read.error.code;
};

describe("a plan to split", () => {
  test("a plan decodes to itself", () => {
    const plan = planOf();
    const read = readPlan(plan.wire, { network, verifier });
    assert.ok(read.ok);
    assert.deepEqual(encodePlan(read.value), { ...read.value });
    assert.deepEqual([read.value.id, read.value.wire], [plan.id, plan.wire]);
    assert.deepEqual(read.value.sides, plan.sides);
  });

  test("before an epoch has certified anything, a plan begins at the checkpoint that ended the last one", () => {
    const parent = { ...parentOf(), epoch: 1 };
    const at = { size: parent.size, root: parent.root };
    const next = { ...network, epoch: 1, parent: { network, at } } as typeof network;
    const later = { ...next, parent: { network, at: { ...at, size: 5 } } } as typeof network;
    const statements = [
      says(0, 2, "dead", next),
      says(1, 3, "dead", next),
      says(3, 0, "dead", next),
    ];
    const { wire } = planOf({ parent, statements });
    assert.equal(readPlan(wire, { network: next, verifier }).ok, true);
    assert.equal(readPlan(wire, { network: later, verifier }).ok, false, "an older checkpoint");
  });

  test("a writer without enemies chooses its group", () => {
    const propose = (self: number, friend: number | undefined, ...dead: [number, number][]) => {
      const statements = dead.map(([by, about]) => signed(by, about));
      const times = { stalledMs: 10, splitAfterMs: 5 };
      const of = { network, verifier, self: Author(self), parent: parentOf(), statements };
      const known = { convicted: new Map(), reachable: new Set(all) };
      const made = proposeSplit({ ...of, ...known, ...times, friend: friend as Author });
      return made.ok ? made.value.sides.map((side) => side.join("")).join(" ") : made.error.code;
    };
    // Without a choice, 1 and 3 join 0, which then has a quorum.
    assert.equal(propose(1, undefined, [0, 2]), "HAS_QUORUM");
    assert.equal(propose(1, 2, [0, 2]), "03 12");
    assert.equal(propose(1, 0, [0, 2]), "HAS_QUORUM");
    assert.equal(propose(0, 2, [0, 2]), "WRONG_SIDES");
    assert.equal(propose(1, 2, [0, 2], [2, 1]), "WRONG_SIDES");
  });

  test("no plan is proposed before the order has stalled for long enough", () => {
    const of = {
      network,
      verifier,
      self: Author(0),
      parent: parentOf(),
      statements: [signed(0, 2)],
    };
    const known = { convicted: new Map(), reachable: new Set(all) };
    const made = proposeSplit({ ...of, ...known, stalledMs: 2999, splitAfterMs: 3000 });
    assert.match(made.ok ? "" : made.error.detail, /stalled for 2 s.*after 3 s/);
  });

  test("a plan is refused if its sides do not follow from its statements", () => {
    const bad: readonly Partial<Parts>[] = [
      { sides: sidesOf([0, 2], [1, 3]) },
      { sides: sidesOf([0, 1], [2]) },
      { sides: sidesOf([0, 1], [2, 2]) },
      { sides: sidesOf([0, 1, 2], [2, 3]) },
      { sides: sidesOf([0, 1], [2, 3, 4]) },
      { sides: sidesOf([0, 1, 2, 3], []) },
      { sides: sidesOf([0, 1, 3], [2]), statements: [says(0, 2)] },
      { statements: [] },
      { statements: [says(0, 2, "suspected"), says(1, 3, "ok")] },
      { statements: [says(0, 2), says(2, 3), says(3, 0)] },
      { statements: [...planOf().statements, says(0, 1)] },
    ];
    for (const over of bad) assert.equal(codeOf(planOf(over)), "WRONG_SIDES");
    assert.equal(codeOf(planOf({ statements: [says(0, 2)] })), "ok");
  });

  test("a plan with forged statements, or those of another network, is refused", () => {
    const other = castOf(4, { name: "another" });
    const forged = Uint8Array.from(says(0, 2));
    forged[forged.length - 1] = (forged.at(-1) ?? 0) ^ 1;
    for (const one of [forged, says(0, 2, "dead", other.network), Buffer.from("x")])
      assert.equal(codeOf(planOf({ statements: [...planOf().statements, one] })), "WRONG_SIDES");
  });

  test("a plan leaves out exactly the members that it convicts", () => {
    const wire = encodeEvidence(network, misbehaviours.equivocation(cast));
    const evidence = [wire];
    assert.equal(codeOf(planOf({ evidence })), "WRONG_SIDES");
    const without1 = { sides: sidesOf([0], [2, 3]) };
    assert.equal(codeOf(planOf({ evidence, ...without1 })), "ok");
    assert.equal(codeOf(planOf(without1)), "WRONG_SIDES");
    const bent = Uint8Array.from(wire);
    bent[bent.length - 1] = (bent.at(-1) ?? 0) ^ 1;
    assert.equal(codeOf(planOf({ evidence: [bent], ...without1 })), "WRONG_SIDES");
  });

  test("a plan must start at a certified checkpoint of this network", () => {
    assert.equal(codeOf(planOf({ parent: parentOf(6, 2) })), "NO_QUORUM");
    const parent = parentOf();
    assert.equal(codeOf(planOf({ parent: { ...parent, size: 5 } })), "WRONG_SIDES");
    assert.equal(codeOf(planOf({ parent: { ...parent, root: logOf(5).root } })), "WRONG_SIDES");
    assert.equal(codeOf(planOf({ parent: { ...parent, note: parentOf(5).note } })), "WRONG_SIDES");
    assert.equal(codeOf(planOf({ parent: { ...parent, note: "no note" } })), "MALFORMED_NOTE");
    assert.equal(codeOf(planOf({ parent: { ...parent, epoch: 1 } })), "WRONG_GROUP");
    assert.equal(codeOf(planOf({ parent: { ...parent, group: digestOf("x") } })), "WRONG_GROUP");
  });

  test("property: a plan with a changed byte is refused or gets another id", async () => {
    const { wire } = planOf();
    await fc.assert(
      fc.property(fc.nat(wire.length - 1), fc.integer({ min: 1, max: 255 }), (at, xor) => {
        const bent = Uint8Array.from(wire);
        bent[at] = (bent[at] ?? 0) ^ xor;
        const read = readPlan(bent, { network, verifier });
        if (read.ok) assert.notEqual(read.value.id, planOf().id);
      }),
      { numRuns: 1000 },
    );
  });
});

describe("a founded group", () => {
  const plan = planOf();
  const signatures = new Map(
    all.map((author) => [author, signJoin(plan, author < 2 ? 0 : 1, signer(`w${author} node`))]),
  );
  const read = (wire: Uint8Array) => readGroup(wire, { network, verifier });

  test("a group with the signatures of all its members is a network of its own", () => {
    const groups = ([0, 1] as const).map((side) => {
      const group = read(encodeGroup(plan, side, signatures));
      assert.ok(group.ok);
      assert.deepEqual(group.value.members, plan.sides[side]);
      const fraction = networkAfterSplit(network, group.value);
      assert.ok(fraction.ok);
      assert.equal(fraction.value.group, group.value.group);
      assert.equal(fraction.value.quorum, 2);
      assert.notEqual(fraction.value.origin, network.origin);
      return group.value.group;
    });
    assert.equal(new Set([...groups, network.group]).size, 3);
  });

  test("the lease of a quiet network holds in its group, up to that of the plan", () => {
    const dayS = 1_700_000_000 + 86_400;
    const noteAt = (timeS: number): string =>
      noteOf(cast, { origin: network.origin, epoch: 0, size: 6, root: logOf(6).root, timeS });
    const quiet = planOf({ parent: { ...parentOf(), note: noteAt(dayS) } });
    const joins = all.map((one) => [one, signJoin(quiet, 0, signer(`w${one} node`))] as const);
    const group = read(encodeGroup(quiet, 0, new Map(joins)));
    assert.ok(group.ok);
    const fraction = networkAfterSplit(network, group.value);
    assert.ok(fraction.ok);
    const leases = [dayS, dayS + 3600].map((timeS) => {
      const seen = verifyCertified({ network: fraction.value, verifier }, noteAt(timeS));
      return seen.ok && seen.value.leaseS;
    });
    assert.deepEqual(leases, [dayS, dayS + 60]);
  });

  test("a group without the valid signature of each member is refused", () => {
    const other = planOf({ statements: [says(0, 2), says(1, 3)] });
    const wrong = [
      signJoin(plan, 1, signer("w1 node")),
      signJoin(other, 0, signer("w1 node")),
      signJoin(plan, 0, signer("w0 node")),
      signJoin(plan, 0, signer("w1 block")),
    ];
    for (const signature of wrong) {
      const group = read(encodeGroup(plan, 0, new Map([...signatures, [Author(1), signature]])));
      assert.equal(group.ok ? "" : group.error.code, "NOT_JOINED");
    }
    const lacking = new Map([...signatures].filter(([author]) => author !== 1));
    assert.equal(read(encodeGroup(plan, 0, lacking)).ok, false);
    const [first] = signatures.values();
    const short = read(encode([1, plan.wire, 0, [first ?? null]]));
    assert.equal(short.ok ? "" : short.error.code, "NOT_JOINED");
    // One signature too many: a group has one encoding.
    const long = read(encode([1, plan.wire, 0, [...signatures.values()].slice(0, 3)]));
    assert.equal(long.ok ? "" : long.error.code, "NOT_JOINED");
    const bad = planOf({ sides: sidesOf([0, 2], [1, 3]) });
    assert.equal(read(encodeGroup(bad, 0, signatures)).ok, false);
  });
});

/** Four hosts in memory. All others hear at once what one says. */
class Hosts {
  readonly hosts: Splitting[];
  readonly certified: CertifiedPoint[] = all.map(() => pointOf(6));
  readonly guarded: (JoinRecord | undefined)[] = all.map(() => undefined);
  readonly founded: { host: number; wire: Uint8Array; isMine: boolean }[] = [];
  readonly evidence: Evidence[] = [];
  readonly signed: string[] = [];

  constructor() {
    this.hosts = all.map((author) => this.boot(author));
  }

  boot(author: Author, joined?: JoinRecord): Splitting {
    const hostSigner = signer(`w${author} node`);
    return new Splitting({
      network,
      author,
      hostSigner,
      verifier,
      joined,
      ordered: { protocol: 1, tsMs: 0 },
    });
  }

  restart(author: number): void {
    this.hosts[author] = this.boot(Author(author), this.guarded[author]);
  }

  join(plan: SplitPlan, ...authors: readonly number[]): void {
    for (const author of authors) {
      const host = this.hosts[author];
      assert.ok(host?.addPlan(plan.wire).ok);
      host?.join(plan.id);
      this.settle();
    }
  }

  settle(): void {
    for (let isBusy = true; isBusy;) {
      const effects = all.map((at) => this.hosts[at]?.poll(this.certified[at]) ?? []);
      isBusy = effects.some(({ length }) => length > 0);
      for (const at of all) for (const effect of effects[at] ?? []) this.#on(at, effect);
    }
  }

  #on(at: Author, effect: SplitEffect): void {
    if (effect.type === "misbehaviour-seen") this.evidence.push(effect.evidence);
    if (effect.type === "split")
      this.founded.push({ host: at, wire: effect.wire, isMine: effect.isMine });
    if (effect.type === "guard-split") {
      this.guarded[at] = effect.record;
      this.signed.push(`${at} ${effect.record.plan}`);
    }
    if (effect.type !== "broadcast-host-message" || effect.message.type !== "split") return;
    for (const other of all)
      if (other !== at) assert.ok(this.hosts[other]?.onMessage(at, effect.message.wire, 0).ok);
  }

  left(): number[] {
    return all.filter((at) => this.hosts[at]?.hasLeft);
  }
}

describe("agreeing on a split", () => {
  const plan = planOf();
  const other = planOf({ statements: [says(0, 2), says(1, 3)] });
  let four: Hosts;
  beforeEach(() => {
    four = new Hosts();
  });

  test("a member that lacks the checkpoint of a plan learns it from the plan", () => {
    const host = four.boot(Author(0));
    assert.ok(host.addPlan(plan.wire).ok);
    assert.deepEqual(
      host.poll(pointOf(5)).filter(({ type }) => type === "checkpoint"),
      [{ type: "checkpoint", note: plan.parent.note }],
    );
  });

  test("no host signs before all members of its side have consented", () => {
    four.join(plan, 0, 2);
    four.join(other, 0, 3);
    assert.deepEqual(four.left(), []);
    assert.deepEqual(four.signed, []);
    assert.deepEqual(four.hosts[1]?.plans[0]?.joining, [0, 2]);
    four.join(plan, 1);
    assert.deepEqual(four.left(), [0, 1]);
    assert.deepEqual(four.signed.sort(), [`0 ${plan.id}`, `1 ${plan.id}`]);
    // Both know that their side is founded, and so do the others.
    assert.deepEqual(four.founded.map(({ host, isMine }) => `${host} ${isMine}`).sort(), [
      "0 true",
      "1 true",
      "2 false",
      "3 false",
    ]);
    for (const { wire } of four.founded) assert.ok(readGroup(wire, { network, verifier }).ok);
    four.join(plan, 3);
    assert.deepEqual(four.left(), [0, 1, 2, 3]);
    assert.equal(four.founded.length, 8);
  });

  test("the guard record precedes the signature", () => {
    four.join(plan, 0);
    const host = four.hosts[1];
    host?.addPlan(plan.wire);
    host?.join(plan.id);
    const types = host?.poll(pointOf(6)).map(({ type }) => type);
    assert.deepEqual(types, ["broadcast-host-message", "guard-split", "broadcast-host-message"]);
  });

  test("a host signs one plan at a size, whatever its operator says and after restarts too", () => {
    four.join(plan, 0, 1);
    four.join(other, 0, 1, 2, 3);
    for (const at of [0, 1]) {
      assert.match(four.hosts[at]?.signingObstacle(other.id, pointOf(6)) ?? "", /joined another/);
      four.restart(at);
      assert.ok(four.hosts[at]?.hasLeft);
    }
    four.join(other, 0, 1);
    four.join(plan, 0, 1);
    const both = four.signed.filter((one) => one.startsWith("0 ") || one.startsWith("1 "));
    assert.deepEqual(new Set(both), new Set([`0 ${plan.id}`, `1 ${plan.id}`]));
    assert.equal(four.evidence.length, 0);
    assert.equal(four.founded.filter(({ host, isMine }) => host === 0 && isMine).length, 2);
  });

  test("a guard record of another group does not bind a host", () => {
    const abroad = { group: digestOf("another"), size: 6, plan: plan.id };
    assert.equal(four.boot(Author(0), abroad).hasLeft, false);
    assert.equal(four.boot(Author(0), { ...abroad, group: network.group }).hasLeft, true);
  });

  test("a host signs only a plan that starts at its newest certified checkpoint", () => {
    const rows = [
      [undefined, /no certified checkpoint/],
      [pointOf(5), /caught up/],
      [pointOf(7), /propose a new plan/],
      [{ ...pointOf(6), root: logOf(5).root }, /a different state/],
      [{ ...pointOf(6), height: 7 }, /a different state/],
      [{ ...pointOf(6), commit: { ...stateThere.commit, index: 8 } }, /a different state/],
      [{ ...pointOf(6), tsMs: 1 }, /a different state/],
    ] as const;
    for (const [certified, why] of rows) {
      const host = four.boot(Author(0));
      host.addPlan(plan.wire);
      assert.match(host.signingObstacle(plan.id, certified) ?? "", why);
      host.onMessage(Author(1), encode([plan.wire, true, null]), 0);
      host.join(plan.id);
      const hasMore = certified?.size === 7;
      assert.deepEqual(
        host.poll(certified).map(({ type }) => type),
        hasMore
          ? ["checkpoint", "broadcast-host-message", "broadcast-host-message"]
          : ["checkpoint", "broadcast-host-message"],
      );
      assert.equal(host.hasLeft, false);
      assert.equal(host.plans[0]?.joining.includes(Author(0)), !hasMore);
      const isSigned = host.poll(pointOf(6)).some(({ type }) => type === "guard-split");
      assert.equal(isSigned, !hasMore);
    }
  });

  test("a host takes its consent back once more is certified there, and nobody signs in vain", () => {
    four.join(plan, 0);
    four.certified[0] = pointOf(7);
    four.settle();
    four.join(plan, 1);
    assert.deepEqual(four.left(), []);
    assert.deepEqual(four.hosts[1]?.plans[0]?.joining, [1]);
  });

  test("no peer can crowd out the plans of others", () => {
    const host = four.boot(Author(0));
    const flood = Array.from({ length: 20 }, (_, i) =>
      planOf({
        statements: [says(0, 2), says(1, 3), says(3, 0)].slice(0, 2 + (i % 2)),
        parent: { ...parentOf(), tsMs: i },
      }),
    );
    const codes = flood.map(({ wire }) => {
      const heard = host.onMessage(Author(3), encode([wire, false, null]), 0);
      return heard.ok ? "" : heard.error.code;
    });
    assert.ok(codes.includes("TOO_MANY_PLANS"), "a peer that floods is stopped");
    assert.ok(
      host.onMessage(Author(1), encode([plan.wire, true, null]), 0).ok,
      "another peer's plan is accepted",
    );
    assert.ok(host.addPlan(plan.wire).ok, "the operator's plan is accepted");
  });

  test("a host that joined a group joins no other one at a later checkpoint either", () => {
    const host = four.boot(Author(0), { group: network.group, size: 6, plan: plan.id });
    const later = planOf({ parent: parentOf(7) });
    host.addPlan(later.wire);
    assert.match(host.signingObstacle(later.id, pointOf(7)) ?? "", /joined another/);
  });

  test("a host that signs two plans is convicted by all hosts that hear both", () => {
    const both = [plan, other].map((one) =>
      encode([one.wire, true, signJoin(one, 1, signer("w3 node"))]),
    );
    for (const wire of both)
      for (const at of [0, 1, 2]) four.hosts[at]?.onMessage(Author(3), wire, 0);
    four.settle();
    assert.equal(four.evidence.length, 3);
    for (const evidence of four.evidence) {
      const verdict = judge(encodeEvidence(network, evidence), court);
      assert.ok(verdict.ok);
      assert.equal(verdict.value.author, 3);
      assert.equal(
        verdict.value.offence,
        `double-split ${network.group} ${network.writers[3]?.nodeKey} 6`,
      );
    }
  });

  test("forged signatures, and signatures of plans at other sizes, convict nobody", () => {
    const forged = encode([plan.wire, true, signJoin(plan, 1, signer("w2 node"))]);
    const heard = four.hosts[0]?.onMessage(Author(3), forged, 0);
    assert.equal(heard?.ok === false ? heard.error.code : "", "BAD_SIGNATURE");
    assert.deepEqual(four.hosts[0]?.plans[0]?.signed, []);
    const later = planOf({ parent: parentOf(5) });
    for (const one of [plan, later])
      four.hosts[0]?.onMessage(
        Author(3),
        encode([one.wire, true, signJoin(one, 1, signer("w3 node"))]),
        0,
      );
    four.settle();
    assert.deepEqual(four.evidence, []);
  });

  test("property: arbitrary bytes from a peer are refused, and never throw", async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 99 }), (bytes) => {
        assert.equal(four.hosts[0]?.onMessage(Author(1), bytes, 0).ok, false);
        const around = encode([plan.wire, true, bytes]);
        assert.equal(four.hosts[0]?.onMessage(Author(1), around, 0).ok, false);
      }),
    );
  });
});
