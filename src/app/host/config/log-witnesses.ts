import { resolve } from "node:path";
import type { LogWitness } from "../../../core/log-witness/index.ts";
import { ConfigError } from "../../shared/genesis/index.ts";
import { loadLogWitnessPolicy } from "../../shared/trust-files/index.ts";
import type { Config } from "./config.ts";

/** Returns the log witnesses that a host's config names. Throws as {@link loadLogWitnessPolicy}. */
export async function loadLogWitnesses(
  home: string,
  { log_witnesses: { policy } }: Config,
): Promise<readonly LogWitness[]> {
  if (policy === "") return [];
  const path = resolve(home, policy);
  const { witnesses } = await loadLogWitnessPolicy(path);
  if (witnesses.some(({ url }) => url !== undefined)) return witnesses;
  throw new ConfigError(
    "CONFIG_MALFORMED",
    `${path}: no witness has a URL; a host needs lines like: witness NAME KEY URL`,
  );
}
