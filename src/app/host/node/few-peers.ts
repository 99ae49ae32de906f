import type { PublicKey } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import { lastEpochMarker } from "../committee/index.ts";
import type { Config, Home } from "../config/index.ts";
import { writersToRecoverMin } from "../store/index.ts";

/** Whether a host last signed in a committee whose other writers cannot restore its data. */
export async function hasTooFewPeers(
  { config, home, key }: { readonly config: Config; readonly home: Home; readonly key: PublicKey },
  genesis: Network,
): Promise<boolean> {
  if (config.role !== "writer") return false;
  const signed = await lastEpochMarker(home.keysDirectory, genesis);
  const isFounder = genesis.writers.some(({ nodeKey }) => nodeKey === key);
  const writers = signed === undefined && isFounder ? genesis.writers.length : signed?.writers;
  return writers !== undefined && writers < writersToRecoverMin;
}
