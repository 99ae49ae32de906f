/**
 * A host's configuration. Read `config.ts` first: it has the schema of `config.toml` (`Config`) and
 * the paths in a home directory (`Home`). `environment.ts` applies overrides from `SMALTI_*`
 * variables. `load-genesis.ts` loads the genesis file, and `readable-genesis.ts` rejects a genesis
 * whose values hosts could store but not decode again.
 */

export {
  type Config,
  type ConfigInput,
  checkedEndpoint,
  formatConfig,
  type Home,
  homeOf,
  isAnyAddress,
  type LieKind,
  lieKinds,
  loadConfig,
  splitEndpoint,
} from "./config.ts";
export { loadGenesis } from "./load-genesis.ts";
export {
  configurationFault,
  memberFault,
  refuseUnreadableGenesis,
  unreadablePart,
} from "./readable-genesis.ts";
export { version } from "./version.ts";
