export { algorithms, consensusOf, parseGenesis } from "./algorithms.ts";
export { ConfigError, issueText } from "./config-error.ts";
export { type LoadedNetwork, type LoadedTrust, withDagNames } from "./dag-names.ts";
export {
  formatGenesis,
  formatJoinRequest,
  parseJoinRequest,
  parseWriterEntry,
  readGenesis,
  splitsIn,
  withSplit,
} from "./genesis-file.ts";
