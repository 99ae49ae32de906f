#!/usr/bin/env node
/**
 * The `smalti` command line. Read `command-table.ts` first: it lists every command with its module. A new command needs its
 * own file and one row there. `run.ts` loads and runs a command, `help.ts` formats `--help`, and `lib/failure.ts` prints errors.
 *
 * - `trees/`: publishing, importing, reading and embargoes.
 * - `hosts/`: creating, running and maintaining a host; the genesis; the demo. `serve/`: `smalti serve`.
 * - `members/`: publishers' rights, the committee, epochs, upgrades, refounding, splits and quorum analysis.
 * - `threshold-keys/`: `smalti key`. `messages/`: the ordered broadcast and registers.
 * - `diagnostics/`: `check`, `why` and `clock`. `proofs/`: proofs, audits, evidence and the console.
 * - `tools/`: shell completion, the conformance test and the simulator. `lib/`: shared options, output and exit codes.
 */

// These imports bypass index.ts, which would load the whole module.
import { version } from "../app/host/config/version.ts";
import { helpText } from "./help.ts";
import { completeShortWrites } from "./lib/complete-writes.ts";
import { exitCodes } from "./lib/exit-codes.ts";

// Without a listener, Node opens its debugger on this signal, and any local user could read the keys through it.
process.on("SIGUSR1", () => undefined);
completeShortWrites();
process.stdout.on("error", (error: NodeJS.ErrnoException) => {
  // The reader of a pipe may close it early (head, less). That does not hide a failure that is already known.
  if (error.code === "EPIPE") process.exit(process.exitCode ?? exitCodes.ok);
  process.stderr.write(`smalti: cannot write the output: ${error.message}\n`);
  process.exit(exitCodes.error);
});
const args = process.argv.slice(2);
// Loading commander takes half as long as starting Node, so `--version` and `--help` do without it.
const soleArgument = args.length === 1 ? args[0] : undefined;
if (soleArgument === "--version") process.stdout.write(`${version}\n`);
else if (soleArgument === "--help") process.stdout.write(helpText(process.stdout.columns));
else if (!/^(linux|darwin)$/.test(process.platform)) refusePlatform();
else await (await loadRunner(args)).run(args);
// A process can hang forever if its last task ends while V8 is still compiling (nodejs/node#54918).
if (process.cpuUsage().user > 2_000_000) setTimeout(() => undefined, 50);

function refusePlatform(): void {
  process.stderr.write(
    `smalti: ${process.platform} is not supported; use Linux or macOS. On Windows, use WSL 2 or the container image [USAGE]\n`,
  );
  process.exitCode = exitCodes.usage;
}

/** The most latency-sensitive commands have bundles of their own (`docs/decisions/33-bundle.md`). */
function loadRunner([first = ""]: readonly string[]): Promise<typeof import("./run.ts")> {
  if (["ls", "cat", "get"].includes(first)) return import("./run-reading.ts");
  if (first === "publish") return import("./run-publish.ts");
  if (first === "add") return import("./run-add.ts");
  if (first === "repo") return import("./run-repo.ts");
  return import("./run.ts");
}
