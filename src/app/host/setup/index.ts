export { type Agreed, type CeremonyOptions, holdCeremony, type Other } from "./ceremony.ts";
export {
  checkedGenesis,
  createHome,
  createTestnet,
  genesisWriter,
  initialRules,
  type Lie,
  type Testnet,
  type TestnetHost,
  type TestnetOptions,
} from "./setup.ts";
