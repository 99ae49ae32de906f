import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { Command, Help } from "commander";
import { addOverview, helpText, overview } from "../../src/cli/overview.ts";
import { delaysOf } from "../../src/cli/trees/import-command.ts";
import { moduleFor, verbModules } from "../../src/cli/verbs.ts";
import { cliPage } from "../support/cli-page.ts";

async function programOf(rooms = verbModules): Promise<Command> {
  const program = new Command("smalti").exitOverride();
  for (const { load } of rooms) (await load())(program);
  return program;
}

test("each room of commands defines exactly the verbs that the list gives it", async () => {
  for (const room of verbModules) {
    const program = await programOf([room]);
    assert.deepEqual(
      program.commands.map((command) => command.name()),
      room.verbs,
    );
  }
});

test("a verb loads only its own room, and help and wrong words load none", () => {
  for (const args of [
    ["evidence", "ls"],
    ["help", "evidence"],
    ["--", "evidence"],
  ])
    assert.deepEqual(moduleFor(args)?.verbs, ["opinion", "evidence"]);
  for (const args of [["--help"], ["help"], ["nosuch"], []])
    assert.equal(moduleFor(args), undefined);
});

test("the overview has every verb with the arguments and the text of its definition", async () => {
  const help = new Help();
  const told = (program: Command): string[] =>
    program.commands
      .map((verb) => {
        const term = help.subcommandTerm(verb).replace(" [options]", "");
        return `${term}: ${help.subcommandDescription(verb)}`;
      })
      .sort();
  const listed = overview.flatMap(({ verbs }) =>
    Object.entries(verbs).map((row) => row.join(": ")),
  );
  assert.deepEqual(listed.sort(), told(await programOf()), "src/cli/overview.ts needs a line");
});

test("the help fits the terminal, and loses no word at any width", () => {
  const wordsOf = (text: string): readonly string[] => text.trim().split(/\s+/);
  for (let columns = 0; columns < 200; columns++) {
    const text = helpText(columns);
    assert.deepEqual(wordsOf(text), wordsOf(helpText(1000)));
    const rows = text.split("\n").filter((line) => line.startsWith(" "));
    if (columns >= 73)
      assert.ok(
        rows.every(({ length }) => length <= columns),
        `${columns}`,
      );
  }
});

test("the parser of arguments shows the same help", () => {
  const program = new Command("smalti");
  addOverview(program);
  assert.equal(
    program.configureOutput({ getOutHelpWidth: () => 90 }).helpInformation(),
    helpText(90),
  );
});

test("docs/reference/cli.md has every command and option, with the text of the help", async () => {
  const path = fileURLToPath(new URL("../../../docs/reference/cli.md", import.meta.url));
  const page = cliPage(await programOf(), overview, readFileSync(path, "utf8"));
  if (process.env["UPDATE"] === "1") writeFileSync(path, page);
  const lines = readFileSync(path, "utf8").split("\n");
  const other = page.split("\n").find((line, i) => line !== lines[i]);
  assert.equal(other, undefined, "UPDATE=1 updates the page, and keeps what people wrote on it");
});

test("a default value in the help means the same when it is typed", async () => {
  const check = (command: Command): void => {
    for (const { long, defaultValue, defaultValueDescription: shown, parseArg } of command.options)
      if (parseArg !== undefined && defaultValue !== undefined)
        assert.deepEqual(parseArg(shown ?? String(defaultValue), undefined), defaultValue, long);
    for (const child of command.commands) check(child);
  };
  check(await programOf());
});

test("an adversary that the algorithm does not have is a usage error", async () => {
  const program = await programOf();
  const args = ["simulate", "--consensus", "pbft", "--adversary", "mutator"];
  // Commander has printed its own errors by then, so the program prints none of them again.
  await assert.rejects(program.parseAsync(args, { from: "user" }), { code: "USAGE" });
});

test("a long delay is split into delays that a timer accepts", () => {
  const monthMs = 30 * 86_400_000;
  const delays = [...delaysOf(monthMs)];
  assert.ok(delays.every((ms) => ms > 0 && ms < 2 ** 31));
  assert.equal(
    delays.reduce((sum, ms) => sum + ms, 0),
    monthMs,
  );
});
