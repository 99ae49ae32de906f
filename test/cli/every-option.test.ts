// Tier: long

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, before, describe, test } from "node:test";
import { Command, type Option } from "commander";
import { allCommands } from "../../src/cli/command-table.ts";
import { notShown, shownElsewhere } from "../support/options/exceptions.ts";
import { OptionFixture, type Outcome, type Situation } from "../support/options/fixture.ts";
import {
  administratorModes,
  failingModes,
  lastModes,
  type Mode,
  readingModes,
  writingModes,
} from "../support/options/modes.ts";
import { type Sample, samples } from "../support/options/samples.ts";

/** They say where to find something if it is needed, and scripts pass them to every command. So one mode suffices. */
const contextOptions = [
  "--home",
  "--genesis",
  "--from",
  "--state",
  "--key",
  "--sign-with",
  "--gpg-key",
];

const program = new Command();
for (const { load } of allCommands) (await load())(program);

/** The commands that can be run, by their names. */
function commandsBelow(parent: Command, prefix: string): readonly (readonly [string, Command])[] {
  return parent.commands.flatMap((command) => {
    const name = prefix + command.name();
    const isRunnable = command.commands.length === 0 || command.registeredArguments.length > 0;
    return [
      ...commandsBelow(command, `${name} `),
      ...(isRunnable ? [[name, command] as const] : []),
    ];
  });
}

const lineOf = (mode: Mode): string => (typeof mode === "string" ? mode : mode.line);
const commands = commandsBelow(program, "").filter(([, { options }]) => options.length > 0);
const nameOf = (mode: Mode): string | undefined =>
  commands.find(([name]) => `${lineOf(mode)} `.startsWith(`${name} `))?.[0];

function sampleOf(name: string, { long, required, optional }: Option): Sample {
  const sample = samples[`${name} ${long}`] ?? samples[`${long}`] ?? {};
  const { value, ...rest } = typeof sample === "string" ? { value: sample } : sample;
  assert.ok(!required || value !== undefined, `no sample for ${name} ${long}`);
  return required || (optional && value) ? { value: value ?? "", ...rest } : rest;
}

let fixture: OptionFixture;
before(async () => {
  fixture = await OptionFixture.start();
});
after(() => fixture?.stop());

/** Runs a mode with and without each option. */
class Comparison {
  readonly #line: string;
  readonly #situation: Situation;
  readonly #baselines = new Map<string, Promise<Outcome>>();

  constructor(mode: Mode) {
    [this.#line, this.#situation] = [lineOf(mode), typeof mode === "string" ? {} : mode];
  }

  #run(more: readonly (string | undefined)[], shell?: string): Promise<Outcome> {
    const script = [this.#situation.before, shell].filter(Boolean).join("; ");
    return fixture.run([this.#line, ...more].filter(Boolean).join(" "), {
      ...this.#situation,
      before: script,
    });
  }

  baseline(needs?: string, shell?: string): Promise<Outcome> {
    const key = `${needs} ${shell}`;
    return this.#baselines.getOrInsertComputed(key, () => this.#run([needs], shell));
  }

  async assertRepeatable(): Promise<void> {
    assert.equal(
      (await this.#run([])).text,
      (await this.baseline()).text,
      `${this.#line} is not repeatable`,
    );
  }

  async judge(
    flag: string,
    { value, needs, shell }: Sample,
  ): Promise<"effect" | "refused" | "ignored"> {
    const alone = await this.#run([flag, value], shell);
    if (!alone.isRefused && alone.text !== (await this.baseline(undefined, shell)).text)
      return "effect";
    // It may warn instead, or mean something without the others, as --delete-excluded does.
    if (!alone.isRefused && flag !== "--delete-excluded") return "ignored";
    if (needs === undefined) return "refused";
    const together = await this.#run([flag, value, needs], shell);
    if (together.isRefused) return "refused";
    return together.text === (await this.baseline(needs, shell)).text ? "ignored" : "effect";
  }
}

function isShownElsewhere(flag: string, places: readonly string[]): boolean {
  if (places.some((place) => notShown[place]?.includes(flag))) return true;
  const file = places.map((place) => shownElsewhere[`${place} ${flag}`]).find(Boolean);
  if (file === undefined) return false;
  assert.ok(readFileSync(`test/${file}`, "utf8").includes(flag), `${file} does not use ${flag}`);
  return true;
}

async function findIgnored(
  name: string,
  options: readonly Option[],
  modes: readonly Mode[],
): Promise<readonly string[]> {
  const ignored: string[] = [];
  const lacksEffect = new Set(
    options
      .map(({ long }) => `${long}`)
      .filter((flag) => contextOptions.includes(flag) && name !== "simulate"),
  );
  for (const mode of modes) {
    const [line, comparison] = [lineOf(mode), new Comparison(mode)];
    // The first use of some commands differs from later ones.
    if (administratorModes.includes(mode)) await new Comparison(mode).baseline();
    const { code, text } = await comparison.baseline();
    assert.ok(failingModes.includes(mode) || ![1, 2, 5, 9].includes(code ?? 0), `${line}: ${text}`);
    await comparison.assertRepeatable();
    for (const option of options.filter(({ hidden }) => !hidden)) {
      const flag = `${option.long}`;
      const isContext = contextOptions.includes(flag) && name !== "simulate";
      const isGiven =
        line.split(" ").some((word) => word === flag || word === option.short) && !option.mandatory;
      if (isContext ? !lacksEffect.has(flag) : isGiven) continue;
      const isFine =
        isShownElsewhere(flag, [line, name, "*"]) ||
        (await comparison.judge(flag, sampleOf(name, option))) !== "ignored";
      if (isFine) lacksEffect.delete(flag);
      else if (!isContext) ignored.push(`${line} ${flag}`);
    }
  }
  return [...ignored, ...[...lacksEffect].map((flag) => `${name} ${flag}`)];
}

const phases = [
  ["reading", [...readingModes, ...failingModes], 2],
  ["writing", writingModes, 2],
  ["administration", administratorModes, 1],
  ["new writers", lastModes, 1],
] as const;

test("every command has a mode", () => {
  const covered = phases.flatMap(([, modes]) => modes.map(nameOf));
  assert.deepEqual(
    commands.map(([name]) => name).filter((name) => !covered.includes(name)),
    [],
  );
});

for (const [phase, modes, concurrency] of phases)
  describe(`${phase}: every option has an effect, or is refused`, { concurrency }, () => {
    for (const [name, { options }] of commands) {
      const own = modes.filter((mode) => nameOf(mode) === name);
      if (own.length > 0)
        test(name, async () => assert.deepEqual(await findIgnored(name, options, own), []));
    }
  });
