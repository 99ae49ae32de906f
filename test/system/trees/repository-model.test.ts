// Tier: ci
// Random sequences of all edits. The model is the set of entries, and the bytes that each version has had.
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import * as update from "../../../src/app/client/update/index.ts";
import { sessionOf } from "../../../src/app/client/update/publish-directory.ts";
import { codeOf, Prng } from "../../../src/core/base/index.ts";
import { loadKeyFile } from "../../../src/io/files/index.ts";
import { put } from "../../support/clients/ecosystem.ts";
import { listedPackages } from "../../support/clients/listed-packages.ts";
import { debOf, npmOf, wheelOf } from "../../support/clients/package-files.ts";
import { readTexts, useSoleWriter } from "../../support/hosts/sole-writer.ts";
import { draws } from "../../support/scope.ts";

const builders = {
  deb: (version: string, build: string) =>
    ["p.deb", debOf("deb", version, { marker: build })] as const,
  npm: (version: string, build: string) => ["p.tgz", npmOf("npm", version, { build })] as const,
  py: (version: string, build: string) =>
    [`py-${version}-py3-none-any.whl`, wheelOf("py", version, `Summary: ${build}\n`)] as const,
};
const suites = ["stable", "testing"];
const versions = ["1.0.0", "2.0.0", "10.0.0"];

/** `SUITE NAME VERSION` → its build. npm and Python have the suite `-`. */
type Entries = Map<string, string>;

describe("any sequence of edits", () => {
  const { at, net, open } = useSoleWriter();

  async function walk(seed: number): Promise<void> {
    const [random, tree, { trust, client }] = [new Prng(seed), `t${seed}`, open()];
    const pick = <T>(all: readonly T[]): T => all[random.below(all.length)] ?? assert.fail();
    const options = {
      trust,
      signer: (await loadKeyFile(net().testnet.publisherKey)).signer,
      onWarning: () => undefined,
    };
    const send = (one: update.TreeUpdate) => update.updateTree(sessionOf(options), one);
    let entries: Entries = new Map();
    const ever: Entries = new Map();
    const past: [height: number, entries: Entries][] = [];
    const matching = (prefix: string): string[] =>
      [...entries.keys()]
        .filter((key) => new RegExp(`^${prefix}`).test(key))
        .sort((a, b) => b.localeCompare(a, "en", { numeric: true }));
    /** Returns the code with which the edit must fail. */
    const enter = (key: string, build: string): string | undefined => {
      if ((ever.get(key) ?? build) !== build) return "VERSION_EXISTS";
      for (const map of [ever, entries]) map.set(key, build);
      return undefined;
    };
    const drop = (keys: readonly string[]): string | undefined => {
      for (const key of keys) entries.delete(key);
      return keys.length === 0 ? "NOT_FOUND" : undefined;
    };
    type Step = readonly [what: string, expected: string | undefined, run: () => Promise<unknown>];
    const add = async (): Promise<Step> => {
      const [name, version, build, suite] = [
        pick(["deb", "deb", "npm", "py"] as const),
        pick(versions),
        pick(["a", "a", "b"]),
        pick(suites),
      ];
      const [file, bytes] = builders[name](version, build);
      await put(at("in", file), bytes);
      const key = `${name === "deb" ? suite : "-"} ${name} ${version}`;
      return [
        `add ${key} ${build}`,
        enter(key, build),
        () => update.addPackages([at("in", file)], tree, { ...options, suite }),
      ];
    };
    const steps: (() => Step | Promise<Step>)[] = [
      add,
      add,
      add,
      add,
      () => {
        const [from = "", to = ""] = random.chance(0.5) ? suites : suites.toReversed();
        const [key] = matching(`${from} `);
        const expected =
          key === undefined ? "NOT_FOUND" : enter(key.replace(from, to), entries.get(key) ?? "");
        return [
          `promote ${from}`,
          expected,
          () => update.promotePackages(tree, { ...options, from, to, packages: ["deb"] }),
        ];
      },
      () => {
        const [name, version, suite] = [
          pick(["deb", "npm", "py"]),
          pick(versions),
          random.chance(0.3) ? pick(suites) : undefined,
        ];
        const expected = drop(matching(`${suite ?? "\\S+"} ${name} ${version}`));
        return [
          `remove ${suite} ${name} ${version}`,
          expected,
          () =>
            update.removePackages(tree, { ...options, suite, packages: [`${name}=${version}`] }),
        ];
      },
      () => {
        const keep = pick([1, 2]);
        for (const group of ["stable", "testing", "- py"]) drop(matching(group).slice(keep));
        const packages = ["deb", "py"].filter((name) => matching(`\\S+ ${name}`).length > 0);
        return [
          `prune ${keep}`,
          undefined,
          async () =>
            packages.length > 0 && update.prunePackages(tree, { ...options, keep, packages }),
        ];
      },
      () => {
        const [name, path] = pick([
          ["deb", "pool"],
          ["npm", "npm"],
          ["py", "files/py"],
        ] as const);
        const expected = drop(matching(`\\S+ ${name}`));
        return [
          `rm ${path}`,
          expected,
          () => send(update.removalUpdate([`${tree}/${path}`], { maxDelete: 1 })),
        ];
      },
      () => {
        const [height, old] = pick(past);
        entries = new Map(old);
        return [
          `rollback ${height}`,
          undefined,
          () => send(update.rollbackUpdate(tree, `${height}`, { maxDelete: 1 })),
        ];
      },
      () => {
        const expected = matching("- py 1.0").length > 0 ? undefined : "NOT_FOUND";
        return [
          "yank",
          expected,
          () => update.yankRelease(tree, { ...options, release: "py==1.0" }),
        ];
      },
      () => [
        "set",
        undefined,
        () => update.configureRepository(tree, { label: pick(["a", "b"]) }, options),
      ],
      () => {
        const expected = matching("stable").length > 0 ? "USAGE" : undefined;
        const copy = update.copyUpdate(`${tree}/dists/stable`, `${tree}/dists/other`, {});
        return ["cp", expected, async () => expected && send(copy)];
      },
    ];
    const story: string[] = [];
    for (let i = 0; i < 40; i++) {
      const [what, expected, run] = await (i === 0 ? add : pick(steps))();
      story.push(what);
      const because = `seed ${seed}: ${story.join("; ")}`;
      assert.equal(await run().then(() => undefined, codeOf), expected, because);
      const rows = await update.listPackages(client, tree);
      const listed = rows.map(({ suite, name, version }) => `${suite ?? "-"} ${name} ${version}`);
      assert.deepEqual(listed.sort(), [...entries.keys()].sort(), because);
      const files = await update.openRepository(client, tree);
      assert.equal((await listedPackages(files)).length, entries.size, because);
      past.push([files.place.head?.height ?? 0, new Map(entries)]);
    }
    await net().must(
      "export",
      at(`www${seed}`),
      "--tree",
      tree,
      "--external",
      "https://example.org",
    );
    const exported = Object.keys(readTexts(at(`www${seed}`, tree))).filter((path) =>
      /^[^.].*\.(deb|tgz|whl)$/.test(path),
    );
    const paths = new Set((await update.listPackages(client, tree)).map(({ path }) => path));
    assert.deepEqual(exported.sort(), [...paths].sort(), `seed ${seed}: ${story.join("; ")}`);
  }

  /** What a rollback must bring back: the entries, the records of removals, and the fields of each suite. */
  async function stateOf(tree: string) {
    const files = await update.openRepository(open().client, tree);
    const paths = [...(await files.leaves("")).keys()];
    const fields = new Map<string, string>();
    for (const path of paths.filter((one) => one.endsWith("/Release")))
      fields.set(
        path,
        String(await files.read(path))
          .match(/^(Origin|Label|Suite|Architectures):.*/gm)
          ?.join() ?? "",
      );
    const records = paths.filter((path) => path.startsWith(".removed/"));
    return {
      height: files.place.head?.height,
      listed: await listedPackages(files),
      records,
      fields,
    };
  }

  test("can be rolled back, also past the removal of suites and of the repository", async () => {
    const random = new Prng(1);
    const pick = <T>(all: readonly T[]): T => all[random.below(all.length)] ?? assert.fail();
    const options = {
      trust: open().trust,
      signer: (await loadKeyFile(net().testnet.publisherKey)).signer,
      onWarning: () => undefined,
    };
    const send = (one: update.TreeUpdate) => update.updateTree(sessionOf(options), one);
    const add = async (name: "deb" | "npm"): Promise<unknown> => {
      const [file, bytes] = builders[name](pick(versions), "a");
      await put(at("back", file), bytes);
      return update.addPackages([at("back", file)], "back", {
        ...options,
        suite: pick(suites),
        label: `${random.below(99)}`,
      });
    };
    const remove = (path: string) => send(update.removalUpdate([path], { maxDelete: 1 }));
    const steps = [
      () => add("deb"),
      () => add("deb"),
      () => add("npm"),
      () => update.removePackages("back", { ...options, packages: [pick(["deb", "npm"])] }),
      () => remove(`back/dists/${pick(suites)}`),
      () => remove("back").then(() => add("npm")),
      () => remove("back"),
    ];
    await add("deb");
    const past = [await stateOf("back")];
    for (let i = 0; i < draws(10, 40, 1000); i++) {
      for (let n = 0; n < 2; n++) {
        await pick(steps)().catch((error) => assert.equal(codeOf(error), "NOT_FOUND", error));
        past.push(await stateOf("back"));
      }
      const [old, before] = [
        pick(past.filter(({ listed }) => listed.length > 0)),
        await stateOf("back"),
      ];
      const part = `back/${pick(["dists/stable", "npm/index.json", "pool"])}`;
      await send(update.rollbackUpdate(part, `${old.height}`, { maxDelete: 1 })).catch((error) =>
        assert.equal(codeOf(error), "NOT_FOUND", error),
      );
      // Whatever is listed must be served.
      await stateOf("back");
      await send(update.rollbackUpdate("back", `${old.height}`, { maxDelete: 1 }));
      const now = await stateOf("back");
      assert.deepEqual(now.listed, old.listed, `round ${i}`);
      assert.deepEqual(
        old.records.filter((path) => !now.records.includes(path)),
        [],
        `round ${i}`,
      );
      for (const [path, fields] of old.fields)
        assert.equal(
          now.fields.get(path),
          before.fields.get(path) ?? fields,
          `round ${i}: ${path}`,
        );
    }
  });

  test("is refused, or lists only served files, also with rebuilt versions and parts of earlier states", async () => {
    const random = new Prng(2);
    const pick = <T>(all: readonly T[]): T => all[random.below(all.length)] ?? assert.fail();
    const options = {
      trust: open().trust,
      signer: (await loadKeyFile(net().testnet.publisherKey)).signer,
      onWarning: () => undefined,
    };
    const send = (one: update.TreeUpdate) => update.updateTree(sessionOf(options), one);
    const part = (): string =>
      pick([
        "",
        "/pool",
        "/pool/deb",
        "/dists",
        "/dists/stable",
        "/dists/testing",
        "/npm",
        "/npm/-",
        "/npm/index.json",
        "/files",
        "/simple",
        "/.removed",
      ]);
    const add = async (kind = pick(["deb", "deb", "npm", "py"] as const)): Promise<unknown> => {
      const [file, bytes] = builders[kind](pick(versions.slice(1)), pick(["a", "b"]));
      await put(at("any", file), bytes);
      return update.addPackages([at("any", file)], "any", { ...options, suite: pick(suites) });
    };
    // Files of a format that is not in use would be ordinary files, which nothing checks.
    const create = async (): Promise<void> => {
      for (const kind of ["deb", "npm", "py"] as const) await add(kind);
    };
    const remove = async (path: string): Promise<void> => {
      await send(update.removalUpdate([`any${path}`], { maxDelete: 1 }));
      if (path === "") await create();
    };
    await create();
    const heights = [(await stateOf("any")).height];
    const copy = (path: string, flags: update.UpdateOptions) =>
      send(
        update.copyUpdate(`any@${pick(heights)}${path}/`, `any${path}/`, {
          ...flags,
          maxDelete: 1,
        }),
      );
    const steps = [
      add,
      add,
      add,
      add,
      () => update.promotePackages("any", { ...options, from: pick(suites), to: pick(suites) }),
      () => remove(part()),
      () => remove(""),
      () => send(update.rollbackUpdate(`any${part()}`, `${pick(heights)}`, { maxDelete: 1 })),
      () => send(update.rollbackUpdate(`any${part()}`, `${pick(heights)}`, { maxDelete: 1 })),
      () => copy(part(), { delete: random.chance(0.5) }),
    ];
    for (let i = 0; i < draws(50, 250, 10_000); i++) {
      await Promise.try(pick(steps)).catch((error) =>
        assert.match(codeOf(error), /^(NOT_FOUND|USAGE|VERSION_EXISTS)$/, error),
      );
      const { height, listed } = await stateOf("any");
      // Every index is still one that smalti reads back.
      if (listed.length > 0)
        assert.equal(
          (await update.listPackages(open().client, "any")).length,
          listed.length,
          `step ${i}`,
        );
      heights.push(height);
    }
  });

  test("leaves the entries that a model has, and only served files in the indices", async () => {
    for (let seed = 1; seed <= draws(2, 3, 200); seed++) await walk(seed);
  });
});
