#!/usr/bin/env node
// Not through the room's index.ts, which would load all of the room.
import { version } from "../app/config/version.ts";
import { optimiseLater } from "./cold-code.ts";
import { exitCodes } from "./exit-codes.ts";

process.stdout.on("error", (error: NodeJS.ErrnoException) => {
  // The reader of a pipe may close it early (head, less).
  if (error.code === "EPIPE") process.exit(exitCodes.ok);
  process.stderr.write(`smalti: cannot write the output: ${error.message}\n`);
  process.exit(exitCodes.error);
});
const args = process.argv.slice(2);
// A host decides by its role.
if (!args.includes("start")) optimiseLater();
// Scripts ask this before anything else, and the parser of arguments takes as long to load as Node to start.
if (args.length === 1 && args[0] === "--version") process.stdout.write(`${version}\n`);
else await (await import("./run.ts")).run(args);
// A process can hang for ever if its last work ends while V8 still compiles some of it (nodejs/node#54918).
if (process.cpuUsage().user > 2_000_000) setTimeout(() => undefined, 50);
