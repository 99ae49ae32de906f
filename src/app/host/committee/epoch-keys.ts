import { access, readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import type { Author, PublicKey } from "../../../core/base/index.ts";
import { lineageOf, type Member, type Network } from "../../../core/committee/index.ts";
import {
  createKeyFile,
  eraseKeyFile,
  type LoadedKey,
  loadKeyFile,
  replaceFile,
} from "../../../io/files/index.ts";
import { StorageError } from "../../../io/ports/index.ts";
import { ConfigError } from "../../shared/genesis/index.ts";

/** Keys with which a writer signs in one epoch. */
export interface RoleKeys {
  readonly block: LoadedKey;
  readonly cosign: LoadedKey;
}

type Role = keyof RoleKeys;
const roles = ["block", "cosign"] as const;

/** A group in one of its epochs. */
type EpochOf = Pick<Network, "group" | "epoch">;

/** Prefix of the key files of an epoch. Keys made by `smalti init` have none. */
export function nameOf({ group, epoch }: EpochOf): string {
  return `epoch-${group.slice(0, 16)}-${epoch}-`;
}

/** Prefixes of the key pairs in a directory. */
async function pairsIn(directory: string): Promise<readonly string[]> {
  const names = await readdir(directory);
  return names.flatMap(
    (name) => /^((?:epoch-[0-9a-f]{16}-\d{1,9}-)?)block\.json$/.exec(name)?.[1] ?? [],
  );
}

const fileOf = (directory: string, pair: string, role: Role): string =>
  join(directory, `${pair}${role}.json`);

/** Finds the keys that a configuration names for this host. Throws KEY_*. */
export async function keysNamedBy(
  { blockKey, cosignKey, name }: Pick<Member, "name" | "blockKey" | "cosignKey">,
  directory: string,
): Promise<RoleKeys> {
  for (const pair of await pairsIn(directory)) {
    const block = await keyIn(fileOf(directory, pair, "block"), "block");
    if (block?.publicKey !== blockKey) continue;
    const cosign = await keyIn(fileOf(directory, pair, "cosign"), "cosign");
    if (cosign?.publicKey === cosignKey) return { block, cosign };
  }
  throw new ConfigError(
    "KEY_NOT_NAMED",
    `${directory} lacks the block and cosign keys that the genesis, or a later configuration, names for ${name}; restore them, or have the host replaced: smalti member replace`,
  );
}

/** Checks that a writer has a pair of signing keys: that of `smalti init`, or that of a later epoch. Throws KEY_*. */
export async function checkRoleKeys(directory: string): Promise<void> {
  let fault: unknown;
  // Without any pair, the fault is that the keys of `smalti init` are missing.
  for (const pair of [...(await pairsIn(directory)), ""]) {
    try {
      for (const role of roles) await loadKeyFile(fileOf(directory, pair, role), role);
      return;
    } catch (error) {
      fault ??= error;
    }
  }
  throw fault;
}

function isTorn(error: unknown): boolean {
  return error instanceof StorageError && error.code === "KEY_MALFORMED";
}

/** Loads a key; `undefined` if a crash left its file half written. Such a key was never announced. */
function keyIn(path: string, role: Role): Promise<LoadedKey | undefined> {
  return loadKeyFile(path, role).catch((error: unknown) => {
    if (isTorn(error)) return undefined;
    throw error;
  });
}

/** Returns the keys for a future epoch, always the same ones. They are durable before anybody is told of them. */
export async function freshKeys(directory: string, of: EpochOf): Promise<RoleKeys> {
  const made = async (role: Role): Promise<LoadedKey> => {
    const path = fileOf(directory, nameOf(of), role);
    const isThere = await access(path).then(
      () => true,
      () => false,
    );
    if (!isThere) return createKeyFile(path, role);
    return loadKeyFile(path, role).catch(async (error: unknown) => {
      if (!isTorn(error)) throw error;
      // A crash interrupted the write, so the key was never announced.
      await eraseKeyFile(path);
      return createKeyFile(path, role);
    });
  };
  return { block: await made("block"), cosign: await made("cosign") };
}

/** All block keys that this host has, also those of earlier epochs. */
export async function blockKeysIn(directory: string): Promise<ReadonlyMap<PublicKey, LoadedKey>> {
  const files = (await pairsIn(directory)).map((pair) => fileOf(directory, pair, "block"));
  const keys = await Promise.all(files.map((file) => keyIn(file, "block")));
  return new Map(keys.flatMap((key) => (key === undefined ? [] : [[key.publicKey, key]])));
}

/** Finds the first block key here that is among these. */
export async function blockKeyAmong(
  directory: string,
  keys: readonly PublicKey[],
): Promise<LoadedKey | undefined> {
  for (const pair of await pairsIn(directory)) {
    const key = await keyIn(fileOf(directory, pair, "block"), "block");
    if (key !== undefined && keys.includes(key.publicKey)) return key;
  }
  return undefined;
}

/** Erases keys of past epochs that the present one does not use, but for `kept`. Returns the number of erased files. */
export async function eraseOldKeys(
  directory: string,
  {
    network,
    nodeKey,
    kept = new Set(),
  }: {
    readonly network: Network;
    readonly nodeKey: PublicKey;
    readonly kept?: ReadonlySet<PublicKey>;
  },
): Promise<number> {
  const named = ({ configuration }: Network): readonly PublicKey[] =>
    configuration.members
      .filter((member) => member.nodeKey === nodeKey)
      .flatMap(({ blockKey, cosignKey }) => [blockKey, cosignKey]);
  const now = new Set([...named(network), ...kept]);
  const old = new Set(lineageOf(network).flatMap(named));
  let erased = 0;
  for (const pair of await pairsIn(directory)) {
    for (const role of roles) {
      const path = fileOf(directory, pair, role);
      const key = await loadKeyFile(path, role).catch(() => undefined);
      if (key === undefined || now.has(key.publicKey) || !old.has(key.publicKey)) continue;
      await eraseKeyFile(path);
      erased++;
    }
  }
  return erased;
}

/**
 * Whether this host may have signed in this epoch already, even with another disk. A mark beside the keys says so, so
 * that a host that lost its data directory does not sign twice.
 */
export async function hasEntered(directory: string, of: EpochOf): Promise<boolean> {
  return (await readdir(directory)).includes(`${nameOf(of)}entered`);
}

/**
 * Whether this host has been in a later epoch. A host that lost its data begins in the first epoch and finds this: it
 * can only follow there. Prepared keys prove nothing: a host makes them while its epoch ends, and may use its present
 * ones in the next epoch too.
 */
export async function hasMovedOn(
  directory: string,
  { network, self }: { readonly network: Network; readonly self: Author | undefined },
): Promise<boolean> {
  const member = self === undefined ? undefined : network.configuration.members[self];
  if (member === undefined) return false;
  const { group, epoch } = network;
  const pattern = /^epoch-([0-9a-f]{16})-(\d{1,9})-(entered|block\.json)$/;
  const later = (await readdir(directory)).flatMap((name) => {
    const [, of, number, what] = pattern.exec(name) ?? [];
    return of === group.slice(0, 16) && Number(number) > epoch ? [what] : [];
  });
  if (later.length === 0 || later.includes("entered")) return later.length > 0;
  // Its present keys are erased only when it begins a later epoch.
  return keysNamedBy(member, directory).then(
    () => false,
    (error: unknown) => {
      if ((error as { code?: unknown }).code === "KEY_NOT_NAMED") return true;
      throw error;
    },
  );
}

/**
 * Writes that mark, with the number of the epoch's writers and the URLs of the other ones. It must be durable before
 * anything is signed in the epoch.
 */
export async function markEntered(
  directory: string,
  of: EpochOf,
  others: readonly string[] = [],
): Promise<void> {
  const text = [others.length + 1, ...others].map((line) => `${line}\n`).join("");
  await replaceFile(join(directory, `${nameOf(of)}entered`), text);
}

/** What such a mark says. An earlier release did not note the number of writers. */
interface Mark {
  readonly epoch: number;
  readonly writers: number | undefined;
  readonly others: readonly string[];
}

/** Returns the mark of the last epoch of a group in which this host signed; `undefined` if there is none. */
export async function lastMark(directory: string, of: EpochOf): Promise<Mark | undefined> {
  const epoch = (await readdir(directory)).reduce((last, name) => {
    const [, group, number] = /^epoch-([0-9a-f]{16})-(\d{1,9})-entered$/.exec(name) ?? [];
    return group === of.group.slice(0, 16) ? Math.max(last, Number(number)) : last;
  }, 0);
  if (epoch === 0) return undefined;
  const text = await readFile(join(directory, `${nameOf({ ...of, epoch })}entered`), "utf8");
  const writers = /^\d+(?=\n)/.exec(text)?.[0];
  const others = text.split("\n").filter((url) => /^https?:/.test(url) && URL.canParse(url));
  return { epoch, writers: writers === undefined ? undefined : Number(writers), others };
}

/**
 * Returns the URLs of the writers beside which this host signed last. If it lost its data, the writers of the genesis
 * may all be gone.
 */
export async function writersMet(directory: string, of: EpochOf): Promise<readonly string[]> {
  return (await lastMark(directory, of))?.others ?? [];
}
