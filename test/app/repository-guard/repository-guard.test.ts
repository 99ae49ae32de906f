// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { isOutdatedClient, RepositoryGuard } from "../../../src/app/host/repository-guard/index.ts";
import { uploadEndpoint } from "../../../src/app/shared/api/index.ts";
import {
  possibleRepositories,
  settingsPath,
} from "../../../src/app/shared/repository-layout/index.ts";
import { Prng } from "../../../src/core/base/index.ts";
import { stagingTreeName } from "../../../src/core/mirror/index.ts";
import { treesInMemory } from "../../support/trees-in-memory.ts";

test("only a client that names its checks is up to date", () => {
  const { searchParams } = new URL(uploadEndpoint.url({ check: 1 }), "http://host");
  const queries = [Object.fromEntries(searchParams), { checks: "2" }, {}, { checks: "x" }];
  assert.deepEqual(queries.map(isOutdatedClient), [false, false, true, true]);
});

test("a list is refused exactly if a repository with settings manages one of its paths", async () => {
  const random = new Prng(1);
  const pick = (all: readonly string[]): string => all[random.below(all.length)] ?? "";
  const directory = (): string =>
    Array.from({ length: random.below(3) }, () => `${pick(["a", "b", "pool"])}/`).join("");
  const files = ["notes", "pool/p/p.deb", "n/index.json", "x.rpm", ".removed/p", settingsPath];
  let refusals = 0;
  for (let round = 0; round < 300; round++) {
    const { store, rootOf } = treesInMemory();
    const guarded = [directory(), directory()];
    const present = [
      ...guarded.map((one) => `t/${one}${settingsPath}`),
      `t/${directory()}.smalti-packages/apt`,
      `other/${directory()}${settingsPath}`,
    ];
    const trees = await rootOf(present.map((path) => [path, ""]));
    const guard = new RepositoryGuard({
      archive: { directories: store },
      role: { state: { trees } },
      files: { ready: async () => true, find: () => [] },
    });
    const paths = Array.from({ length: 1 + random.below(3) }, () => directory() + pick(files));
    const changes = paths.map((path) => ({ path, leaf: undefined, expect: "anything" as const }));
    const tree = pick(["t", stagingTreeName("t", "0000000")]);
    const refusal = await guard.updateRefusal({}, { tree, baseHeight: 0, changes });
    const isManaged = paths
      .flatMap((path) => [...possibleRepositories(path)])
      .some((one) => guarded.includes(one.directory && `${one.directory}/`));
    assert.equal(refusal !== undefined, isManaged, JSON.stringify({ guarded, paths }));
    refusals += Number(isManaged);
  }
  assert.ok(refusals > 50 && refusals < 250, `${refusals} refusals`);
});
