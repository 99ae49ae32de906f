// Tier: quick
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { Command, Help } from "commander";
import { splitDelay } from "../../src/app/client/import-run/repeat.ts";
import { allCommands, commandFor, commandTable } from "../../src/cli/command-table.ts";
import { addHelp, helpText, topicText } from "../../src/cli/help.ts";
import { exitCodes } from "../../src/cli/lib/exit-codes.ts";
import { withSigners } from "../../src/cli/lib/signers.ts";
import { cliPage } from "../support/cli-page.ts";

async function programOf(commands = allCommands): Promise<Command> {
  const program = new Command("smalti").exitOverride();
  for (const { load } of commands) (await load())(program);
  return program;
}

test("each row of the table defines exactly one command, with the row's usage and description", async () => {
  const help = new Help();
  for (const row of allCommands) {
    const defined = (await programOf([row])).commands.map((command) => ({
      usage: help.subcommandTerm(command).replace(" [options]", ""),
      description: help.subcommandDescription(command),
    }));
    assert.deepEqual(defined, [{ usage: row.usage, description: row.description }]);
  }
});

test("a command loads only its own row, and the help and unknown commands load none", () => {
  for (const args of [
    ["evidence", "ls"],
    ["help", "evidence"],
    ["--", "evidence"],
  ])
    assert.equal(commandFor(args)?.name, "evidence");
  for (const args of [["--help"], ["help"], ["nosuch"], []])
    assert.equal(commandFor(args), undefined);
});

test("the first help fits on one screen, and the topics have every other command", () => {
  const namesIn = (text = "") =>
    [...text.matchAll(/^ {2}([a-z][a-z-]*)/gm)].map(([, name]) => name);
  const lines = helpText(80).trimEnd().split("\n");
  assert.ok(lines.length <= 24 && lines.every(({ length }) => length <= 80), helpText(80));
  assert.equal(namesIn(helpText()).length, 15);
  for (const code of Object.values(exitCodes))
    assert.match(helpText(), new RegExp(`\\s${code} [a-z]`));
  const topics = /a topic: (.*)/.exec(helpText(1000))?.[1]?.split(", ") ?? [];
  const all = allCommands.map(({ name }) => name);
  assert.deepEqual(
    topics.flatMap((topic) => namesIn(topicText(topic))),
    all,
  );
  assert.deepEqual(namesIn(topicText("all")), all);
  assert.ok(
    all.every((name) => topicText(name) === undefined),
    "no topic hides a command",
  );
});

test("--key works wherever --sign-with does", async () => {
  const check = (command: Command): void => {
    const flags = command.options.map(({ long }) => long);
    assert.ok(flags.includes("--key") || !flags.includes("--sign-with"), command.name());
    command.commands.forEach(check);
  };
  check(await programOf());
  const command = withSigners(new Command()).parse(["--sign-with", "a", "--key", "b"], {
    from: "user",
  });
  assert.deepEqual(command.opts()["signWith"], ["a", "b"]);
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
  addHelp(program);
  assert.equal(
    program.configureOutput({ getOutHelpWidth: () => 90 }).helpInformation(),
    helpText(90),
  );
});

test("docs/reference/cli.md has every command and option, with the text of the help", async () => {
  const path = fileURLToPath(new URL("../../../docs/reference/cli.md", import.meta.url));
  const page = cliPage(await programOf(), commandTable, readFileSync(path, "utf8"));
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

for (const [path, args, defaultS] of [
  [["import"], ["dir", "from", "tree"], 30],
  [["key", "sign"], ["name"], undefined],
] as const)
  test(`${path.join(" ")} takes --timeout, and --patience as its hidden alias`, async () => {
    const parse = async (...flags: string[]): Promise<Command> => {
      const program = await programOf();
      let command: Command | undefined = program;
      for (const name of path) command = command?.commands.find((child) => child.name() === name);
      assert.ok(command !== undefined);
      command.action(() => undefined);
      await program.parseAsync([...path, ...args, ...flags], { from: "user" });
      return command;
    };
    assert.equal((await parse()).getOptionValue("timeout"), defaultS);
    for (const flag of ["--timeout", "--patience"]) {
      assert.equal((await parse(flag, "2m")).getOptionValue("timeout"), 120);
      await assert.rejects(parse(flag, "soon"), { code: "USAGE" });
    }
    const help = (await parse()).helpInformation();
    assert.match(help, /--timeout/);
    assert.doesNotMatch(help, /--patience/);
  });

test("an adversary that the algorithm does not have is a usage error", async () => {
  const program = await programOf();
  const args = ["simulate", "--consensus", "pbft", "--adversary", "mutator"];
  // Commander has printed its own errors by then, so the program prints none of them again.
  await assert.rejects(program.parseAsync(args, { from: "user" }), { code: "USAGE" });
});

test("a long delay is split into delays that a timer accepts", () => {
  const monthMs = 30 * 86_400_000;
  const delays = [...splitDelay(monthMs)];
  assert.ok(delays.every((ms) => ms > 0 && ms < 2 ** 31));
  assert.equal(
    delays.reduce((sum, ms) => sum + ms, 0),
    monthMs,
  );
});
