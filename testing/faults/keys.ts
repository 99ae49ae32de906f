import { join } from "node:path";
import type { Network } from "../../src/core/committee/index.ts";
import type { Signer } from "../../src/core/crypto/index.ts";
import { loadKeyFile } from "../../src/io/files/index.ts";

/** Loads a signing key of a writer for an epoch. */
export type KeyLoader = (
  role: "block" | "cosign",
  network: Pick<Network, "group" | "epoch">,
) => Promise<Signer>;

/** Looks up the keys of a writer as the writer does: those of an epoch, or else its initial ones. */
export function createKeyLoader(directory: string): KeyLoader {
  return async (role, { group, epoch }) => {
    const epochFile = join(directory, `epoch-${group.slice(0, 16)}-${epoch}-${role}.json`);
    const loaded = await loadKeyFile(epochFile, role).catch(() =>
      loadKeyFile(join(directory, `${role}.json`), role),
    );
    return loaded.signer;
  };
}
