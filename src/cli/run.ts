import { addOverview } from "./overview.ts";
import { parse } from "./program.ts";
import { moduleFor } from "./verbs.ts";

/** Runs one command, and sets the exit code of the process. */
export async function run(args: readonly string[]): Promise<void> {
  try {
    const module = moduleFor(args);
    await parse(args, module === undefined ? addOverview : await module.load());
  } catch (error) {
    // Imported lazily: it loads most of the client, which help and usage errors do not need.
    const { tellFailure } = await import("./failure.ts");
    process.exitCode = await tellFailure(error);
  }
}
