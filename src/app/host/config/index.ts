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
