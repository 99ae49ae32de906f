// Tier: quick
import assert from "node:assert/strict";
import { describe, it, mock } from "node:test";
import { Author, type Digest, defined, limits } from "../../../src/core/base/index.ts";
import { type Signer, sha256 } from "../../../src/core/crypto/index.ts";
import {
  changesDigest,
  DirectoryStore,
  decodeState,
  encodeChanges,
  encodeState,
  encodeTakedown,
  messageKinds,
  type StageLink,
  signApproval,
  signPolicy,
  signTakedown,
  stateKeys,
  voteIdOf,
} from "../../../src/core/mirror/index.ts";
import { RecentNotices } from "../../../src/core/mirror/takedown/recent-notices.ts";
import { type Grant, withGrant } from "../../../src/core/mirror/update/policy.ts";
import { fakeSigner } from "../../support/consensus/dag-world.ts";
import { group, held, put, Replica, update } from "../../support/mirror/mirror-replica.ts";

const [admin, ann, ben] = [fakeSigner("admin"), fakeSigner("ann"), fakeSigner("ben")];
const source = { kind: "http", url: "http://example.org/", observers: 1 };

class Network extends Replica {
  constructor(protocol = 5) {
    super(admin, [ann, ben]);
    this.state = { ...this.state, protocol };
  }

  grant(signers: readonly Signer[], trees: readonly string[], more: Partial<Grant> = {}): void {
    const publishers = signers.map(({ publicKey }) => publicKey);
    const policy = withGrant(this.state.policy, {
      publishers,
      needs: signers.length,
      name: "p",
      trees,
      ...more,
    });
    assert.ok(policy.ok);
    this.state = { ...this.state, policy: policy.value };
  }

  /** Orders messages after a restart. Returns the outcomes that they cause. */
  order(messages: Parameters<Replica["run"]>[0], afterMs = 1): readonly string[] {
    const read = decodeState(encodeState(this.state));
    assert.ok(read.ok);
    this.state = read.value;
    this.events.length = 0;
    this.run(messages, this.state.tsMs + afterMs);
    return this.outcomes();
  }

  vote(id: Digest, ...writers: number[]): readonly string[] {
    const voteId = voteIdOf(defined(this.state.pending.get(id), "a pending update"));
    return this.order(writers.map((writer) => held(writer, voteId)));
  }

  approve(id: Digest, afterMs = 1): readonly string[] {
    return this.order(
      [{ author: Author(0), kind: messageKinds.approval, bytes: signApproval(id, ben) }],
      afterMs,
    );
  }

  /** Returns the number of the notice. */
  notice(text: string, { lifts = 0, trees = [] as string[] } = {}): number {
    const signer = trees.length === 0 ? admin : ben;
    const record = {
      group,
      signer: signer.publicKey,
      content: sha256(Buffer.from(text)),
      trees,
      path: "",
      reason: "why",
      lifts,
    };
    const signed = signTakedown(
      { ...record, nonce: `${this.state.height}`.padStart(32, "0") },
      signer,
    );
    assert.ok(signed.ok);
    const message = {
      author: Author(0),
      kind: messageKinds.takedown,
      bytes: encodeTakedown(signed.value),
    };
    assert.deepEqual(this.order([message]), ["published"]);
    return this.state.height;
  }

  /** Orders an update of ann that adds a file with this text, and the votes of some writers. */
  submit(
    text: string,
    writers: readonly number[],
    options: Parameters<typeof update>[3] = {},
    by = ann,
  ) {
    const changes = [put(text, text)];
    const { id, message } = update(this, by, changes, options);
    const [outcome] = this.order([message, ...writers.map((writer) => held(writer, id))]);
    const { tree = "tree", stage } = options;
    const link: StageLink = {
      name: tree,
      follows: changesDigest(encodeChanges({ tree, baseHeight: 0, changes, stage })),
    };
    return { id, outcome, link };
  }
}

describe("an approval", () => {
  const rows: [own: string[], protocol: number, counts: boolean][] = [
    [["docs"], 5, false],
    [["tree/docs"], 5, false],
    [["import:tree"], 5, false],
    [["tree"], 5, true],
    [["t*", "docs"], 5, true],
    [["docs"], 4, true],
  ];
  for (const [own, protocol, counts] of rows)
    it(`${counts ? "counts" : "does not count"} in version ${protocol} once its key may write ${own}`, () => {
      for (const isBefore of [true, false]) {
        const network = new Network(protocol);
        network.grant([ann, ben], ["tree"]);
        const { id } = network.submit("a", [0, 1]);
        if (isBefore) network.approve(id);
        network.grant([ben], own);
        if (!isBefore) network.approve(id);
        assert.deepEqual(network.vote(id, 2), counts ? ["published"] : []);
      }
    });
});

describe("a grant that waives approvals", () => {
  for (const protocol of [4, 5])
    it(`refuses the builds that wait for them from version 5 on: ${protocol}`, () => {
      const network = new Network(protocol);
      network.grant([ann, ben], ["tree"]);
      network.submit("unapproved", [0, 1, 2]);
      const { id } = network.submit("approved", [0, 1]);
      network.approve(id);
      const { version } = network.state.policy;
      const grant = { publisher: ann.publicKey, name: "p", trees: ["tree"] };
      const { wire } = signPolicy(
        { group, administrator: admin.publicKey, version, ...grant },
        admin,
      );
      const outcomes = network.order([
        { author: Author(0), kind: messageKinds.policy, bytes: wire },
      ]);
      assert.equal(outcomes.includes("not-permitted"), protocol === 5);
      assert.deepEqual(network.vote(id, 2), ["published"]);
    });
});

describe("the availability votes for an update", () => {
  it("are void after a notice about its content, also those that were still on their way", () => {
    for (const isLifted of [false, true]) {
      const network = new Network();
      const { id } = network.submit("a", [0, 1]);
      const number = network.notice("a");
      if (isLifted) network.notice("a", { lifts: number });
      assert.deepEqual(network.order([0, 1, 2, 3].map((writer) => held(writer, id))), []);
      assert.deepEqual(
        network.events.map(({ type }) => type).filter((type) => type === "accepted"),
        ["accepted"],
      );
      assert.deepEqual(network.vote(id, 0, 1), []);
      assert.deepEqual(network.vote(id, 2), ["published"]);
    }
  });

  it("are void if the takedown came before the update, and is lifted while it waits", () => {
    const network = new Network();
    const lifts = network.notice("a");
    const { id } = network.submit("a", [0, 1]);
    network.notice("a", { lifts });
    assert.deepEqual(network.vote(id, 2), []);
  });

  it("stay after a notice about other content or another tree, and in version 4", () => {
    for (const [protocol, text, trees] of [
      [5, "b", []],
      [5, "a", ["two"]],
      [5, "a", ["tree/b"]],
      [4, "a", []],
    ] as const) {
      const network = new Network(protocol);
      const { id } = network.submit("a", [0, 1]);
      network.notice(text, { trees: [...trees] });
      assert.deepEqual(network.vote(id, 2), ["published"]);
    }
  });

  it("are void after a notice for their tree, or for a directory above their file", () => {
    for (const scope of ["tree", "tree/d", "tree/d/e/a"]) {
      const network = new Network();
      const { id } = network.submit("d/e/a", [0, 1]);
      network.notice("d/e/a", { trees: ["two", scope] });
      assert.deepEqual(network.vote(id, 2), [], scope);
    }
  });

  it("cost the work of recent notices once, however often a list has their content", () => {
    const network = new Network();
    for (let i = 0; i < 8; i++) {
      const lifts = network.notice("a", { trees: ["two"] });
      network.notice("a", { lifts, trees: ["two"] });
    }
    const changes = Array.from({ length: 100 }, (_, i) => put(`${i}`, "a"));
    const store = new DirectoryStore(
      (root) => network.data.get(stateKeys.node(root)),
      () => undefined,
    );
    const listing = mock.method(DirectoryStore.prototype, "listing");
    const workSince = (since: number) =>
      [...new RecentNotices(store).cover({ tree: "tree", changes }, { ...network.state, since })]
        .length;
    assert.equal(workSince(network.state.height) - workSince(network.state.height + 1), 1);
    assert.equal(listing.mock.callCount(), 2);
    listing.mock.restore();
  });

  it("are void for an import that has waited a day for its builders", () => {
    for (const isImport of [false, true]) {
      const network = new Network();
      network.grant([ann, ben], ["tree"]);
      const { id } = network.submit("a", [0, 1, 2], isImport ? { source } : {});
      assert.deepEqual(
        network.approve(id, limits.pendingUpdateMs + 1),
        isImport ? [] : ["published"],
      );
      if (isImport) assert.deepEqual(network.vote(id, 0, 1, 2), ["published"]);
    }
  });
});

describe("a stage", () => {
  const all = [0, 1, 2];
  const tree = "tree~s0000000";

  it("ends at the lift of any notice with very deep paths in its tree, from version 6 on", () => {
    for (const [protocol, depth, stages] of [
      [6, 64, 1],
      [6, 65, 0],
      [5, 65, 1],
    ] as const) {
      const network = new Network(protocol);
      network.grant([ben], ["tree"]);
      network.submit("a", all, { tree }, ben);
      const trees = [`tree${"/d".repeat(depth)}`];
      network.notice("a", { trees, lifts: network.notice("a", { trees }) });
      assert.equal(network.state.stages.size, stages);
    }
  });

  it("ends if a takedown in its tree begins and is lifted while it is open", () => {
    for (const [trees, isOpenedFirst, outcome] of [
      [[], true, "expired"],
      [["two"], true, "published"],
      [["tree"], true, "expired"],
      [["tree/a"], true, "expired"],
      [["tree/docs"], true, "published"],
      [[], false, "published"],
    ] as const) {
      const network = new Network();
      const early = isOpenedFirst ? network.submit("a", all, { tree }) : undefined;
      const lifts = network.notice("other", { trees: [...trees] });
      const { link: stage } = early ?? network.submit("a", all, { tree });
      network.notice("other", { lifts, trees: [...trees] });
      assert.equal(network.submit("b", all, { stage }).outcome, outcome);
      assert.equal(network.state.stages.size, 0);
    }
  });

  it("is refused under a grant that needs approvals", () => {
    const network = new Network();
    network.grant([ann, ben], ["tree"]);
    assert.deepEqual(network.approve(network.submit("a", all, { tree }).id), ["refused"]);
  });

  it("of an import with witnesses ends a day after its first part", () => {
    for (const options of [{}, { source }]) {
      const network = new Network();
      const wait = () => network.order([held(0, group)], 0.6 * limits.pendingUpdateMs);
      const first = network.submit("a", all, { ...options, tree });
      wait();
      const second = network.submit("b", all, { ...options, tree, stage: first.link });
      wait();
      const { outcome } = network.submit("c", all, { ...options, stage: second.link });
      assert.equal(outcome, "source" in options ? "expired" : "published");
    }
  });

  it("costs nothing of a commit's budget for a list that cannot continue it", () => {
    const network = new Network();
    const { link: stage } = network.submit("a", all, { tree });
    network.submit("moved", all);
    const count = Math.ceil(limits.changesMax / limits.stageMergeChangesMax) + 1;
    const foreign = Array.from({ length: count }, (_, i) =>
      update(network, ben, [put(`${i}`, "x")], { stage }),
    );
    const outcomes = network.order(
      foreign.flatMap(({ id, message }) => [message, ...all.map((writer) => held(writer, id))]),
    );
    assert.deepEqual(new Set(outcomes), new Set(["refused"]));
  });
});
