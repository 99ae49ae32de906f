#!/usr/bin/env node
import { optimiseLater } from "./cold-code.ts";
import { exitCodes } from "./exit-codes.ts";
import { run } from "./run.ts";

process.stdout.on("error", (error: NodeJS.ErrnoException) => {
  // The reader of a pipe may close it early (head, less).
  if (error.code === "EPIPE") process.exit(exitCodes.ok);
  process.stderr.write(`smalti: cannot write the output: ${error.message}\n`);
  process.exit(exitCodes.error);
});
// A host decides by its role.
if (!process.argv.includes("start", 2)) optimiseLater();
await run(process.argv.slice(2));
// A process can hang for ever if its last work ends while V8 still compiles some of it (nodejs/node#54918).
if (process.cpuUsage().user > 2_000_000) setTimeout(() => undefined, 50);
