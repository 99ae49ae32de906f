import { access } from "node:fs/promises";
import { join } from "node:path";
import type { PublicKey } from "../../../../core/base/index.ts";
import { lineageOf, type Network } from "../../../../core/committee/index.ts";
import { listIfPresent } from "../../../../io/files/index.ts";
import { ConfigError } from "../../../shared/genesis/index.ts";
import type { Home } from "../../config/index.ts";
import {
  type EpochPositionInputs,
  newestKnownNetwork,
  toStorageError,
  trailDirectoryName,
} from "../../store/index.ts";

/**
 * Checks the configured role: a writer must be, have been or have requested to become a member of the committee, and a
 * reader must not be one now. Throws NOT_IN_GENESIS, ROLE_MISMATCH.
 */
export function checkRole(
  inputs: EpochPositionInputs,
  options: { readonly isJoining: boolean },
): void {
  checkRoleIn(newestKnownNetwork(inputs), { ...inputs, ...options });
}

/**
 * Like {@link checkRole}, for a host that has not run yet. A host with data is not checked: its data may name it as a
 * writer, and only the running host can read them. Throws NOT_IN_GENESIS, ROLE_MISMATCH.
 */
export async function checkFirstRole(
  { dataDirectory, joinFile }: Home,
  inputs: Pick<EpochPositionInputs, "role" | "nodeKey"> & { readonly network: Network },
): Promise<void> {
  const exists = (path: string): Promise<boolean> =>
    access(path).then(
      () => true,
      () => false,
    );
  for (const name of ["state", trailDirectoryName])
    if (await exists(join(dataDirectory, name))) return;
  checkRoleIn(inputs.network, { ...inputs, isJoining: await exists(joinFile) });
}

function checkRoleIn(
  newest: Network,
  {
    role,
    nodeKey,
    isJoining,
  }: Pick<EpochPositionInputs, "role" | "nodeKey"> & { readonly isJoining: boolean },
): void {
  const isMember = ({ writers }: Pick<typeof newest, "writers">): boolean =>
    writers.some((writer) => writer.nodeKey === nodeKey);
  if (role === "writer" && !isJoining && !lineageOf(newest).some(isMember))
    throw new ConfigError(
      "NOT_IN_GENESIS",
      'the genesis names no writer with this node key; set role = "reader", use the writer\'s keys, or ask to join: smalti init --join URL',
    );
  if (role === "reader" && isMember(newest))
    throw new ConfigError(
      "ROLE_MISMATCH",
      'this node key belongs to a writer of the network; set role = "writer", or give this host a key of its own: smalti init',
    );
}

/**
 * Whether a host is about to found its network: it is a writer of the genesis, and has the guard file that `smalti
 * init` created, but has never run. A founder that lost its disk has no guard file.
 */
export async function isFounding(
  { dataDirectory }: Home,
  { network, nodeKey }: { readonly network: Network; readonly nodeKey: PublicKey },
): Promise<boolean> {
  const names = await listIfPresent(dataDirectory).catch((error: unknown) => {
    throw toStorageError(error, dataDirectory);
  });
  const isFounder =
    network.parent === undefined && network.writers.some((writer) => writer.nodeKey === nodeKey);
  return isFounder && names.includes("guard") && !names.includes("log");
}
