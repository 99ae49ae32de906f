/**
 * Parses and formats the genesis file and requests to join, for both Node and browsers. Start with `genesis-file.ts`.
 * `algorithm-list.ts` lists the consensus algorithms that a genesis may name. `LoadedNetwork` and `LoadedTrust` are the
 * library's `Network` and `Trust`, and `ConfigError` reports a mistake in a file, a flag or the environment.
 */

export { algorithms } from "./algorithm-list.ts";
export { consensusOf } from "./algorithms.ts";
export { ConfigError, issueText } from "./config-error.ts";
export { type LoadedNetwork, type LoadedTrust, withDagNames } from "./dag-names.ts";
export { formatLink, type LinkParts } from "./format-link.ts";
export {
  formatGenesis,
  formatJoinRequest,
  parseJoinRequest,
  parseWriterEntry,
  readGenesis,
  splitsIn,
  withSplit,
} from "./genesis-file.ts";
export { parseGenesis, parseHostGenesis } from "./parse-genesis.ts";
