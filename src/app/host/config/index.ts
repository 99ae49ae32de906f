/**
 * A host's configuration. Read `config.ts` first: it has the schema of `config.toml` (`Config`) and
 * the paths in a home directory (`Home`). `environment.ts` applies overrides from `SMALTI_*`
 * variables.
 */

export {
  configurationFault,
  genesisRoundTripFault,
  loadGenesis,
  memberFault,
  refuseUnreadableGenesis,
} from "../../shared/trust-files/index.ts";
export {
  type Config,
  type ConfigInput,
  formatConfig,
  type Home,
  homeOf,
  isWildcardAddress,
  type LieKind,
  lieKinds,
  loadConfig,
  parseConfig,
  parseEndpointFlag,
  splitEndpoint,
} from "./config.ts";
export { loadLogWitnesses } from "./log-witnesses.ts";
export { addresses as addressesSchema, size as sizeSchema } from "./values.ts";
export { version } from "./version.ts";
