/**
 * Loads the files that define what a host or client trusts: the genesis, and a policy of log witnesses. Start with
 * `load-genesis.ts`. `readable-genesis.ts` rejects a genesis whose values hosts could store but not decode again.
 */

export { loadGenesis } from "./load-genesis.ts";
export { loadLogWitnessPolicy } from "./load-witness-policy.ts";
export {
  configurationFault,
  genesisRoundTripFault,
  memberFault,
  refuseUnreadableGenesis,
} from "./readable-genesis.ts";
export { throwUnlessMissing } from "./unreadable-file.ts";
