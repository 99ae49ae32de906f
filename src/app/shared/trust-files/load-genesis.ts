import { readFile } from "node:fs/promises";
import { decodeTextFile } from "../../../core/base/index.ts";
import { ConfigError, type LoadedNetwork, parseGenesis } from "../genesis/index.ts";
import { refuseUnreadableGenesis } from "./readable-genesis.ts";
import { throwUnlessMissing } from "./unreadable-file.ts";

/** Loads a genesis file with {@link parseGenesis}. */
export async function loadGenesis(path: string): Promise<LoadedNetwork> {
  let bytes: Uint8Array;
  try {
    bytes = await readFile(path);
  } catch (error) {
    throwUnlessMissing(path, error);
    throw new ConfigError(
      "GENESIS_MISSING",
      `no genesis at ${path}; copy the network's genesis.json there`,
    );
  }
  const network = parseGenesis(decodeTextFile(bytes, path), path);
  refuseUnreadableGenesis(network, { source: path, isFounding: false });
  return network;
}
