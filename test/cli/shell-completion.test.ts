// Tier: ci
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { main } from "../support/cli.ts";

const directory = mkdtempSync(join(tmpdir(), "smalti-completion-"));
after(() => rmSync(directory, { recursive: true, force: true }));

/** Returns what bash offers for the last word of a line. */
function offered(...words: readonly string[]): readonly string[] {
  const script = `
    smalti() { "$NODE" "$MAIN" "$@"; }
    source <(smalti completion bash)
    COMP_WORDS=(smalti "$@") COMP_CWORD=$#
    _smalti
    printf '%s\\n' "\${COMPREPLY[@]}"`;
  const env = { ...process.env, NODE: process.execPath, MAIN: main };
  const args = ["-c", script, "bash", ...words];
  const text = execFileSync("bash", args, { cwd: directory, env, encoding: "utf8" });
  return text.split("\n").filter((line) => line !== "");
}

test("bash completes commands, subcommands, options and their choices", () => {
  assert.deepEqual(offered("publi"), ["publish", "publisher"]);
  assert.deepEqual(offered("publisher", "gr"), ["grant"]);
  assert.deepEqual(offered("publisher", "grant", "--gen"), ["--genesis"]);
  assert.deepEqual(offered("simulate", "--consensus", "p"), ["pbft"]);
  assert.ok(offered("").includes("completion"));
});

test("names of files are left to the shell", () => {
  assert.deepEqual(offered("publish", ""), []);
  assert.deepEqual(offered("publish", "--receipt", ""), []);
});

test("typed words are never evaluated", () => {
  const words = ["publish", "$(touch run)", ">", "emptied", "`touch run`;", "--gen"];
  assert.deepEqual(offered(...words), ["--genesis"]);
  for (const name of ["run", "emptied"]) assert.ok(!existsSync(join(directory, name)), name);
});
