import type { Command } from "commander";

/** Options that would have no effect in some mode of a command. */
interface Rule {
  readonly options: readonly string[];
  /** Whether the command is in that mode. `has` tells whether the command line has an option. */
  readonly isIdle: (has: (flag: string) => boolean, values: Record<string, unknown>) => boolean;
  readonly why: string;
}

const needs = (others: readonly string[], ...options: string[]): Rule => ({
  options,
  isIdle: (has) => !others.some(has),
  why: `needs ${others.join(" or ")}`,
});

const notWith = (other: string, ...options: string[]): Rule => ({
  options,
  isIdle: (has) => has(other),
  why: `has no effect with ${other}`,
});

const noJson = (why: string, isIdle: Rule["isIdle"] = () => true): Rule => ({
  options: ["--output"],
  isIdle: (has, values) => values["output"] === "json" && isIdle(has, values),
  why: `json has no effect ${why}`,
});

const filters = ["--exclude", "--include", "--exclude-from"];

/** By command. `test/cli/every-option.test.ts` finds the options that lack a rule. */
const rules: Readonly<Record<string, readonly Rule[]>> = {
  import: [
    needs(["--observers"], "--timeout"),
    {
      options: ["--component", "--arch"],
      isIdle: (_, { suite }) =>
        Array.isArray(suite) && suite.every((name) => String(name).endsWith("/")),
      why: "has no effect on a flat archive; leave packages out with --exclude",
    },
  ],
  audit: [notWith("--full", "--sample")],
  simulate: [
    needs(["--timeline"], "--from", "--to"),
    notWith("--scenario", "--seed", "--stress", "--from", "--to"),
  ],
  "config show": [
    {
      options: ["--output"],
      isIdle: (_, { output }) => output !== "json",
      why: "takes only json here",
    },
  ],
  cat: [noJson("here: the command prints the file")],
  verify: [
    notWith("--receipt", "--height", "--max-age", "--strict", ...filters),
    needs(["--exclude", "--exclude-from"], "--include"),
  ],
  status: [notWith("--overlay", "--watch")],
  init: [
    needs(["--join"], "--label"),
    {
      options: ["--role"],
      isIdle: (has, { role }) => role !== "writer" && has("--join"),
      why: "takes only writer with --join",
    },
    {
      options: ["--net", "--net-external"],
      isIdle: (has, { role }) => role !== "writer" && !has("--join"),
      why: "needs --role writer or --join",
    },
  ],
  fsck: [needs(["--repair"], "--from")],
  "repo yank": [notWith("--undo", "--reason")],
  "proof make": [
    notWith("--since", "--height", "--max-age"),
    noJson("without --out: the command prints the proof", (has) => !has("--out")),
  ],
};

const pathOf = (command: Command): readonly string[] =>
  command.parent === null ? [] : [...pathOf(command.parent), command.name()];

/** Fails if the command line has an option that the command would ignore. */
export function refuseIdleOptions(command: Command): void {
  const has = (flag: string): boolean =>
    command.options.some(
      (option) =>
        option.long === flag && command.getOptionValueSource(option.attributeName()) === "cli",
    );
  for (const { options, isIdle, why } of rules[pathOf(command).join(" ")] ?? []) {
    const given = options.find(has);
    if (given !== undefined && isIdle(has, command.opts())) command.error(`error: ${given} ${why}`);
  }
}
