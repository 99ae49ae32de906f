import { readFile } from "node:fs/promises";
import { decodeTextFile } from "../../../core/base/index.ts";
import { type LogWitnessPolicy, parseLogWitnessPolicy } from "../../../core/log-witness/index.ts";
import { ConfigError } from "../genesis/index.ts";

/** Reads a policy file. Throws CONFIG_UNREADABLE, CONFIG_MALFORMED. */
export async function loadLogWitnessPolicy(path: string): Promise<LogWitnessPolicy> {
  const bytes = await readFile(path).catch(({ code }: NodeJS.ErrnoException) => {
    throw new ConfigError(
      "CONFIG_UNREADABLE",
      `the log witness policy "${path}" cannot be read (${code}); check its path and permissions`,
    );
  });
  return parseLogWitnessPolicy(decodeTextFile(bytes, path), path);
}
