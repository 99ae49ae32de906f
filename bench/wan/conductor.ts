// The first process of the sandbox: creates the links, runs the scenarios, and prints their rows as JSON.
// Its argument is a `WanJob` as JSON.
import { mkdtemp, rm } from "node:fs/promises";
import { join } from "node:path";
import { printJson, printStderr } from "../../src/cli/lib/output.ts";
import { checkLinks } from "./check-links.ts";
import { Links } from "./links.ts";
import { Network } from "./network.ts";
import { Peers } from "./peers.ts";
import { lineOf, type WanRow } from "./rows.ts";
import { fullSizes, smallSizes } from "./scenario.ts";
import { scenarios } from "./scenarios.ts";

/** The scenarios to run, and an empty directory for their files. */
export interface WanJob {
  readonly names: readonly string[];
  readonly isSmall: boolean;
  readonly consensus: string | undefined;
  readonly directory: string;
}

// This process changes the routes and settings of its network namespace, which must not be the machine's.
if (process.pid !== 1) throw new Error("start this with: npm run bench -- wan");
// Standard input closes if the parent is killed.
process.stdin.on("end", () => process.exit(1)).resume();

const job = JSON.parse(process.argv[2] ?? "") as WanJob;
const sizes = job.isSmall ? smallSizes : fullSizes;
const links = await Links.create(job.directory);

async function withPeers<T>(work: (peers: Peers, directory: string) => Promise<T>): Promise<T> {
  const directory = await mkdtemp(join(job.directory, "scenario-"));
  const peers = new Peers(links, directory);
  try {
    await peers.start();
    return await work(peers, directory);
  } finally {
    await peers.stop();
    await rm(directory, { recursive: true, force: true, maxRetries: 3 });
  }
}

const quality = await withPeers((peers) => checkLinks(links, peers));
printStderr(
  `links: round trip ${quality.roundTripMs.toFixed(1)} ms, TCP payload ${quality.payloadMbits.toFixed(1)} Mbit/s, delayed by ${links.delayName}`,
);

const rows: WanRow[] = [];
let hasFailed = false;
for (const [name, scenario] of scenarios) {
  if (!job.names.includes(name)) continue;
  try {
    const measured = await withPeers(async (peers, directory) => {
      await links.shape();
      const network = await Network.create(links, join(directory, "net"), job.consensus);
      const setting = { links, quality, peers, network, sizes, directory };
      return scenario(setting).finally(() => network.net.stop());
    });
    for (const row of measured.map((row) => ({ scenario: name, ...row }))) {
      rows.push(row);
      printStderr(lineOf(row));
    }
  } catch (error) {
    // The other scenarios are still worth their time.
    printStderr(`${name} failed: ${String(error)}`);
    hasFailed = true;
  }
}
printJson(rows);
process.stdout.write("", () => process.exit(hasFailed ? 1 : 0));
