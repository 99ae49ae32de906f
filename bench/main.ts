import { parseArgs } from "node:util";
import { algorithms } from "../src/app/shared/genesis/index.ts";
import { printJson, printLine, printStderr, printTable } from "../src/cli/lib/output.ts";
import { benchArchive } from "./archive/archive.ts";
import { benchBroadcast, benchBroadcastSoak } from "./broadcast.ts";
import { benchBucket } from "./bucket.ts";
import { benchBytes } from "./bytes/bytes.ts";
import { benchCache } from "./cache.ts";
import { benchCommand } from "./command.ts";
import { repeat } from "./compare.ts";
import { benchConsensus } from "./consensus.ts";
import { benchDownloadLink } from "./download-link.ts";
import { benchArrivals, benchBoundaries } from "./epochs.ts";
import { benchExport } from "./export.ts";
import { benchFailing } from "./failing.ts";
import { benchFlood } from "./flood.ts";
import { benchFloor } from "./floor.ts";
import { benchFollowers, benchGrowth, benchLarge } from "./hosts.ts";
import { benchLight } from "./light.ts";
import { benchMemory } from "./memory.ts";
import { benchMirror } from "./mirror.ts";
import { benchPackages } from "./packages.ts";
import { benchProtocols } from "./protocols.ts";
import { benchReaders } from "./readers.ts";
import { benchRegisters } from "./registers.ts";
import { benchServe } from "./serve.ts";
import { benchSigning } from "./signing.ts";
import { benchSoak } from "./soak.ts";
import { benchStart, benchTrees } from "./state.ts";
import { benchTail } from "./tail.ts";
import { benchUplink } from "./uplink.ts";
import { markdownOf, type WanRow } from "./wan/rows.ts";
import { benchWan } from "./wan/sandbox.ts";
import { benchWriteCheck } from "./write-check.ts";

const { values, positionals, tokens } = parseArgs({
  tokens: true,
  allowPositionals: true,
  options: {
    json: { type: "boolean", default: false },
    /** Runs everything once, so small that it says nothing about speed: for tests. */
    small: { type: "boolean", default: false },
    /** Repeats each benchmark in fresh processes, and reports medians. */
    runs: { type: "string" },
    /** A built clone of another release, whose benchmarks alternate with these. */
    control: { type: "string" },
    minutes: { type: "string", default: "10" },
    /** For `growth` (default 2000) and `soak` (default 100 000): number of heights. */
    heights: { type: "string" },
    /** For `registers`: number of registers when a new writer joins; several, separated by commas. */
    registers: { type: "string", default: "1000,100000" },
    /** For `readers`: number of readers. */
    readers: { type: "string", default: "60" },
    /** For `broadcast`: compares consensus algorithms instead; names separated by commas, or `all`. For `wan`: one name. */
    consensus: { type: "string" },
    /** For `flood`: the `main.js` of another build, to measure that one instead. */
    program: { type: "string" },
    /** For `archive`: number of files. */
    files: { type: "string", default: "100000" },
    /** For `bytes`: the size of the archive, and the memory that the machine keeps, in 10^9 bytes. */
    gigabytes: { type: "string", default: "5" },
    memory: { type: "string" },
    /** For `archive` and `bytes`: where the generated tree stays for the next run. */
    dir: { type: "string" },
    /** For `memory`: number of publishers. */
    keys: { type: "string", default: "1" },
    /** For `wan`, `archive`, `bytes` and `memory`: the scenarios to run, separated by commas. */
    only: { type: "string" },
  },
});
// Reading these certificates slows down a start. Nothing here needs them.
delete process.env["NODE_EXTRA_CA_CERTS"];
const isSmall = values.small;
const MiB = 2 ** 20;

type Row = Readonly<Record<string, string | number | undefined>>;
const benches: Readonly<Record<string, () => Promise<readonly object[]>>> = {
  broadcast: () => {
    const size = { runMs: isSmall ? 500 : 6000, isSmall };
    const { consensus } = values;
    if (consensus === undefined) return benchBroadcast(size);
    const names = consensus === "all" ? algorithms.map(({ name }) => name) : consensus.split(",");
    return benchConsensus(names, size);
  },
  mirror: () =>
    benchMirror(
      isSmall
        ? { files: 200, large: 2, largeBytes: MiB }
        : { files: 10_000, large: 8, largeBytes: 128 * MiB },
    ),
  flood: () =>
    benchFlood({
      ...(isSmall
        ? { connections: 4, heights: 3, files: 20, runMs: 100 }
        : { connections: 300, heights: 1000, files: 5000, runMs: 3000 }),
      program: values.program,
    }),
  floor: () => (isSmall ? benchFloor(2, MiB) : benchFloor(8, 128 * MiB)),
  command: () => benchCommand(isSmall ? 1 : 41),
  uplink: () =>
    benchUplink({
      files: isSmall ? 3 : 16,
      fileBytes: (isSmall ? 4 : 32) * MiB,
      bytesPerMs: 62_500,
    }),
  serve: () =>
    benchServe(
      isSmall
        ? { files: 50, largeBytes: MiB, seconds: 1 }
        : { files: 1000, largeBytes: 128 * MiB, seconds: 6 },
    ),
  light: () => benchLight(isSmall ? { packages: 5, runs: 1 } : { packages: 300, runs: 3 }),
  cache: () =>
    benchCache(
      isSmall
        ? { packages: 5, largeBytes: MiB, runs: 1 }
        : { packages: 300, largeBytes: 128 * MiB, runs: 3 },
    ),
  packages: async () =>
    isSmall
      ? benchPackages(5, 1)
      : [...(await benchPackages(1000, 15)), ...(await benchPackages(60_000, 3))],
  export: () => (isSmall ? benchExport(50, 1) : benchExport(5000, 20)),
  bucket: () => benchBucket(isSmall ? 1 : 200),
  "download-link": () => benchDownloadLink(isSmall ? 20 : 2048),
  trees: () => benchTrees(isSmall ? 10_000 : 1_000_000),
  start: () => benchStart(isSmall ? 5000 : 1_000_000),
  large: () => benchLarge(isSmall ? 500 : 100_000),
  followers: () => benchFollowers(isSmall ? [3] : [0, 100, 300], isSmall ? 2 : 20),
  tail: () => (isSmall ? benchTail(4000, 1) : benchTail(400_000, 3)),
  failing: () => benchFailing(isSmall ? 1 : 9),
  boundaries: () =>
    benchBoundaries(isSmall ? { batch: 10, loadMs: 300 } : { batch: 1000, loadMs: 5000 }),
  arrivals: () =>
    benchArrivals(isSmall ? { epochs: 3, entries: 1000 } : { epochs: 100, entries: 1_000_000 }),
  registers: () =>
    benchRegisters({
      ...(isSmall ? { runMs: 200, isSmall } : { runMs: 5000, isSmall }),
      registers: isSmall ? [300] : values.registers.split(",").map(Number),
    }),
  readers: () =>
    benchReaders(
      isSmall
        ? { readers: 3, largeBytes: MiB, files: 20, idleS: 1 }
        : { readers: Number(values.readers), largeBytes: 64 * MiB, files: 1000, idleS: 30 },
    ),
  growth: () => benchGrowth(isSmall ? 10 : Number(values.heights ?? 2000), isSmall ? 2 : 24),
  signing: () => (isSmall ? benchSigning([4], 1) : benchSigning([4, 13], 5)),
  protocols: () =>
    benchProtocols(
      isSmall ? { rounds: 1, requests: 1, files: 5 } : { rounds: 15, requests: 25, files: 1000 },
    ),
  "write-check": async () => benchWriteCheck(isSmall ? 1 : 15),
  archive: () =>
    benchArchive({
      files: isSmall ? 200 : Number(values.files),
      directory: values.dir,
      names: values.only?.split(","),
      isSmall,
    }),
  bytes: () =>
    benchBytes({
      gigabytes: isSmall ? 0.02 : Number(values.gigabytes),
      memoryGB: values.memory === undefined ? undefined : Number(values.memory),
      directory: values.dir,
      names: values.only?.split(","),
      isSmall,
    }),
  memory: () => benchMemory({ names: values.only?.split(","), keys: Number(values.keys), isSmall }),
  wan: () => benchWan({ names: values.only?.split(","), isSmall, consensus: values.consensus }),
  "broadcast-soak": () => benchBroadcastSoak(Number(values.minutes)),
  soak: () =>
    benchSoak(
      isSmall
        ? { heights: 6, epochs: 1, trees: 2, retained: 2 }
        : { heights: Number(values.heights ?? 100_000), epochs: 10, trees: 24, retained: 100 },
    ),
};
const usual = [
  "broadcast",
  "mirror",
  "flood",
  "floor",
  "command",
  "uplink",
  "serve",
  "light",
  "trees",
  "start",
  "large",
  "followers",
  "failing",
  "growth",
  "boundaries",
  "arrivals",
  "registers",
  "readers",
  "signing",
];

function text(value: string | number | undefined): string {
  if (value === undefined) return "–";
  if (typeof value === "string") return value;
  if (Number.isInteger(value)) return String(value);
  return value >= 1000 ? value.toFixed(0) : value.toPrecision(3);
}

const { control } = values;
const runs = values.runs === undefined ? undefined : Number(values.runs);
if (runs !== undefined && !(Number.isInteger(runs) && runs > 0))
  throw new Error(`--runs takes a positive number, not ${values.runs}`);
const isRepeated = runs !== undefined || control !== undefined;
const args = tokens.flatMap((token) =>
  token.kind === "option" && !["runs", "control", "json"].includes(token.name)
    ? [token.rawName, ...(token.value === undefined ? [] : [token.value])]
    : [],
);

const results: Record<string, readonly object[]> = {};
for (const name of positionals.length === 0 ? usual : positionals) {
  const bench = benches[name];
  if (bench === undefined)
    throw new Error(`unknown benchmark ${name}; use one of ${Object.keys(benches).join(", ")}`);
  printStderr(`${name} …`);
  const rows = isRepeated ? await repeat(name, { runs: runs ?? 3, control, args }) : await bench();
  results[name] = rows;
  if (values.json) continue;
  if (name === "wan" && !isRepeated) {
    for (const line of markdownOf(rows as readonly WanRow[])) printLine(line);
    continue;
  }
  const heads = [...new Set(rows.flatMap((row) => Object.keys(row)))];
  printTable(
    heads,
    rows.map((row) => heads.map((head) => text((row as Row)[head]))),
  );
}
if (values.json) printJson(results);
