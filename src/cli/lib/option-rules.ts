import type { Command } from "commander";

/** Options that would have no effect in some mode of a command. */
interface Rule {
  readonly options: readonly string[];
  /** Whether the command is in that mode. `has` tells whether the command line has an option; `kind` is its first argument. */
  readonly isIdle: (has: (flag: string) => boolean, values: Record<string, unknown>) => boolean;
  readonly why: string;
  /** Whether the command only warns, since scripts pass the option so, and nothing is lost. */
  readonly isHarmless?: boolean;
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

const harmless = (rule: Rule): Rule => ({ ...rule, isHarmless: true });

/** With 100%, an update may also end a repository. */
const limitWithout = (deletes: Rule["isIdle"], why: string): Rule =>
  harmless({
    options: ["--max-delete"],
    isIdle: (has, values) => values["maxDelete"] !== 1 && !deletes(has, values),
    why: `has no effect ${why}`,
  });

const limitWithoutDelete = limitWithout(
  (has) => has("--delete") || has("--delete-excluded"),
  "without --delete",
);

const commonRules: readonly Rule[] = [harmless(notWith("--dry-run", "--receipt"))];

const filters = ["--exclude", "--include", "--exclude-from"];

/** By command. `test/cli/every-option.test.ts` finds the options that lack a rule. */
const rules: Readonly<Record<string, readonly Rule[]>> = {
  import: [
    needs(["--observers"], "--timeout"),
    harmless(notWith("--dry-run", "--observers")),
    // For the other kinds, it also limits the loss of references or packages.
    limitWithout(
      (has, { kind }) => !has("--keep") || ["git", "npm", "pypi"].includes(String(kind)),
      "with --keep",
    ),
    {
      options: ["--component", "--arch"],
      isIdle: (_, { suite }) =>
        Array.isArray(suite) && suite.every((name) => String(name).endsWith("/")),
      why: "has no effect on a flat archive; leave packages out with --exclude",
    },
  ],
  get: [limitWithoutDelete],
  publish: [limitWithoutDelete],
  cp: [limitWithoutDelete],
  serve: [limitWithout((_, values) => values["delete"] !== false, "with --no-delete")],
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

/** Fails, or warns, if the command line has an option that the command would ignore. */
export function refuseIdleOptions(command: Command): void {
  const has = (flag: string): boolean =>
    command.options.some(
      (option) =>
        option.long === flag && command.getOptionValueSource(option.attributeName()) === "cli",
    );
  const values = { ...command.opts(), kind: command.args[0] };
  for (const rule of [...(rules[pathOf(command).join(" ")] ?? []), ...commonRules]) {
    const given = rule.options.find(has);
    if (given === undefined || !rule.isIdle(has, values)) continue;
    if (rule.isHarmless === true) process.stderr.write(`warning: ${given} ${rule.why}\n`);
    else command.error(`error: ${given} ${rule.why}`);
  }
}
