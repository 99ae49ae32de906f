import { existsSync } from "node:fs";
import { appendFile, mkdir, rename, rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import type { PublicKey } from "../../../core/base/index.ts";
import type { Member } from "../../../core/committee/index.ts";
import {
  createGuard,
  createKeyFile,
  type KeyRole,
  loadKeyFile,
  lockStore,
  replaceFile,
  syncDirectory,
} from "../../../io/files/index.ts";
import { ConfigError, consensusOf } from "../../shared/genesis/index.ts";
import { type ConfigInput, formatConfig, type Home, homeOf } from "../config/index.ts";
import { formatValidGenesis, genesisWriter, initialRules } from "./setup.ts";

/** As in `smalti genesis make`: a week. */
const epochMs = 7 * 86_400_000;

interface SoleWriterOptions {
  /** Name of the network. */
  readonly name: string;
  readonly config: ConfigInput & { readonly role: "writer"; readonly moniker: string };
  readonly advertised: Pick<Member, "address" | "http">;
}

/**
 * Founds a network of one writer. Its home also gets the keys of the administrator and of a publisher for all trees.
 * It completes an interrupted attempt. Throws NOT_EMPTY, IDENTITY_IN_USE, KEY_*.
 */
export async function createSoleWriter(
  directory: string,
  options: SoleWriterOptions,
): Promise<void> {
  const home = homeOf(directory);
  refuseUsedHome(home);
  await mkdir(home.keysDirectory, { recursive: true, mode: 0o700 });
  await appendFile(pendingGenesisFile(home), "");
  const nodeKey = await loadOrCreateKey(home, "node");
  const lock = await lockStore(home.dataDirectory, nodeKey);
  try {
    // Another process may have finished in the meantime.
    refuseUsedHome(home);
    await writeHome(home, nodeKey, options);
  } finally {
    await lock.release();
  }
}

/** Created before the host's keys, and renamed to the genesis in the last step. */
const pendingGenesisFile = ({ genesisFile }: Home): string => `${genesisFile}.pending`;

/** Whether {@link createSoleWriter} began in this home and did not finish. Its keys have then signed nothing. */
export function isFoundingInterrupted(home: Home): boolean {
  return existsSync(pendingGenesisFile(home)) && !existsSync(home.genesisFile);
}

async function writeHome(
  home: Home,
  nodeKey: PublicKey,
  { name, config, advertised }: SoleWriterOptions,
): Promise<void> {
  const administrator = await loadOrCreateKey(home, "administrator");
  const publisher = await loadOrCreateKey(home, "publisher");
  const blockKey = await loadOrCreateKey(home, "block");
  const cosignKey = await loadOrCreateKey(home, "cosign");
  const guard = join(home.dataDirectory, "guard");
  // An interrupted attempt may have left an incomplete one.
  await rm(guard, { force: true });
  await createGuard(guard);
  await replaceFile(home.configFile, formatConfig(config), { mode: 0o644 });
  const genesis = formatValidGenesis({
    name,
    timeMs: Date.now(),
    ...consensusOf(1, {}),
    writers: [genesisWriter(config.moniker, { nodeKey, blockKey, cosignKey }, advertised)],
    administrators: [administrator],
    publishers: [{ key: publisher, name: "publisher", trees: ["*", "ref:*"] }],
    epochMs,
    ...initialRules({}),
  });
  await replaceFile(pendingGenesisFile(home), genesis, { mode: 0o644 });
  await rename(pendingGenesisFile(home), home.genesisFile);
  await syncDirectory(dirname(home.genesisFile));
}

/** A new genesis would replace or hide the one that commands in this home trust. */
function refuseUsedHome(home: Home): void {
  const { directory, genesisFile, dataDirectory, keysDirectory } = home;
  const hostKeys = ["node", "block", "cosign"].map((role) => join(keysDirectory, `${role}.json`));
  const found = [
    genesisFile,
    join(directory, "genesis.json"),
    ...(isFoundingInterrupted(home) ? [] : [join(dataDirectory, "guard"), ...hostKeys]),
    join(dataDirectory, "log"),
  ].find(existsSync);
  if (found === undefined) return;
  throw new ConfigError(
    "NOT_EMPTY",
    `${found} belongs to an existing network, but ${directory} has no host's configuration; choose another directory with --home`,
  );
}

async function loadOrCreateKey(
  { directory, keysDirectory }: Home,
  role: KeyRole,
): Promise<PublicKey> {
  const file = join(keysDirectory, `${role}.json`);
  const isPersonal = role === "administrator" || role === "publisher";
  const existing = [file, ...(isPersonal ? [join(directory, "keys", `${role}.json`)] : [])].find(
    existsSync,
  );
  const key = existing === undefined ? createKeyFile(file, role) : loadKeyFile(existing, role);
  return (await key).publicKey;
}
