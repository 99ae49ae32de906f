// Tier: long
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

/**
 * Coverage marks: a comment `pitfall N` marks the code that avoids a pitfall. The test that `docs/internals/pitfalls.md`
 * names for it must run that code.
 */
const root = fileURLToPath(new URL("../../..", import.meta.url));
const page = readFileSync(join(root, "docs/internals/pitfalls.md"), "utf8");
const rows = [
  ...page.matchAll(/^\| (\d+[a-z]?) \|.*\| `([^`]+)` \| `test\/([^`]+)\.ts`, "([^"]+)" \|$/gm),
].map(([, n = "", file = "", testFile = "", name = ""]) => ({ n, file, testFile, name }));

interface Range {
  readonly startOffset: number;
  readonly endOffset: number;
  readonly count: number;
}

type Scripts = readonly { readonly url: string; readonly functions: { ranges: Range[] }[] }[];

/** Runs one test, and returns how often each part of each file ran. */
async function coverageOf(testFile: string, name: string): Promise<Scripts> {
  const directory = mkdtempSync(join(tmpdir(), "smalti-marks-"));
  try {
    const pattern = name.replace(/[.*+?^${}()|[\]\\]/g, "\\$&");
    const args = [`--test-name-pattern=${pattern}`, join(root, "dist/test", `${testFile}.js`)];
    const { NODE_TEST_CONTEXT: _, ...inherited } = process.env;
    const env = { ...inherited, NODE_V8_COVERAGE: directory };
    await promisify(execFile)(process.execPath, args, { env, maxBuffer: 1 << 26 });
    return readdirSync(directory).flatMap((file) => {
      const { result } = JSON.parse(readFileSync(join(directory, file), "utf8")) as {
        result: Scripts;
      };
      return result;
    });
  } finally {
    rmSync(directory, { recursive: true });
  }
}

const coverageByTest = new Map<string, Promise<Scripts>>();

/** How often the code at `offset` of a compiled file ran, in the test that a row names. */
async function countAt({ testFile, name, file }: (typeof rows)[number], offset: number) {
  const running = coverageByTest.get(name) ?? coverageOf(testFile, name);
  coverageByTest.set(name, running);
  // Several processes may have loaded the file.
  const scripts = (await running).filter(({ url }) => url.endsWith(`/dist/src/${file}`));
  const counts = scripts.map(({ functions }) => {
    const ranges = functions.flatMap((covered) => covered.ranges);
    const around = ranges.filter(
      (range) => range.startOffset <= offset && offset < range.endOffset,
    );
    around.sort((a, b) => a.endOffset - a.startOffset - (b.endOffset - b.startOffset));
    return around[0]?.count ?? 0;
  });
  return Math.max(0, ...counts);
}

/** Offsets of the code that follows each comment with the mark. */
function marked(text: string, n: string): number[] {
  const comments = text.matchAll(/\/\*\*[\s\S]*?\*\/\s*|(?:^[ \t]*\/\/.*\n)+\s*/gm);
  const isMark = new RegExp(`\\bpitfalls? (?:\\d+[a-z]?, )*${n}\\b`);
  return [...comments].flatMap(({ 0: comment, index }) =>
    isMark.test(comment.replaceAll(/\s*\n\s*(\*|\/\/)\s*/g, " ")) ? [index + comment.length] : [],
  );
}

describe("the test of each pitfall runs the code that avoids it", { concurrency: 2 }, () => {
  assert.ok(rows.length > 20);
  for (const row of rows)
    test(`pitfall ${row.n}: ${row.name}`, async () => {
      const file = row.file.replace(/\.ts$/, ".js");
      const marks = marked(readFileSync(join(root, "dist/src", file), "utf8"), row.n);
      assert.ok(marks.length > 0, `no comment in ${row.file} says "pitfall ${row.n}"`);
      const counts = await Promise.all(marks.map((at) => countAt({ ...row, file }, at)));
      assert.ok(Math.max(...counts) > 0, `${row.file}: the marked code did not run`);
    });
});
