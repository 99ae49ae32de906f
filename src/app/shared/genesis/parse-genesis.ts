import { algorithms } from "./algorithm-list.ts";
import type { LoadedNetwork } from "./dag-names.ts";
import { readGenesis } from "./genesis-file.ts";

/**
 * Parses and validates the text of a genesis, for any consensus algorithm of this release. `source` names the text in
 * errors, for example by its file name. Throws {@link ConfigError} with GENESIS_* or RULE_*.
 */
export function parseGenesis(text: string, source: string): LoadedNetwork {
  return readGenesis(text, source, algorithms);
}
