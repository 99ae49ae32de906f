// Tier: quick
import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { type TestContext, test } from "node:test";
import {
  checkedFilter,
  excludedBy,
  type FilterRule,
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

/** Returns what happens to `private/key` under a pattern: as a flag, and as a line of `.smaltiignore`. */
function outcomes(directory: string, pattern: string): string[] {
  writeFileSync(join(directory, ".smaltiignore"), pattern);
  const flags: FilterRule[] = [{ action: "exclude", pattern }];
  return [false, true].map((usesIgnores) => {
    let outcome = "sent";
    const onWarning = (): void => {
      outcome = "named";
    };
    const selection = new Selection(directory, {
      rules: usesIgnores ? [] : flags,
      usesIgnores,
      onWarning,
    });
    if (selection.excludes("private/key", false)) return "excluded";
    try {
      selection.refuseSlip("private/key");
      return outcome;
    } catch (error) {
      return String(error).includes(pattern) ? "refused" : String(error);
    }
  });
}

test("a file that a pattern misses by a slip is refused, and a pattern that cannot match is named", (t) => {
  const directory = sourceOf(t);
  const own = basename(directory);
  mkdirSync(join(directory, own));
  const table = {
    refused: [
      "./private",
      `${directory}/private`,
      `../${own}/private`,
      `${own}/private`,
      " private",
      "private\t",
      '"private"',
      "“key”",
      "key\u200b",
      "private #keys",
      "* # all",
      " *",
      "private\\key",
      ".\\private\\*",
      "priv*\\*ey",
      "private\\\\key",
      "key # see [1]",
      "private//key",
      "{a, private}/{b,key}",
      "key,*.pem",
      "^key$",
      "**\\*ey",
      "{a,{b,key}}",
      "ke*,*.env",
      "private/ other/",
      " - key",
    ],
    named: ["../private", "./other", "^other", "$HOME/private"],
    sent: [
      "*.tmp",
      "/build/",
      "key/",
      "*,v",
      "*ey,cover",
      "*~",
      "~$*",
      "my key",
      "\\#*",
      "*#",
      "\\*",
      "$RECYCLE.BIN/",
      "{a,b}",
    ],
    excluded: ["private", "/private/*"],
  };
  for (const [outcome, patterns] of Object.entries(table))
    for (const pattern of patterns)
      assert.deepEqual(outcomes(directory, pattern), [outcome, outcome], pattern);
  assert.deepEqual(
    outcomes(directory, `[s]${own.slice(1)}/*`),
    ["sent", "sent"],
    "the cure in the error",
  );
});

test("after a scan, every pattern without effect is named, except a plain name", (t) => {
  const directory = sourceOf(t);
  const named = ["key ; c", "k{1..3}", "other/key", "key[old]", "/other", "other/*", "other/*[.]c"];
  const patterns = [...named, "private/key", "*.tmp", "鍵", "build/", "*.py[cod]", "other/[k]ey"];
  writeFileSync(join(directory, ".smaltiignore"), patterns.join("\n"));
  for (const usesIgnores of [false, true]) {
    const warnings: string[] = [];
    const selection = new Selection(directory, {
      usesIgnores,
      rules: usesIgnores ? [] : patterns.map((pattern) => ({ action: "exclude", pattern })),
      onWarning: (message) => warnings.push(message),
    });
    selection.stat("private/key");
    selection.warnOfUnmatched();
    assert.deepEqual(
      patterns.filter((one) => warnings.join().includes(`"${one}"`)),
      named,
    );
  }
});

test("any letter in brackets still matches itself", () => {
  assert.ok(excludedBy([{ action: "exclude", pattern: "[ч]ерновики" }])("черновики", true));
});

test("a slip in an include rule deletes nothing", (t) => {
  const { refuseSlip: guard } = checkedFilter(
    [
      { action: "include", pattern: "{a,b}" },
      { action: "exclude", pattern: "*" },
    ],
    { directory: sourceOf(t) },
  );
  guard("c");
  assert.throws(() => guard("b"), { code: "USAGE" });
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
  const mixed = Buffer.concat([Buffer.from("\ufeffa\n", "utf16le"), Buffer.from("private\n")]);
  assert.throws(() => textLines(mixed, "list"), { code: "BAD_ENCODING" });
  assert.throws(() => textLines(Buffer.from("café", "latin1"), "list"), { code: "BAD_ENCODING" });
});
