import { anyAlgorithm } from "../../../core/consensus/index.ts";
import { algorithms } from "./algorithm-list.ts";
import type { LoadedNetwork } from "./dag-names.ts";
import { readGenesis } from "./genesis-file.ts";

/**
 * Parses and validates the text of a genesis. Downloads can be verified with it even if the network runs a consensus
 * algorithm of a later release. `source` names the text in errors, for example by its file name. Throws {@link
 * ConfigError} with GENESIS_* or RULE_*.
 */
export function parseGenesis(text: string, source: string): LoadedNetwork {
  return readGenesis(text, source, [...algorithms, anyAlgorithm]);
}

/** Like {@link parseGenesis}, for a host: it accepts only the algorithms that it can run, in every epoch. */
export function parseHostGenesis(text: string, source: string): LoadedNetwork {
  return readGenesis(text, source, algorithms);
}
