#!/usr/bin/env node
// Not through the room's index.ts, which would load all of the room.
import { version } from "../app/host/config/version.ts";
import { optimiseLater } from "./cold-code.ts";
import { exitCodes } from "./lib/exit-codes.ts";
import { helpText } from "./overview.ts";

// Without a listener, Node opens its debugger at this signal, and every local user could read the keys through it.
process.on("SIGUSR1", () => undefined);
process.stdout.on("error", (error: NodeJS.ErrnoException) => {
  // The reader of a pipe may close it early (head, less).
  if (error.code === "EPIPE") process.exit(exitCodes.ok);
  process.stderr.write(`smalti: cannot write the output: ${error.message}\n`);
  process.exit(exitCodes.error);
});
const args = process.argv.slice(2);
// A host decides by its role.
if (!args.includes("start")) optimiseLater();
// The parser of arguments takes half as long to load as Node to start.
const only = args.length === 1 ? args[0] : undefined;
if (only === "--version") process.stdout.write(`${version}\n`);
else if (only === "--help") process.stdout.write(helpText(process.stdout.columns));
else await (await runnerOf(args)).run(args);
// A process can hang for ever if its last work ends while V8 still compiles some of it (nodejs/node#54918).
if (process.cpuUsage().user > 2_000_000) setTimeout(() => undefined, 50);

/** The commands for which people wait most have a bundle of their own (`docs/decisions/33-bundle.md`). */
function runnerOf([first = ""]: readonly string[]): Promise<typeof import("./run.ts")> {
  if (["publish", "ls", "cat", "get"].includes(first)) return import("./run-trees.ts");
  return import("./run.ts");
}
