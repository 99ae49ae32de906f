// Tier: ci
// Random publishes, takedowns and accidents around an export whose hook copies the web root. The copy never loses a
// file that the tree still has, and equals the tree after every export that succeeds.
import assert from "node:assert/strict";
import { existsSync, mkdirSync, readdirSync, rmSync } from "node:fs";
import { describe, test } from "node:test";
import * as fc from "fast-check";
import { exportWebRoot } from "../../../src/index.ts";
import { readTexts, useSoleWriter } from "../../support/hosts/sole-writer.ts";
import { serveFor } from "../../support/http/local-server.ts";
import { draws } from "../../support/scope.ts";
import { seedOf } from "../../support/seed.ts";

const stepOf = fc.record({
  change: fc.constantFrom("none", "none", "publish", "takedown"),
  accident: fc.constantFrom("none", "none", "none", "file", "files", "directory", "records"),
  fault: fc.constantFrom("none", "hook", "server"),
  usesLink: fc.boolean(),
});

describe("the copy that the hook of an export makes", () => {
  const { at, net, open, publish } = useSoleWriter();

  test("loses only what is taken down", async (t) => {
    const steps = await fc.sample(stepOf, {
      numRuns: draws(20, 40, 300),
      seed: seedOf("hook walk"),
    });
    const [tree, copy] = [at("www", "tree"), at("copy")];
    const dead = await serveFor(t, (_, response) => void response.destroy());
    const { group } = await net().host("w0").status();
    const files: Record<string, string> = {};
    const add = async (name: string) => {
      files[name] = name;
      await publish("tree", files);
    };
    const anyName = (i: number): string => Object.keys(files)[i % Object.keys(files).length] ?? "";
    const accidents = {
      none: () => undefined,
      file: (i: number) => rmSync(`${tree}/${anyName(i)}`, { force: true }),
      files: () => {
        for (const name of existsSync(tree) ? readdirSync(tree) : []) rmSync(`${tree}/${name}`);
      },
      directory: () => rmSync(tree, { recursive: true, force: true }),
      records: () => rmSync(at("state", "exports"), { recursive: true, force: true }),
    };
    mkdirSync(copy);
    for (const name of ["a", "b"]) await add(name);
    let copies = 0;
    for (const [i, { change, accident, fault, usesLink }] of steps.entries()) {
      const before = readTexts(copy);
      if (change !== "none") await add(`f${i}`);
      if (change === "takedown") {
        await net().must("takedown", `tree/${anyName(i)}`, "--reason", "test");
        delete files[anyName(i)];
      }
      accidents[accident](i);
      const server = fault === "server" ? dead : net().host("w0").http;
      const isDone = await exportWebRoot({
        ...(usesLink ? { link: `${server}/tree/#smalti=${group}` } : open(server)),
        directory: at("www"),
        stateDirectory: at("state"),
        hook: fault === "hook" ? "false" : `rm -r ${copy} && cp -r ${tree} ${copy}`,
      }).then(Boolean, () => false);
      const [after, story] = [readTexts(copy), JSON.stringify(steps.slice(0, i + 1).slice(-6))];
      assert.deepEqual(
        Object.keys(before).filter((name) => files[name] && !after[name]),
        [],
        story,
      );
      assert.ok(isDone || fault !== "none", story);
      if (isDone) assert.deepEqual(after, files, story);
      copies += Number(isDone);
    }
    assert.ok(copies > steps.length / 10);
  });
});
