// Tier: ci
// A repository changes between imports, dry runs, interrupted fetches and damage to the cache. An import must publish its
// references, its default branch and their objects, and no object that none of the imports has needed.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import {
  chmodSync,
  globSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { test } from "node:test";
import * as fc from "fast-check";
import { openSource } from "../../../src/app/shared/import/index.ts";
import { Upstream } from "../../support/http/upstream.ts";
import { draws } from "../../support/scope.ts";
import { seedOf } from "../../support/seed.ts";
import { needTools } from "../../support/tools.ts";

const linesOf = (text: string): string[] => text.split("\n").filter(Boolean);

class Story {
  readonly #source: string;
  readonly #staging: string;
  readonly #url: string;
  /** The objects that the references had at some import. */
  #needed = new Set<string>();
  /** Path → content, of the packs and indices in the tree. */
  #published = new Map<string, string>();
  #count = 0;

  constructor(work: string, url: string) {
    [this.#source, this.#staging, this.#url] = [join(work, "source"), join(work, "staging"), url];
    execFileSync("git", ["init", "-q", "-b", "trunk", this.#source]);
    this.commit();
  }

  #git(args: string, input?: Buffer): string {
    const all = ["-C", this.#source, "-c", "user.name=t", "-c", "user.email=t@example.invalid"];
    return execFileSync("git", [...all, ...args.split(" ")], { input, encoding: "utf8" });
  }

  /** The versions are similar, so that one is sent as a delta of another. */
  #edit(): void {
    writeFileSync(join(this.#source, "file"), `${"line\n".repeat(500)}${this.#count++}\n`);
    this.#git("add file");
  }

  commit(flags = ""): void {
    this.#edit();
    this.#git(`commit -q -m text${flags}`);
  }

  amend(): void {
    this.commit(" --amend");
  }

  stash(): void {
    this.#edit();
    this.#git("stash -q");
  }

  branch(): void {
    this.#git("switch -q -C side");
    this.commit();
    this.#git("switch -q -");
  }

  deleteBranch(): void {
    this.#git("update-ref -d refs/heads/side");
  }

  rename(): void {
    this.#git(`branch -m trunk${this.#count++}`);
  }

  collect(): void {
    this.#git("repack -q -a -d -b");
  }

  async dryRun(): Promise<string> {
    this.#git("update-server-info");
    const source = await openSource({ kind: "git", url: this.#url });
    return source.fetch(this.#staging, { onOmitted: assert.fail });
  }

  /** Git marks the pack that it is indexing. */
  async interrupt(): Promise<void> {
    await this.dryRun();
    for (const pack of globSync(join(this.#staging, "clone/objects/pack/*.pack")))
      for (const suffix of ["keep", "pack.temp"]) writeFileSync(pack.replace(/pack$/, suffix), "");
  }

  get files(): string[] {
    return globSync("{clone,repository}/**", { cwd: this.#staging, withFileTypes: true })
      .filter((entry) => entry.isFile() && !entry.parentPath.endsWith("hooks"))
      .map((entry) => resolve(this.#staging, entry.parentPath, entry.name))
      .sort();
  }

  /** A cleanup or a crash removes, empties or overwrites one file of the cache. */
  damage(choice: number): void {
    const { files } = this;
    const file = files[Math.floor(choice / 3) % files.length];
    if (file === undefined) return;
    chmodSync(file, 0o644);
    if (choice % 3 === 0) rmSync(file);
    else writeFileSync(file, Buffer.alloc(choice % 3 === 1 ? 0 : statSync(file).size));
  }

  async publish(): Promise<void> {
    const tree = await this.dryRun();
    const source = await openSource({ kind: "git", url: this.#url });
    const packs = (): Map<string, string> =>
      new Map(
        globSync("objects/pack/*", { cwd: tree }).map((path) => [
          path,
          readFileSync(join(tree, path), "hex"),
        ]),
      );
    const uploads = [...packs()].filter(([path, bytes]) => this.#published.get(path) !== bytes);
    if (
      await source.recheck?.(
        this.#staging,
        uploads.map(([path]) => path),
      )
    )
      await this.dryRun();
    await source.onPublished?.(this.#staging);
    this.#published = packs();
    const read = (path: string): string => readFileSync(join(tree, path), "utf8");
    const objectsIn = (indices: readonly string[]): Set<string> =>
      new Set(
        indices.flatMap(
          (path) => this.#git("show-index", readFileSync(path)).match(/\w{40}/g) ?? [],
        ),
      );
    const needed = new Set(linesOf(this.#git("rev-list --objects --no-object-names --branches")));
    this.#needed = this.#needed.union(needed);
    const listed = read("objects/info/packs").match(/pack-\w+/g) ?? [];
    const current = objectsIn(listed.map((name) => join(tree, `objects/pack/${name}.idx`)));
    for (const name of listed) this.#git(`verify-pack ${join(tree, `objects/pack/${name}.pack`)}`);
    assert.deepEqual([...needed.difference(current)], [], "objects are missing");
    const all = objectsIn(globSync(join(tree, "objects/pack/*.idx")));
    assert.deepEqual([...all.difference(this.#needed)], [], "objects have leaked");
    assert.equal(read("info/refs"), this.#git("show-ref --heads").replaceAll(" ", "\t"));
    assert.equal(read("HEAD"), `ref: ${this.#git("symbolic-ref HEAD")}`);
  }
}

const changes = [
  "commit",
  "amend",
  "stash",
  "branch",
  "deleteBranch",
  "rename",
  "collect",
] as const;
const round = fc.tuple(
  fc.array(fc.constantFrom(...changes), { minLength: 2, maxLength: 4 }),
  fc.constantFrom("publish", "dryRun", "interrupt"),
  // Which file to damage, and how. The source then stays as it is for one import.
  fc.option(fc.noBias(fc.nat()), { freq: 2 }),
);

for (const protocol of ["smart", "dumb"])
  test(`an import by the ${protocol} protocol publishes exactly what references need`, async (t) => {
    needTools("git");
    const base = mkdtempSync(join(tmpdir(), "smalti-git-model-"));
    const upstream = await Upstream.open(base);
    t.after(() => upstream.close().finally(() => rmSync(base, { recursive: true })));
    const stories = await fc.sample(fc.array(round, { minLength: 8, maxLength: 8 }), {
      numRuns: draws(1, 2, 40),
      seed: seedOf("git model"),
    });
    for (const rounds of stories) {
      const work = mkdtempSync(join(base, "story-"));
      const root = protocol === "dumb" ? upstream.url + work.slice(base.length) : work;
      const story = new Story(work, `${root}/source/.git`);
      for (const [steps, last, damage] of rounds) {
        for (const step of [...steps, last]) await story[step]();
        if (damage === null) continue;
        story.damage(damage);
        await story.publish();
      }
      await story.publish();
    }
  });

test("damage to any one file of the cache does not reach the tree", async (t) => {
  needTools("git");
  const work = mkdtempSync(join(tmpdir(), "smalti-git-model-"));
  t.after(() => rmSync(work, { recursive: true }));
  const story = new Story(work, join(work, "source"));
  await story.publish();
  for (let choice = 0; choice < 3 * story.files.length; choice += draws(7, 4, 1)) {
    // With two packs, one can be lost while the references still lead to commits.
    if (globSync(join(work, "staging/clone/objects/pack/*.pack")).length < 2) {
      story.commit();
      await story.publish();
    }
    story.damage(choice);
    await story.publish();
  }
});
