import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, relative } from "node:path";
import { type TestContext, test } from "node:test";
import {
  correctRules,
  LineReader,
  Selection,
  textLines,
} from "../../../src/app/client/local/index.ts";

function sourceOf(t: TestContext): string {
  const directory = mkdtempSync(join(tmpdir(), "smalti-slips-"));
  t.after(() => rmSync(directory, { recursive: true }));
  mkdirSync(join(directory, "private"));
  writeFileSync(join(directory, "private/key"), "");
  return directory;
}

/** Applies a pattern as a flag, and as a line of `.smaltiignore`. */
function check(directory: string, pattern: string, expected: { left: string[]; warnings: number }) {
  writeFileSync(join(directory, ".smaltiignore"), pattern);
  for (const usesIgnores of [false, true]) {
    let warnings = 0;
    const onWarning = () => void warnings++;
    const rules = usesIgnores
      ? []
      : correctRules([{ action: "exclude", pattern }], { directory, onWarning });
    const { excludes } = new Selection(directory, { rules, usesIgnores, onWarning });
    const left = ["private/key", "public"].filter((path) => !excludes(path, false));
    assert.deepEqual({ left, warnings }, expected, pattern);
  }
}

test("an evident slip in a pattern is named, and what it means is left out", (t) => {
  const directory = sourceOf(t);
  for (const pattern of [
    "./private",
    `${directory}/private`,
    `${relative("", directory)}/private`,
    " private",
    "private\t",
    '"private"',
    "private # keys",
    "private\\key",
    ".\\private\\*",
    "private//key",
    "private/key/",
    "{private,other}",
  ])
    check(directory, pattern, { left: ["public"], warnings: 1 });
});

test("a doubtful pattern is named, and an ordinary one is not", (t) => {
  const directory = sourceOf(t);
  const left = ["private/key", "public"];
  for (const pattern of ["../private", "^private", "*.key,*.pem", "$HOME/private"])
    check(directory, pattern, { left, warnings: 1 });
  for (const pattern of ["*.tmp", "/build/", "*,v", "*~", "~$*", "my file", "\\#*", "**/a/**"])
    check(directory, pattern, { left, warnings: 0 });
});

test("a slip in an include rule never includes more", (t) => {
  const rules = [{ action: "include", pattern: "./private" }] as const;
  const onWarning = t.mock.fn();
  assert.deepEqual(correctRules(rules, { directory: sourceOf(t), onWarning }), rules);
  assert.equal(onWarning.mock.callCount(), 1);
});

test("a .smaltiignore that cannot be read is an error", (t) => {
  for (const create of [
    (path: string) => symlinkSync("gone", path),
    (path: string) => symlinkSync(path, path),
    (path: string) => mkdirSync(path),
  ]) {
    const directory = sourceOf(t);
    create(join(directory, ".smaltiignore"));
    assert.throws(() => new Selection(directory, { usesIgnores: true }).stat("private"), {
      code: "BAD_LOCAL_TREE",
    });
  }
});

test("a list has the same lines in every encoding, with any line end, however it arrives", () => {
  for (const end of ["\n", "\r\n", "\r"]) {
    const text = `\ufeffcafé${end}😀`;
    for (const bytes of [
      Buffer.from(text.slice(1)),
      Buffer.from(text),
      Buffer.from(text, "utf16le"),
      Buffer.from(text, "utf16le").swap16(),
    ]) {
      assert.deepEqual(textLines(bytes, "list"), ["café", "😀"]);
      const reader = new LineReader("list");
      const lines = [
        ...[...bytes].flatMap((byte) => reader.read(Buffer.of(byte))),
        ...reader.read(),
      ];
      assert.deepEqual(lines.map(String).filter(Boolean), ["café", "😀"]);
    }
  }
  assert.throws(() => textLines(Buffer.from("café", "latin1"), "list"), { code: "BAD_ENCODING" });
});
