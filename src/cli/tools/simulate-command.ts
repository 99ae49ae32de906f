import { writeFile } from "node:fs/promises";
import { type Command, InvalidArgumentError, Option } from "commander";
import {
  adversaries,
  adversariesAgainst,
  type ConsensusName,
  commandOf,
  committeeSizes,
  consensusNames,
  describePlan,
  diskFaults,
  type FaultKind,
  faultKinds,
  type HostDiskFault,
  type Outcome,
  type PlanOptions,
  planOf,
  runEpochs,
  runFlp,
  runPlan,
  runRegisters,
  Timeline,
} from "../../../sim/index.ts";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import { protocolVersions } from "../../core/base/index.ts";
import { pc } from "../lib/colours.ts";
import { exitCodes, printJson, printLine, printStderr, printTable } from "../lib/output.ts";
import { natural } from "../lib/value-flags.ts";

interface Options {
  readonly seed: number;
  readonly epochs?: true;
  readonly registers?: true;
  readonly stress?: true;
  readonly scenario?: "flp";
  readonly consensus?: ConsensusName;
  readonly protocol?: number;
  readonly writers?: number;
  readonly adversary?: string;
  readonly readers?: number;
  readonly cheats?: number;
  readonly fault?: HostDiskFault;
  readonly off?: readonly FaultKind[];
  readonly storm?: number;
  readonly timeline?: string;
  readonly from: number;
  readonly to: number;
  readonly output: string;
}

/** Options that conflict with `--epochs`, where the seed determines these values. */
const seededOptions = [
  "writers",
  "readers",
  "adversary",
  "cheats",
  "fault",
  "off",
  "storm",
  "timeline",
  "scenario",
];

const epochsOption = new Option(
  "--epochs",
  "simulate reconfiguration: members, keys and rules change, and committees are lost",
).conflicts(seededOptions);

const registersOption = new Option(
  "--registers",
  "simulate registers, with clients, Byzantine writers and changing committees",
).conflicts([...seededOptions, "epochs", "consensus", "stress"]);

const protocolOption = new Option(
  "--protocol <N>",
  "protocol version (default: chosen by the seed)",
)
  .argParser(protocolFlag)
  .conflicts(["registers", "scenario"]);

/** `smalti simulate`: runs the deterministic simulation for one seed, and prints what happened. */
export function simulateCommand(program: Command): void {
  program
    .command("simulate")
    .description("run a deterministic simulation of a network with faults and Byzantine hosts")
    .option("--seed <S>", "seed that determines the execution", natural, 1)
    .addOption(epochsOption)
    .addOption(registersOption)
    .addOption(protocolOption)
    .addOption(
      new Option(
        "--consensus <name>",
        "consensus algorithm (default: dag; with --epochs: chosen by the seed)",
      ).choices(consensusNames),
    )
    .addOption(
      new Option(
        "--scenario <name>",
        "flp: an adversary that only delays messages prevents every decision",
      )
        .choices(["flp"])
        .conflicts(seededOptions.filter((name) => name !== "scenario" && name !== "timeline")),
    )
    .option(
      "--writers <N>",
      `number of writers: ${committeeSizes.join(", ")} (default: chosen by the seed)`,
      writersFlag,
    )
    .option("--readers <N>", "number of readers (default: chosen by the seed)", natural)
    .option(
      "--adversary <X>",
      `make one writer Byzantine: ${adversaries.map(({ name }) => name).join(", ")}`,
      adversaryFlag,
    )
    .option(
      "--cheats <N>",
      "number of Byzantine writers; more than the commit rule tolerates should break it",
      natural,
    )
    .option(
      "--fault <what@host:step>",
      `inject one disk fault at a durable write in a host's first run, such as crash-before@w0:12; what: ${diskFaults.join(", ")}`,
      faultFlag,
    )
    .option("--off <kinds>", `kinds of fault to disable: ${faultKinds.join(",")}`, troublesFlag)
    .option(
      "--stress",
      "add slow lines, small limits, large messages, lying sources and colluding writers; with --epochs, a host returns from a long absence",
    )
    .option("--storm <s>", "seconds of faults before the network heals (default: 25)", natural)
    .option("--timeline <file>", "draw hosts, messages, commits and faults as SVG")
    .option("--from <ms>", "start of the timeline", natural, 0)
    .option("--to <ms>", "end of the timeline", natural, 2000)
    .option("-o, --output <format>", "output format: text or json", "text")
    .action(simulate);
}

function writersFlag(text: string): number {
  const n = natural(text);
  if (!committeeSizes.some((size) => size === n))
    throw new InvalidArgumentError(`Expected one of ${committeeSizes.join(", ")}.`);
  return n;
}

function protocolFlag(text: string): number {
  const [version, { oldest, newest }] = [natural(text), protocolVersions];
  if (version >= oldest && version <= newest) return version;
  throw new InvalidArgumentError(`Expected a version from ${oldest} to ${newest}.`);
}

function faultFlag(text: string): HostDiskFault {
  const [, name, host, step] = /^([a-z-]+)@([wr]\d+):(\d+)$/.exec(text) ?? [];
  const what = diskFaults.find((known) => known === name);
  if (what === undefined || host === undefined || Number(step) < 1)
    throw new InvalidArgumentError(
      `Expected WHAT@HOST:STEP such as eio@w0:12; WHAT is one of ${diskFaults.join(", ")}.`,
    );
  return { what, host, step: Number(step) };
}

function adversaryFlag(text: string): string {
  if (adversaries.some(({ name }) => name === text)) return text;
  throw new InvalidArgumentError(
    `Expected one of ${adversaries.map(({ name }) => name).join(", ")}.`,
  );
}

function troublesFlag(text: string): FaultKind[] {
  return text.split(",").map((name) => {
    const trouble = faultKinds.find((known) => known === name);
    if (trouble === undefined)
      throw new InvalidArgumentError(`${name} is not one of ${faultKinds.join(", ")}.`);
    return trouble;
  });
}

/** The parts of a plan that the options set. The seed determines the others. */
function planOptions(options: Options): PlanOptions {
  const {
    consensus,
    protocol,
    writers: n,
    adversary,
    off,
    storm,
    readers,
    cheats,
    fault,
    stress,
  } = options;
  const applicable = adversariesAgainst(consensus ?? "dag");
  if (adversary !== undefined && !applicable.some((name) => name === adversary))
    throw new ConfigError(
      "USAGE",
      `--adversary takes one of ${applicable.join(", ")} against ${consensus ?? "dag"}, not ${adversary}`,
    );
  const stormMs = storm === undefined ? undefined : storm * 1000;
  const given = { consensus, protocol, n, adversary, off, readers, cheats, fault, stormMs, stress };
  return Object.fromEntries(Object.entries(given).filter(([, value]) => value !== undefined));
}

/** Runs the FLP scenario against one algorithm or all, and draws the first run to the file of `--timeline`. */
async function simulateFlp({ consensus, timeline, output }: Options): Promise<void> {
  const names = consensus === undefined ? consensusNames : [consensus];
  const runs = await Promise.all(names.map((name) => runFlp(name)));
  const [first] = runs;
  if (timeline !== undefined && first !== undefined) await writeFile(timeline, first.svg);
  if (output === "json") return printJson(runs.map(({ svg: _, ...result }) => result));
  printLine("every message arrives, but the one that the writers wait for always comes too late:");
  printTable(
    ["", "no decision for", "failed leaders", "then decided within"],
    runs.map((run) => [
      run.consensus,
      `${(run.undecidedMs / 1000).toFixed(0)} s`,
      String(run.turns),
      `${run.escapeMs.toFixed(0)} ms`,
    ]),
  );
}

async function simulateEpochs(options: Options): Promise<void> {
  const { seed, output } = options;
  const fixed = planOptions(options);
  const outcome = await runEpochs(seed, fixed);
  const { violation, simulatedMs, epochs, acknowledged, drawn, trace } = outcome;
  const result = { epochs, messages: acknowledged, trace, reached: [...drawn] };
  if (output === "json") printJson({ seed, simulatedMs, ...result, failure: violation ?? null });
  else {
    printLine(pc.bold(`seed ${seed}: epoch simulation`));
    for (const kind of drawn) printLine(`  ${kind}`);
    printTable(
      ["simulated", "epochs", "messages", "trace"],
      [[`${(simulatedMs / 1000).toFixed(0)} s`, String(epochs), String(acknowledged), trace]],
    );
    if (violation === undefined)
      printLine(pc.green("every epoch had one successor, and no accepted message was lost"));
    else printLine(pc.red(`FAILED ${violation}`));
  }
  if (violation === undefined) return;
  printStderr(`repeat it with: ${commandOf({ seed }, { epochs: true, ...fixed })}`);
  process.exitCode = exitCodes.verification;
}

async function simulateRegisters({ seed, output }: Options): Promise<void> {
  const { violation, simulatedMs, epochs, operations, drawn, trace } = await runRegisters(seed);
  const result = { epochs, operations, trace, reached: [...drawn] };
  if (output === "json") printJson({ seed, simulatedMs, ...result, failure: violation ?? null });
  else {
    printLine(pc.bold(`seed ${seed}: register simulation`));
    for (const kind of drawn) printLine(`  ${kind}`);
    printTable(
      ["simulated", "epochs", "reads and writes", "trace"],
      [[`${(simulatedMs / 1000).toFixed(0)} s`, String(epochs), String(operations), trace]],
    );
    if (violation === undefined)
      printLine(pc.green("the history of all client operations is linearizable"));
    else printLine(pc.red(`FAILED ${violation}`));
  }
  if (violation === undefined) return;
  printStderr(`repeat it with: ${commandOf({ seed }, { registers: true })}`);
  process.exitCode = exitCodes.verification;
}

async function simulate(options: Options): Promise<void> {
  if (options.registers === true) return simulateRegisters(options);
  if (options.epochs === true) return simulateEpochs(options);
  if (options.scenario === "flp") return simulateFlp(options);
  const { seed } = options;
  const fixed = planOptions(options);
  const plan = planOf(seed, fixed);
  if (fixed.adversary !== undefined && fixed.cheats === undefined && plan.corrupt.size === 0)
    printStderr(
      `--adversary has no effect: the ${plan.n} writers of this seed tolerate no Byzantine one. Try --writers 4, or force one with --cheats 1.`,
    );
  const timeline = new Timeline({
    fromMs: options.from,
    toMs: Math.max(options.from + 1, options.to),
  });
  const outcome = await runPlan(plan, (world) => timeline.watch(world));
  if (options.timeline !== undefined) {
    const title = `seed ${seed}: ${describePlan(plan)}`;
    await writeFile(options.timeline, timeline.svg(title));
    printStderr(`drew ${options.from} to ${options.to} ms into ${options.timeline}`);
  }
  if (options.output === "json") printJson(toJson(outcome));
  else printOutcome(outcome, timeline);
  if (outcome.failure === undefined) return;
  printStderr(`repeat it with: ${commandOf(plan, fixed)}`);
  process.exitCode = exitCodes.verification;
}

function toJson(outcome: Outcome): object {
  const { plan, reached, misbehaviours: misbehaviour, ...rest } = outcome;
  return {
    seed: plan.seed,
    plan: describePlan(plan),
    ...rest,
    failure: outcome.failure ?? null,
    reached: Object.fromEntries(reached),
    misdeeds: Object.fromEntries(misbehaviour),
  };
}

function printOutcome(outcome: Outcome, timeline: Timeline): void {
  const { plan, culprits: offenders } = outcome;
  printLine(pc.bold(`seed ${plan.seed}: ${describePlan(plan)}`));
  const events = timeline.notes.filter(({ kind }) => kind !== "commit");
  for (const { atMs, host, text } of events.slice(0, 40))
    printLine(`  ${(atMs / 1000).toFixed(2).padStart(6)} s  ${(host ?? "").padEnd(4)} ${text}`);
  if (events.length > 40) printLine(pc.dim(`  … and ${events.length - 40} more`));
  printTable(
    ["simulated", "events", "commits", "messages", "heights", "convicted", "trace"],
    [
      [
        `${(outcome.simulatedMs / 1000).toFixed(0)} s`,
        String(outcome.events),
        String(outcome.commits),
        String(outcome.messages),
        String(outcome.heights),
        offenders.length === 0 ? "none" : offenders.map((author) => `w${author}`).join(" "),
        outcome.trace,
      ],
    ],
  );
  if (outcome.expected !== undefined)
    printLine(
      pc.yellow(
        `an open fault of this algorithm, ${outcome.expected.fault}: ${outcome.expected.failure}`,
      ),
    );
  if (outcome.failure !== undefined) printLine(pc.red(`FAILED ${outcome.failure}`));
  else if (plan.corrupt.size > plan.rule.budget.f)
    printLine(
      pc.yellow("nothing forked; with more than f Byzantine writers, progress is not checked"),
    );
  else
    printLine(
      pc.green(
        "all invariants held, and the hosts converged and made progress once the network had healed",
      ),
    );
}
