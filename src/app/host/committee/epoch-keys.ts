import { readdir, readFile, stat } from "node:fs/promises";
import { join } from "node:path";
import { type Author, codeOf, hasCode, type PublicKey, toHex } from "../../../core/base/index.ts";
import { lineageOf, type Member, type Network } from "../../../core/committee/index.ts";
import {
  createKeyFile,
  eraseKeyFile,
  type LoadedKey,
  loadKeyFile,
  replaceFile,
  syncDirectory,
  unlessAbsent,
} from "../../../io/files/index.ts";
import { ConfigError } from "../../shared/genesis/index.ts";

/** Keys with which a writer signs in one epoch. */
export interface RoleKeys {
  readonly block: LoadedKey;
  readonly cosign: LoadedKey;
}

type Role = keyof RoleKeys;
const roles = ["block", "cosign"] as const;

/** A group in one of its epochs. */
type GroupEpoch = Pick<Network, "group" | "epoch">;

/** Prefix of the key files of an epoch. Keys created by `smalti init` have none. */
export function keyFilePrefix({ group, epoch }: GroupEpoch): string {
  return `epoch-${group.slice(0, 16)}-${epoch}-`;
}

/** Prefixes of the key pairs in a directory that have a file for a role. A crash during erasure leaves half a pair. */
async function listKeyPairs(directory: string, role: Role = "block"): Promise<readonly string[]> {
  const pattern = new RegExp(`^((?:epoch-[0-9a-f]{16}-\\d{1,9}-)?)${role}\\.json$`);
  return (await readdir(directory)).flatMap((name) => pattern.exec(name)?.[1] ?? []);
}

const keyFile = (directory: string, pair: string, role: Role): string =>
  join(directory, `${pair}${role}.json`);

/** Finds the keys that a configuration names for this host. Throws KEY_*. */
export async function loadRoleKeys(
  { blockKey, cosignKey, name }: Pick<Member, "name" | "blockKey" | "cosignKey">,
  directory: string,
): Promise<RoleKeys> {
  for (const pair of await listKeyPairs(directory)) {
    const block = await loadIfIntact(keyFile(directory, pair, "block"), "block");
    if (block?.publicKey !== blockKey) continue;
    const cosign = await loadIfIntact(keyFile(directory, pair, "cosign"), "cosign");
    if (cosign?.publicKey === cosignKey) return { block, cosign };
  }
  throw new ConfigError(
    "KEY_NOT_NAMED",
    `${directory} lacks the block and cosign keys that the genesis, or a later configuration, names for ${name}; restore them, or have the host replaced: smalti member replace WRITER REQUEST`,
  );
}

/** Checks that a writer has a pair of signing keys: that of `smalti init`, or that of a later epoch. Throws KEY_*. */
export async function checkRoleKeys(directory: string): Promise<void> {
  let fault: unknown;
  // Without any pair, the fault is that the keys of `smalti init` are missing.
  for (const pair of [...(await listKeyPairs(directory)), ""]) {
    try {
      for (const role of roles) await loadKeyFile(keyFile(directory, pair, role), role);
      return;
    } catch (error) {
      fault ??= error;
    }
  }
  throw fault;
}

/** A crash leaves zeros, or too few bytes, in a key file that was being created or erased. */
function isTorn(error: unknown): boolean {
  return ["KEY_MALFORMED", "BAD_ENCODING"].includes(codeOf(error));
}

/** Loads a listed key; `undefined` if it is torn, and so was never announced or is obsolete, or was erased just now. */
function loadIfIntact(path: string, role: Role): Promise<LoadedKey | undefined> {
  return loadKeyFile(path, role).catch((error: Error) => {
    if (isTorn(error) || hasCode(error.cause, "ENOENT")) return undefined;
    throw error;
  });
}

/**
 * Creates or loads the keys for a future epoch, so they are always the same. They are durable before they are
 * announced.
 */
export async function freshKeys(directory: string, target: GroupEpoch): Promise<RoleKeys> {
  const loadOrCreate = async (role: Role): Promise<LoadedKey> => {
    const path = keyFile(directory, keyFilePrefix(target), role);
    if ((await unlessAbsent(path, stat)) === undefined) return createKeyFile(path, role);
    return loadKeyFile(path, role).catch(async (error: unknown) => {
      if (!isTorn(error)) throw error;
      // A crash interrupted the write, so the key was never announced.
      await eraseKeyFile(path);
      return createKeyFile(path, role);
    });
  };
  return { block: await loadOrCreate("block"), cosign: await loadOrCreate("cosign") };
}

/** All block keys that this host has, also those of earlier epochs. */
export async function loadBlockKeys(directory: string): Promise<ReadonlyMap<PublicKey, LoadedKey>> {
  const files = (await listKeyPairs(directory)).map((pair) => keyFile(directory, pair, "block"));
  const keys = await Promise.all(files.map((file) => loadIfIntact(file, "block")));
  return new Map(keys.flatMap((key) => (key === undefined ? [] : [[key.publicKey, key]])));
}

/** Finds the first local block key that is among `keys`. */
export async function findBlockKey(
  directory: string,
  keys: readonly PublicKey[],
): Promise<LoadedKey | undefined> {
  for (const pair of await listKeyPairs(directory)) {
    const key = await loadIfIntact(keyFile(directory, pair, "block"), "block");
    if (key !== undefined && keys.includes(key.publicKey)) return key;
  }
  return undefined;
}

/**
 * Erases keys of past epochs that the current one does not use, except for `kept`. Returns the number of erased files.
 */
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
  const keysInEpoch = ({ configuration }: Network): readonly PublicKey[] =>
    configuration.members
      .filter((member) => member.nodeKey === nodeKey)
      .flatMap(({ blockKey, cosignKey }) => [blockKey, cosignKey]);
  const needed = new Set([...keysInEpoch(network), ...kept]);
  const old = new Set(lineageOf(network).flatMap(keysInEpoch));
  let erased = 0;
  for (const role of roles) {
    for (const pair of await listKeyPairs(directory, role)) {
      const path = keyFile(directory, pair, role);
      const key = await loadIfIntact(path, role);
      if (key === undefined || needed.has(key.publicKey) || !old.has(key.publicKey)) continue;
      await eraseKeyFile(path);
      erased++;
    }
  }
  return erased;
}

/**
 * Whether this host may already have signed in this epoch, even with another disk. A marker file beside the keys
 * records that, so that a host that lost its data directory does not sign twice.
 */
export async function hasEntered(directory: string, target: GroupEpoch): Promise<boolean> {
  return (await readdir(directory)).includes(`${keyFilePrefix(target)}entered`);
}

/** An epoch with its place in a history. A refounding that was abandoned has the number of another epoch. */
type EnteredEpoch = GroupEpoch & Partial<Pick<Network, "parent" | "configurationDigest">>;

const markerFile = (directory: string, target: GroupEpoch): string =>
  join(directory, `${keyFilePrefix(target)}entered`);

function historyLine({ parent, configurationDigest }: EnteredEpoch): string {
  const root = toHex(parent?.at.root ?? new Uint8Array(0));
  // The log names the document of a refounding, so two with one checkpoint and committee are rivals too.
  const document = parent?.at.refounded?.document;
  return ["history", root, configurationDigest ?? "", ...(document ? [document] : [])].join(" ");
}

/** Whether this host has signed in another epoch with this number. Signing in both would convict it. */
export async function hasEnteredRival(directory: string, target: EnteredEpoch): Promise<boolean> {
  if (!(await hasEntered(directory, target))) return false;
  const [line] = /^history .*/m.exec(await readFile(markerFile(directory, target), "utf8")) ?? [];
  // Releases up to 0.3.0 do not write this line.
  return line !== undefined && line !== historyLine(target);
}

/**
 * Whether this host has been in a later epoch. A host that lost its data starts in the first epoch, and may then only
 * follow. Prepared keys prove nothing: a host creates them while its epoch ends, and may use its current keys in the
 * next epoch too.
 */
export async function hasEnteredLaterEpoch(
  directory: string,
  { network, self }: { readonly network: Network; readonly self: Author | undefined },
): Promise<boolean> {
  const member = self === undefined ? undefined : network.configuration.members[self];
  if (member === undefined) return false;
  const { group, epoch } = network;
  const pattern = /^epoch-([0-9a-f]{16})-(\d{1,9})-(entered|block\.json)$/;
  const later = (await readdir(directory)).flatMap((name) => {
    const [, groupPrefix, epochText, suffix] = pattern.exec(name) ?? [];
    return groupPrefix === group.slice(0, 16) && Number(epochText) > epoch ? [suffix] : [];
  });
  if (later.length === 0 || later.includes("entered")) return later.length > 0;
  // Its current keys are erased only when it begins a later epoch.
  return loadRoleKeys(member, directory).then(
    () => false,
    (error: unknown) => {
      if (hasCode(error, "KEY_NOT_NAMED")) return true;
      throw error;
    },
  );
}

/**
 * Writes the marker of {@link hasEntered}, with the number of the epoch's writers, the URLs of the others and its
 * history. It must be durable before anything is signed in the epoch.
 */
export async function markEntered(
  directory: string,
  target: EnteredEpoch,
  others: readonly string[] = [],
): Promise<void> {
  const text = [others.length + 1, ...others, historyLine(target)]
    .map((line) => `${line}\n`)
    .join("");
  const path = markerFile(directory, target);
  // A restart needs no free space. The sync completes a rename that a crash has interrupted.
  const isWritten = (await readFile(path, "utf8").catch(() => undefined)) === text;
  await (isWritten ? syncDirectory(directory) : replaceFile(path, text));
}

/** The content of an epoch marker. An earlier release did not record the number of writers. */
interface EpochMarker {
  readonly epoch: number;
  readonly writers: number | undefined;
  readonly others: readonly string[];
}

/** Returns the marker of the last epoch of a group in which this host signed; `undefined` if there is none. */
export async function lastEpochMarker(
  directory: string,
  target: GroupEpoch,
): Promise<EpochMarker | undefined> {
  const epoch = (await readdir(directory)).reduce((last, name) => {
    const [, group, epochText] = /^epoch-([0-9a-f]{16})-(\d{1,9})-entered$/.exec(name) ?? [];
    return group === target.group.slice(0, 16) ? Math.max(last, Number(epochText)) : last;
  }, 0);
  if (epoch === 0) return undefined;
  const text = await readFile(markerFile(directory, { ...target, epoch }), "utf8");
  const writers = /^\d+(?=\n)/.exec(text)?.[0];
  const others = text.split("\n").filter((url) => /^https?:/.test(url) && URL.canParse(url));
  return { epoch, writers: writers === undefined ? undefined : Number(writers), others };
}

/**
 * Returns the URLs of the other writers of the last epoch in which this host signed. If it lost its data, the writers
 * of the genesis may all be gone.
 */
export async function lastKnownWriters(
  directory: string,
  target: GroupEpoch,
): Promise<readonly string[]> {
  return (await lastEpochMarker(directory, target))?.others ?? [];
}
