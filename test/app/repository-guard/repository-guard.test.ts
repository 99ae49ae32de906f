// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  isOutdatedClient,
  RepositoryGuard,
  RepositorySearch,
} from "../../../src/app/host/repository-guard/index.ts";
import { uploadEndpoint } from "../../../src/app/shared/api/index.ts";
import {
  formatNames,
  guardPath,
  isManagedPath,
} from "../../../src/app/shared/repository-layout/index.ts";
import { Height, Prng, type Result } from "../../../src/core/base/index.ts";
import { stagingTreeName, type TakedownRecord } from "../../../src/core/mirror/index.ts";
import { treesInMemory } from "../../support/trees-in-memory.ts";

test("only a client that names its checks is up to date", () => {
  const requests = [
    uploadEndpoint.headers ?? {},
    { "smalti-checks": "2" },
    {},
    { "smalti-checks": "x" },
  ];
  assert.deepEqual(requests.map(isOutdatedClient), [false, false, true, true]);
});

type Deps = ConstructorParameters<typeof RepositoryGuard>[0];

async function guardOver(paths: readonly string[], files: Partial<Deps["files"]> = {}) {
  const { store, rootOf } = treesInMemory();
  const trees = await rootOf(paths.map((path) => [path, ""]));
  return new RepositoryGuard({
    archive: { directories: store, heights: () => [{ height: 5, trees }] },
    // Execution is ahead of the store.
    role: { state: { height: Height(7) } },
    files: { ready: async () => true, find: () => [], ...files },
    search: new RepositorySearch(),
  });
}

const listOf = (paths: readonly string[], { tree = "t", baseHeight = 5 } = {}) => ({
  tree,
  baseHeight,
  changes: paths.map((path) => ({ path, leaf: undefined, expect: "anything" as const })),
});

test("a list is refused exactly if a guarded repository is the innermost that manages one of its paths", async () => {
  const random = new Prng(1);
  const pick = <T>(all: readonly T[]): T => all[random.below(all.length)] ?? assert.fail();
  const directory = (): string =>
    Array.from({ length: random.below(3) }, () => `${pick(["a", "b", "pool"])}/`).join("");
  const files = ["notes", "pool/p/p.deb", "n/index.json", "x.rpm", ".removed/p", guardPath];
  let refusals = 0;
  for (let round = 0; round < 400; round++) {
    const repositories = new Map(
      [true, true, false].map((isGuarded) => [
        directory(),
        { isGuarded, format: pick(formatNames) },
      ]),
    );
    const guard = await guardOver([
      `other/${guardPath}`,
      ...[...repositories].flatMap(([at, { isGuarded, format }]) =>
        [`.smalti-packages/${format}`, ...(isGuarded ? [guardPath] : [])].map(
          (one) => `t/${at}${one}`,
        ),
      ),
    ]);
    const paths = Array.from({ length: 1 + random.below(3) }, () => directory() + pick(files));
    const tree = pick(["t", stagingTreeName("t", "0000000")]);
    const refusal = await guard.updateRefusal({}, listOf(paths, { tree }));
    const isManaged = paths.some((path) => {
      const [[, owner] = ["", undefined]] = [...repositories]
        .filter(
          ([one, { format }]) =>
            path.startsWith(one) && isManagedPath(path.slice(one.length), [format]),
        )
        .sort(([a], [b]) => b.length - a.length);
      return owner?.isGuarded;
    });
    assert.equal(refusal !== undefined, isManaged, JSON.stringify([[...repositories], paths]));
    refusals += Number(isManaged);
  }
  assert.ok(refusals > 40 && refusals < 360, `${refusals} refusals`);
});

const codeOf = (refusal?: Result<never>) => (refusal?.ok === false ? refusal.error.code : "none");

test("a writer that is behind takes no change that a repository could manage", async () => {
  const guard = await guardOver(["t/notes"]);
  const codes = ["notes", "pool/p/p.deb"].map(async (path) =>
    codeOf(await guard.updateRefusal({}, listOf([path], { baseHeight: 6 }))),
  );
  assert.deepEqual(await Promise.all(codes), ["none", "BUSY"]);
});

test("a notice is refused if a repository in its scope could have an unknown copy", async () => {
  const copy = { path: "other/copy", size: 0, from: 1, until: null };
  for (const [files, tree, code] of [
    [{}, "t", "none"],
    [{ ready: async () => false }, "t", "CLIENT_TOO_OLD"],
    [{ ready: async () => false }, "other", "none"],
    [{ find: () => Array(10).fill(copy) }, "t", "CLIENT_TOO_OLD"],
  ] as const) {
    const guard = await guardOver([`t/sub/${guardPath}`, "other/copy"], files);
    const record = { lifts: 0, trees: [tree], path: "", content: "" } as unknown as TakedownRecord;
    assert.equal(codeOf(await guard.noticeRefusal(record)), code);
  }
});

test("many requests search a tree once", async (t) => {
  const { store, rootOf } = treesInMemory();
  const root = (await rootOf([["a/b/c", ""]])) ?? assert.fail();
  const [search, count] = [new RepositorySearch(), t.mock.method(store, "count")];
  await Promise.all(Array.from({ length: 50 }, () => search.find(store, root)));
  assert.equal(count.mock.callCount(), 3);
});
