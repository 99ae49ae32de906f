import { writeFile } from "node:fs/promises";
import { type Command, InvalidArgumentError, Option } from "commander";
import {
  adversaries,
  type ConsensusName,
  cheatsAgainst,
  commandOf,
  committeeSizes,
  consensusNames,
  describePlan,
  diskFaults,
  type HostFault,
  type Outcome,
  type PlanOptions,
  planOf,
  playFlp,
  runEpochs,
  runPlan,
  runRegisters,
  Timeline,
  type Trouble,
  troubles,
} from "../../../sim/index.ts";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import { pc } from "../lib/colours.ts";
import { exitCodes, note, say, sayJson, sayTable } from "../lib/output.ts";
import { natural } from "../trees/reading.ts";

interface Options {
  readonly seed: number;
  readonly epochs?: true;
  readonly registers?: true;
  readonly scenario?: "flp";
  readonly consensus?: ConsensusName;
  readonly writers?: number;
  readonly adversary?: string;
  readonly readers?: number;
  readonly cheats?: number;
  readonly fault?: HostFault;
  readonly off?: readonly Trouble[];
  readonly storm?: number;
  readonly timeline?: string;
  readonly from: number;
  readonly to: number;
  readonly output: string;
}

/** Options that a world of epochs does not take: its seed draws these. */
const drawnByItself = [
  ...["writers", "readers", "adversary", "cheats"],
  ...["fault", "off", "storm", "timeline", "scenario"],
];

const epochsOption = new Option(
  "--epochs",
  "a world in which members, keys and rules change, and committees are lost",
).conflicts(drawnByItself);

const registersOption = new Option(
  "--registers",
  "a world of registers: clients, writers that lie, and committees that follow one another",
).conflicts([...drawnByItself, "epochs", "consensus"]);

/** `smalti simulate`: runs one seed of the simulated world and tells what happened. */
export function simulateCommand(program: Command): void {
  program
    .command("simulate")
    .description(
      "run one seed of the simulated world: unmodified hosts, virtual time, faults and cheaters",
    )
    .option("--seed <S>", "seed that determines the execution", natural, 1)
    .addOption(epochsOption)
    .addOption(registersOption)
    .addOption(
      new Option(
        "--consensus <name>",
        "consensus algorithm (default: dag; with --epochs: drawn)",
      ).choices(consensusNames),
    )
    .addOption(
      new Option(
        "--scenario <name>",
        "flp: an adversary that only delays messages prevents every decision",
      )
        .choices(["flp"])
        .conflicts(drawnByItself.filter((name) => name !== "scenario" && name !== "timeline")),
    )
    .option(
      "--writers <N>",
      `number of writers: ${committeeSizes.join(", ")} (default: drawn)`,
      writersOf,
    )
    .option("--readers <N>", "number of readers (default: drawn)", natural)
    .option(
      "--adversary <X>",
      `make one writer cheat: ${adversaries.map(({ name }) => name).join(", ")}`,
      adversaryOf,
    )
    .option(
      "--cheats <N>",
      "number of writers that cheat; more than the commit rule tolerates should break it",
      natural,
    )
    .option(
      "--fault <what@host:step>",
      `one fault at a durable step of a host's first run, such as crash-before@w0:12; what: ${diskFaults.join(", ")}`,
      faultOf,
    )
    .option("--off <kinds>", `troubles to leave out: ${troubles.join(",")}`, troublesOf)
    .option("--storm <s>", "seconds of trouble before the network heals (default: 25)", natural)
    .option("--timeline <file>", "draw hosts, messages, commits and faults as SVG")
    .option("--from <ms>", "start of the drawing", natural, 0)
    .option("--to <ms>", "end of the drawing", natural, 2000)
    .option("-o, --output <form>", "text or json", "text")
    .action(simulate);
}

function writersOf(text: string): number {
  const n = natural(text);
  if (!committeeSizes.some((size) => size === n))
    throw new InvalidArgumentError(`Expected one of ${committeeSizes.join(", ")}.`);
  return n;
}

function faultOf(text: string): HostFault {
  const [, name, host, step] = /^([a-z-]+)@([wr]\d+):(\d+)$/.exec(text) ?? [];
  const what = diskFaults.find((one) => one === name);
  if (what === undefined || host === undefined || Number(step) < 1)
    throw new InvalidArgumentError(
      `Expected WHAT@HOST:STEP such as eio@w0:12; WHAT is one of ${diskFaults.join(", ")}.`,
    );
  return { what, host, step: Number(step) };
}

function adversaryOf(text: string): string {
  if (adversaries.some(({ name }) => name === text)) return text;
  throw new InvalidArgumentError(
    `Expected one of ${adversaries.map(({ name }) => name).join(", ")}.`,
  );
}

function troublesOf(text: string): Trouble[] {
  return text.split(",").map((name) => {
    const trouble = troubles.find((one) => one === name);
    if (trouble === undefined)
      throw new InvalidArgumentError(`${name} is not one of ${troubles.join(", ")}.`);
    return trouble;
  });
}

/** The parts of a plan that options fix. The seed draws the others. */
function fixedBy(options: Options): PlanOptions {
  const { consensus, writers: n, adversary, off, storm, readers, cheats, fault } = options;
  const able = cheatsAgainst(consensus ?? "dag");
  if (adversary !== undefined && !able.some((name) => name === adversary))
    throw new ConfigError(
      "USAGE",
      `--adversary takes one of ${able.join(", ")} against ${consensus ?? "dag"}, not ${adversary}`,
    );
  const stormMs = storm === undefined ? undefined : storm * 1000;
  const said = { consensus, n, adversary, off, readers, cheats, fault, stormMs };
  return Object.fromEntries(Object.entries(said).filter(([, value]) => value !== undefined));
}

/** Plays the scenario against one algorithm or all, and draws the first to the file of `--timeline`. */
async function simulateFlp({ consensus, timeline, output }: Options): Promise<void> {
  const names = consensus === undefined ? consensusNames : [consensus];
  const played = await Promise.all(names.map((name) => playFlp(name)));
  const [first] = played;
  if (timeline !== undefined && first !== undefined) await writeFile(timeline, first.svg);
  if (output === "json") return sayJson(played.map(({ svg: _, ...said }) => said));
  say("every message arrives, but the one that the writers wait for always comes too late:");
  sayTable(
    ["", "no decision for", "failed leaders", "then decided within"],
    played.map((one) => [
      one.consensus,
      `${(one.undecidedMs / 1000).toFixed(0)} s`,
      String(one.turns),
      `${one.escapeMs.toFixed(0)} ms`,
    ]),
  );
}

async function simulateEpochs({ seed, consensus, output }: Options): Promise<void> {
  const outcome = await runEpochs(seed, consensus);
  const { violation, simulatedMs, epochs, acknowledged, drawn, trace } = outcome;
  const facts = { epochs, messages: acknowledged, trace, reached: [...drawn] };
  if (output === "json") sayJson({ seed, simulatedMs, ...facts, failure: violation ?? null });
  else {
    say(pc.bold(`seed ${seed}: a world of epochs`));
    for (const kind of drawn) say(`  ${kind}`);
    sayTable(
      ["simulated", "epochs", "messages", "trace"],
      [[`${(simulatedMs / 1000).toFixed(0)} s`, String(epochs), String(acknowledged), trace]],
    );
    if (violation === undefined)
      say(pc.green("every epoch had one successor, and no accepted message was lost"));
    else say(pc.red(`FAILED ${violation}`));
  }
  if (violation === undefined) return;
  note(`repeat it with: ${commandOf({ seed }, { epochs: true, ...(consensus && { consensus }) })}`);
  process.exitCode = exitCodes.verification;
}

async function simulateRegisters({ seed, output }: Options): Promise<void> {
  const { violation, simulatedMs, epochs, operations, drawn, trace } = await runRegisters(seed);
  const facts = { epochs, operations, trace, reached: [...drawn] };
  if (output === "json") sayJson({ seed, simulatedMs, ...facts, failure: violation ?? null });
  else {
    say(pc.bold(`seed ${seed}: a world of registers`));
    for (const kind of drawn) say(`  ${kind}`);
    sayTable(
      ["simulated", "epochs", "reads and writes", "trace"],
      [[`${(simulatedMs / 1000).toFixed(0)} s`, String(epochs), String(operations), trace]],
    );
    if (violation === undefined) say(pc.green("what every client was told is linearizable"));
    else say(pc.red(`FAILED ${violation}`));
  }
  if (violation === undefined) return;
  note(`repeat it with: ${commandOf({ seed }, { registers: true })}`);
  process.exitCode = exitCodes.verification;
}

async function simulate(options: Options): Promise<void> {
  if (options.registers === true) return simulateRegisters(options);
  if (options.epochs === true) return simulateEpochs(options);
  if (options.scenario === "flp") return simulateFlp(options);
  const { seed } = options;
  const fixed = fixedBy(options);
  const plan = planOf(seed, fixed);
  const timeline = new Timeline({
    fromMs: options.from,
    toMs: Math.max(options.from + 1, options.to),
  });
  const outcome = await runPlan(plan, (world) => timeline.watch(world));
  if (options.timeline !== undefined) {
    const title = `seed ${seed}: ${describePlan(plan)}`;
    await writeFile(options.timeline, timeline.svg(title));
    note(`drew ${options.from} to ${options.to} ms into ${options.timeline}`);
  }
  if (options.output === "json") sayJson(factsOf(outcome));
  else tell(outcome, timeline);
  if (outcome.failure === undefined) return;
  note(`repeat it with: ${commandOf(plan, fixed)}`);
  process.exitCode = exitCodes.verification;
}

function factsOf(outcome: Outcome): object {
  const { plan, reached, misdeeds, ...rest } = outcome;
  return {
    seed: plan.seed,
    plan: describePlan(plan),
    ...rest,
    failure: outcome.failure ?? null,
    reached: Object.fromEntries(reached),
    misdeeds: Object.fromEntries(misdeeds),
  };
}

function tell(outcome: Outcome, timeline: Timeline): void {
  const { plan, culprits } = outcome;
  say(pc.bold(`seed ${plan.seed}: ${describePlan(plan)}`));
  const stories = timeline.notes.filter(({ kind }) => kind !== "commit");
  for (const { atMs, host, text } of stories.slice(0, 40))
    say(`  ${(atMs / 1000).toFixed(2).padStart(6)} s  ${(host ?? "").padEnd(4)} ${text}`);
  if (stories.length > 40) say(pc.dim(`  … and ${stories.length - 40} more`));
  sayTable(
    ["simulated", "events", "commits", "messages", "heights", "proven cheaters", "trace"],
    [
      [
        `${(outcome.simulatedMs / 1000).toFixed(0)} s`,
        String(outcome.events),
        String(outcome.commits),
        String(outcome.messages),
        String(outcome.heights),
        culprits.length === 0 ? "none" : culprits.map((author) => `w${author}`).join(" "),
        outcome.trace,
      ],
    ],
  );
  if (outcome.failure === undefined)
    say(
      pc.green(
        "all invariants held, and the hosts converged and made progress once the network had healed",
      ),
    );
  else say(pc.red(`FAILED ${outcome.failure}`));
}
