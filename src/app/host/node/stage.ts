import { access, readdir } from "node:fs/promises";
import { join } from "node:path";
import type { PublicKey } from "../../../core/base/index.ts";
import { lineageOf, type Network } from "../../../core/committee/index.ts";
import { ConfigError } from "../../shared/genesis/index.ts";
import type { Home } from "../config/index.ts";
import { newestKnown, type StageOf, trailName } from "../store/index.ts";

/**
 * Checks the configured role: a writer must be, have been or have asked to become a member of the committee, and a
 * reader must not be one now. Throws NOT_IN_GENESIS, ROLE_MISMATCH.
 */
export function checkRole(of: StageOf, about: { readonly isJoining: boolean }): void {
  checkRoleIn(newestKnown(of), { ...of, ...about });
}

/**
 * Checks the same for a host that has not run yet. What a host has in its data may name it as a writer, and can be read
 * only by the host itself. Throws NOT_IN_GENESIS, ROLE_MISMATCH.
 */
export async function checkFirstRole(
  { dataDirectory, joinFile }: Home,
  of: Pick<StageOf, "role" | "nodeKey"> & { readonly network: Network },
): Promise<void> {
  const isThere = (path: string): Promise<boolean> =>
    access(path).then(
      () => true,
      () => false,
    );
  for (const name of ["state", trailName]) if (await isThere(join(dataDirectory, name))) return;
  checkRoleIn(of.network, { ...of, isJoining: await isThere(joinFile) });
}

function checkRoleIn(
  newest: Network,
  { role, nodeKey, isJoining }: Pick<StageOf, "role" | "nodeKey"> & { readonly isJoining: boolean },
): void {
  const isIn = ({ writers }: Pick<typeof newest, "writers">): boolean =>
    writers.some((writer) => writer.nodeKey === nodeKey);
  if (role === "writer" && !isJoining && !lineageOf(newest).some(isIn))
    throw new ConfigError(
      "NOT_IN_GENESIS",
      'the genesis names no writer with this node key; set role = "reader", use the writer\'s keys, or ask to join: smalti init --join',
    );
  if (role === "reader" && isIn(newest))
    throw new ConfigError(
      "ROLE_MISMATCH",
      'this node key belongs to a writer of the network; set role = "writer", or give this host a key of its own: smalti init',
    );
}

/**
 * Whether a host is about to found its network: it is a writer of the genesis, and has the guard that `smalti init`
 * created, but has never run. A founder that lost its disk has no guard.
 */
export async function isFounding(
  { dataDirectory }: Home,
  { network, nodeKey }: { readonly network: Network; readonly nodeKey: PublicKey },
): Promise<boolean> {
  const names = await readdir(dataDirectory).catch((): readonly string[] => []);
  const isFounder =
    network.parent === undefined && network.writers.some((writer) => writer.nodeKey === nodeKey);
  return isFounder && names.includes("guard") && !names.includes("log");
}
