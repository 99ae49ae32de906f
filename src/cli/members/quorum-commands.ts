import { type Command, Option } from "commander";
import { fetchListedMirrors } from "../../app/client/health/index.ts";
import { pollMirrors } from "../../app/client/registers/index.ts";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import {
  gridSystem,
  mGridSystem,
  type QuorumKind,
  type QuorumSystem,
  quorumSystemExists,
  thresholdSystem,
} from "../../core/quorum/index.ts";
import { type CommonOptions, selectServers, withOutput, withTrust } from "../lib/context.ts";
import { loadNewestTrust } from "../lib/newest-trust.ts";
import { printJson, printLine, printTable } from "../lib/output.ts";
import { natural } from "../lib/value-flags.ts";

const systems = { threshold: thresholdSystem, grid: gridSystem, "m-grid": mGridSystem } as const;
const kinds = ["dissemination", "masking", "opaque"] as const;

interface ShowOptions extends CommonOptions {
  readonly n: number;
  readonly f?: number;
  readonly system?: keyof typeof systems;
  readonly kind: QuorumKind;
  readonly down: number;
}

/** `smalti quorum`: how many hosts to query if some of them may be Byzantine. */
export function quorumCommands(program: Command): void {
  const quorum = program.command("quorum").description("analyse Byzantine quorum systems");
  withOutput(
    quorum.command("show").description("compare size, load and availability of quorum systems"),
  )
    .requiredOption("--n <members>", "number of members", natural)
    .option(
      "--f <count>",
      "number of Byzantine members to tolerate (default: as many as the system tolerates)",
      natural,
    )
    .addOption(new Option("--system <name>", "show only this system").choices(Object.keys(systems)))
    .addOption(
      new Option(
        "--kind <kind>",
        "kind of Byzantine quorum system, which sets how far two quorums must overlap",
      )
        .choices(kinds)
        .default("dissemination"),
    )
    .option("--down <probability>", "probability that a member is down", probabilityFlag, 0.05)
    .action(show);
}

/** `smalti mirrors`: polls a quorum of mirrors, whose responses are not signed. */
export function mirrorsCommands(program: Command): void {
  const mirrors = program
    .command("mirrors")
    .description("poll the network's mirrors for the height that they serve");
  withOutput(
    withTrust(
      mirrors
        .command("poll")
        .description(
          "find the newest height that enough mirrors report for at least one of them to be honest",
        ),
    ),
  ).action(poll);
}

function probabilityFlag(text: string): number {
  const value = Number(text);
  if (!(value >= 0 && value <= 1))
    throw new ConfigError("USAGE", `--down takes 0 to 1, not ${text}`);
  return value;
}

/**
 * Returns the system that tolerates the most Byzantine members, or exactly `f` if given; `undefined` if there is none.
 */
function strongest(
  name: keyof typeof systems,
  { n, f, kind }: Pick<ShowOptions, "n" | "f" | "kind">,
): QuorumSystem | undefined {
  for (let faults = f ?? Math.floor(n / 3); faults >= (f ?? 0); faults--)
    if (quorumSystemExists(name, { kind, n, f: faults }))
      return systems[name]({ kind, n, f: faults });
  return undefined;
}

/** Returns the systems that exist for these numbers. Throws USAGE if there is none. */
function possibleSystems(options: ShowOptions): readonly QuorumSystem[] {
  const { n, f, system, kind } = options;
  if (n < 1 || n > 10_000) throw new ConfigError("USAGE", `--n takes 1 to 10000, not ${n}`);
  const names = system === undefined ? (["threshold", "grid", "m-grid"] as const) : [system];
  const possible = names.flatMap((name) => strongest(name, options) ?? []);
  if (possible.length > 0) return possible;
  const tolerance = f === undefined ? "" : ` that tolerates ${f} Byzantine members`;
  throw new ConfigError(
    "USAGE",
    `${n} members have no ${kind} ${system ?? "quorum system"}${tolerance}`,
  );
}

function show(options: ShowOptions): void {
  const rows = possibleSystems(options).map((system) => {
    const { name, f, size, load } = system;
    return { system: name, f, size, load, availability: system.availability(options.down) };
  });
  if (options.output === "json")
    return printJson({ n: options.n, kind: options.kind, systems: rows });
  printTable(
    [
      "system",
      "faults",
      "smallest quorum",
      "load of a member",
      `available (each down ${options.down})`,
    ],
    rows.map(({ system, f, size, load, availability }) => [
      system,
      String(f),
      `${size} of ${options.n}`,
      `${(100 * load).toFixed(0)} %`,
      `${(100 * availability).toFixed(4)} %`,
    ]),
  );
}

async function poll(options: CommonOptions): Promise<void> {
  const trust = await loadNewestTrust(options);
  const urls = [
    ...new Set([...selectServers(options, trust), ...(await fetchListedMirrors(trust)).urls]),
  ];
  const { system, mirrors, answers: responses, height } = await pollMirrors(urls);
  const rows = [...responses].map(([member, served]) => ({
    mirror: mirrors[member] ?? "",
    height: served,
  }));
  if (options.output === "json")
    return printJson({
      height,
      system: system.name,
      f: system.f,
      asked: system.size,
      of: system.n,
      mirrors: rows,
    });
  printTable(
    ["mirror", "reported height"],
    rows.map((row) => [row.mirror, String(row.height)]),
  );
  printLine(
    `more than ${system.f} of ${system.n} mirrors report height ${height}, so at least one honest mirror serves it`,
  );
}
