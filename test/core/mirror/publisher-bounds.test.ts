// Tier: quick
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import * as fc from "fast-check";
import {
  Author,
  type Digest,
  type Height,
  limits,
  type PublicKey,
} from "../../../src/core/base/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import {
  applyChanges,
  type Change,
  DirectoryStore,
  decodeChanges,
  decodeState,
  encodeChanges,
  encodeState,
  genesisState,
  type Leaf,
  type MirrorState,
  type PendingUpdate,
} from "../../../src/core/mirror/index.ts";
import { decideAdmission } from "../../../src/core/mirror/update/admission.ts";
import { changePolicy, withApproval } from "../../../src/core/mirror/update/policy.ts";
import { fakeSigner } from "../../support/consensus/dag-world.ts";
import { tier } from "../../support/scope.ts";

const leaf: Leaf = {
  kind: "file",
  digest: sha256(Buffer.from("x")),
  size: 1,
  executable: false,
};

function listOf(paths: readonly string[], change: Partial<Change> = {}): Uint8Array {
  const changes = paths.map((path) => ({ path, leaf, expect: "absent" as const, ...change }));
  return encodeChanges({ tree: "t", baseHeight: 0, changes });
}

function codeOf(list: Uint8Array): string {
  const read = decodeChanges(list);
  return read.ok ? "ok" : read.error.code;
}

const count = (n: number, path: (i: string) => string): string[] =>
  Array.from({ length: n }, (_, i) => path(i.toString(36)));

describe("the cost of a change list is bounded by its length", () => {
  const deep = Array(120).fill("a").join("/");

  test("a list of many deep paths is refused, and one of a few is accepted", () => {
    assert.equal(codeOf(listOf(count(2000, (i) => `${i}/${deep}/x`))), "TOO_DENSE");
    assert.equal(codeOf(listOf(count(2, (i) => `${i}/${deep}/x`))), "ok");
    assert.equal(
      codeOf(listOf(count(2000, (i) => `${deep}/${i}`))),
      "ok",
      "all paths share their directories",
    );
  });

  test("the usual layouts of trees are accepted", tier("ci"), () => {
    const layouts: readonly ((i: string) => string)[] = [
      (i) => `usr/share/doc/package-${i}/copyright`,
      (i) => `org/example/group/artifact-${i}/1.0.${i}/artifact-${i}-1.0.${i}.jar`,
      (i) => `${sha256(Buffer.from(i)).replace(/^(..)(..)(..)/, "$1/$2/$3/")}`,
      (i) => `node_modules/p${i}/node_modules/q/lib/index.js`,
      (i) => i,
    ];
    for (const layout of layouts) assert.equal(codeOf(listOf(count(20_000, layout))), "ok");
  });

  test("a list of many deletions that name no old file is refused", () => {
    const nothing = { leaf: undefined, expect: "anything" } as const;
    assert.equal(
      codeOf(
        listOf(
          count(20_000, (i) => i),
          nothing,
        ),
      ),
      "TOO_DENSE",
    );
    assert.equal(
      codeOf(
        listOf(
          count(60, (i) => i),
          nothing,
        ),
      ),
      "ok",
    );
    const seen = { leaf: undefined, expect: sha256(Buffer.from("seen")) } as const;
    assert.equal(
      codeOf(
        listOf(
          count(20_000, (i) => i),
          seen,
        ),
      ),
      "ok",
      "deletions that name the old file are accepted",
    );
  });

  test("property: an accepted list makes no more nodes than its length allows", async () => {
    const name = fc.constantFrom("a", "b", "c", "dd", "e-e");
    const path = fc.array(name, { minLength: 1, maxLength: 100 }).map((names) => names.join("/"));
    await fc.assert(
      fc.property(fc.uniqueArray(path, { minLength: 1, maxLength: 300 }), (paths) => {
        const list = listOf(paths, { expect: "anything" });
        const read = decodeChanges(list);
        if (!read.ok) return read.error.code === "TOO_DENSE";
        const nodes = new Map<Digest, Uint8Array>();
        let made = 0;
        const store = new DirectoryStore(
          (root) => nodes.get(root),
          (root, node) => {
            made++;
            nodes.set(root, node);
          },
        );
        applyChanges(store, undefined, read.value.changes);
        const directories = 257 + list.length / limits.bytesPerDirectoryMin;
        return made <= directories + (2 * paths.length) / limits.nodeEntriesMax + 16;
      }),
    );
  });

  test(
    "80 000 conflicts are found in one pass, and a hundred of them are reported",
    tier("ci"),
    () => {
      const store = new DirectoryStore(
        () => undefined,
        () => undefined,
      );
      const paths = count(80_000, (i) => `d/${i}`);
      const read = decodeChanges(listOf(paths, { expect: sha256(Buffer.from("other")) }));
      assert.ok(read.ok);
      // Comparing each with each would take 3.2 billion comparisons, and the test would not end.
      const applied = applyChanges(store, undefined, read.value.changes);
      assert.equal(applied.kind, "conflict");
      assert.equal(applied.kind === "conflict" && applied.paths.length, limits.conflictPathsMax);
    },
  );
});

describe("a publisher's share", () => {
  const key = (name: string): PublicKey => fakeSigner(name).publicKey;
  const open = (publishers: readonly string[]): MirrorState["pending"] =>
    new Map(
      publishers.map((name, i): [Digest, PendingUpdate] => {
        const id = sha256(Buffer.from(`${name} ${i}`));
        const wire = new Uint8Array(1);
        return [
          id,
          {
            id,
            publisher: key(name),
            wire,
            acceptedMs: i,
            heldBy: new Set(),
            approvedBy: new Set(),
          },
        ];
      }),
    );
  const of = (name: string, n: number): string[] => Array<string>(n).fill(name);

  test("a publisher with a full share is refused, and others are not", () => {
    const pending = open(of("greedy", limits.pendingPerPublisherMax));
    assert.deepEqual(decideAdmission(key("greedy"), [...pending.values()]), { isAdmitted: false });
    assert.deepEqual(decideAdmission(key("alice"), [...pending.values()]), { isAdmitted: true });
  });

  test("if the quota is full, the busiest publisher's newest update is evicted", () => {
    const many = Array.from({ length: 16 }, (_, i) => of(`greedy ${i}`, 256)).flat();
    const pending = open(many);
    assert.equal(pending.size, limits.pendingUpdatesMax);
    const { isAdmitted, evicted } = decideAdmission(key("alice"), [...pending.values()]);
    assert.ok(isAdmitted && evicted !== undefined);
    assert.equal(
      evicted.acceptedMs,
      255,
      "the newest update of the first publisher that has the most",
    );
    const fair = open(Array.from({ length: limits.pendingUpdatesMax }, (_, i) => `p${i}`));
    assert.deepEqual(
      decideAdmission(key("p7"), [...fair.values()]),
      { isAdmitted: false },
      "nobody is the busiest",
    );
    assert.deepEqual(decideAdmission(key("alice"), [...fair.values()]), { isAdmitted: false });
  });
});

describe("the replicated state", () => {
  const administrator = fakeSigner("admin").publicKey;
  const publisherOf = (i: number, trees: number) => ({
    key: sha256(Buffer.from(`key ${i}`)) as unknown as PublicKey,
    name: `publisher ${i}`,
    trees: Array.from({ length: trees }, (_, j) => `tree-${i}-${j}*`),
  });

  test("a policy with the longest paths in any script can be decoded", tier("ci"), () => {
    const trees = Array.from({ length: limits.grantsMax }, () => `t/${"漢".repeat(198)}`);
    const publishers = Array.from({ length: limits.grantsTotalMax / limits.grantsMax }, (_, i) => ({
      ...publisherOf(i, 0),
      trees,
    }));
    const state = genesisState({
      policy: { version: 1, administrators: [administrator], publishers },
      commit: sha256(Buffer.from("genesis")),
      timeMs: 1,
    });
    const read = decodeState(encodeState(state));
    assert.ok(read.ok, read.ok ? "" : read.error.detail);
  });

  test("approvals of an update stay bounded, however often its approvers change", () => {
    const signers = Array.from({ length: 3 * limits.approversMax }, (_, i) => publisherOf(i, 1));
    const [author = assert.fail(), ...others] = signers;
    let approvedBy: ReadonlySet<PublicKey> = new Set([author.key]);
    for (let i = 0; i < others.length; i += limits.approversMax - 1) {
      const group = others.slice(i, i + limits.approversMax - 1);
      const of = [author.key, ...group.map(({ key: by }) => by)];
      const publishers = signers.map((one) => ({ ...one, approval: { needs: of.length, of } }));
      const policy = { version: i, administrators: [administrator], publishers };
      for (const { key: approver } of group)
        approvedBy = withApproval(
          policy,
          { publisher: author.key, approvedBy },
          { approver, at: { protocol: 1, tsMs: 1 } },
        );
      for (const { key: by } of group) assert.ok(approvedBy.has(by));
      assert.ok(approvedBy.size <= limits.approversMax + 1);
    }
  });

  test("the largest state within the limits decodes to itself", tier("ci"), () => {
    const each = Math.floor(limits.grantsTotalMax / limits.publishersMax);
    const publishers = Array.from({ length: limits.publishersMax }, (_, i) => publisherOf(i, each));
    const state = genesisState({
      policy: { version: 1, administrators: [administrator], publishers },
      commit: sha256(Buffer.from("genesis")),
      timeMs: 1,
    });
    const heldBy = new Set(Array.from({ length: limits.committeeWritersMax }, (_, i) => Author(i)));
    const pending = new Map(
      Array.from({ length: limits.pendingUpdatesMax }, (_, i): [Digest, PendingUpdate] => {
        const id = sha256(Buffer.from(`${i}`));
        const wire = new Uint8Array(300);
        return [
          id,
          {
            id,
            publisher: administrator,
            wire,
            acceptedMs: i,
            heldBy,
            approvedBy: new Set([administrator]),
          },
        ];
      }),
    );
    const full = { ...state, height: 7 as Height, pending };
    const read = decodeState(encodeState(full));
    assert.ok(read.ok, read.ok ? "" : read.error.detail);
    assert.deepEqual(read.value, full);
  });

  test("a grant above the total limit is refused", () => {
    const publishers = Array.from({ length: 256 }, (_, i) => publisherOf(i, limits.grantsMax));
    const policy = { version: 1, administrators: [administrator], publishers };
    const record = {
      group: sha256(Buffer.from("group")),
      administrator,
      version: 1,
      publisher: key("new"),
      name: "new",
      trees: ["one"],
    };
    const changed = changePolicy(policy, record);
    assert.equal(changed.ok ? "" : changed.error.detail, "too many grants");
    assert.ok(changePolicy({ ...policy, publishers: publishers.slice(1) }, record).ok);
  });

  const key = (name: string): PublicKey => fakeSigner(name).publicKey;
});
