/** Signs the document that refounds a network: a new one, that of an earlier run, or that of another administrator. */

import { existsSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { resolve } from "node:path";
import type { EpochTrust, ProvenBase } from "../../app/client/verify/index.ts";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import { CodedError, equalBytes } from "../../core/base/index.ts";
import { configurationDigest, type Network } from "../../core/committee/index.ts";
import {
  addRefoundingSignatures,
  readRefounding,
  signRefounding,
  type Trust,
  type VerifiedBase,
} from "../../core/proof/index.ts";
import type { LoadedKey } from "../../io/files/index.ts";
import { printStderr } from "../lib/output.ts";
import { findMember } from "./find-member.ts";
import { readJoinRequestFile } from "./join-request.ts";
import { refoundInCeremony } from "./refound-ceremony.ts";
import {
  allServers,
  type Committee,
  draftOf,
  freshCommittee,
  hasSameHosts,
  isOutdated,
  namedWriters,
  newestBase,
  type RefoundOptions,
  refuseAlive,
  type SigningContext,
} from "./refound-draft.ts";
import { reviewDraft } from "./refound-review.ts";

/** Creates the refounding document, or reads that of another administrator, and signs it. */
export async function signDocument(
  files: readonly string[],
  context: SigningContext,
): Promise<Uint8Array> {
  const { keys, options } = context;
  if (options.with !== undefined) return signInCeremony(files, context);
  if (options.at !== undefined || options.listen !== undefined)
    throw new ConfigError(
      "USAGE",
      "--at and --listen need --with, which lists the other administrators",
    );
  const signers = keys.map(({ signer }) => signer);
  if (options.sign === undefined) {
    const { committee, newest } = await rebuild(files, context);
    const earlier = await earlierDocument(committee, newest, context);
    return earlier === undefined
      ? signRefounding(draftOf(committee, newest, Date.now()), signers)
      : withSignatures(earlier, signers);
  }
  const wire = new Uint8Array(await readFile(options.sign));
  return (await reviewDraft(wire, files, context)) ? withSignatures(wire, signers) : wire;
}

/**
 * Returns the document with which the newest epoch began, if the arguments ask for that refounding again. It then only
 * has to reach more hosts.
 */
export async function appliedDocument(
  files: readonly string[],
  { trust, options }: Omit<SigningContext, "keys">,
): Promise<{ readonly wire: Uint8Array; readonly lost: Network } | undefined> {
  const { parent, configuration } = trust.network;
  const wire = trust.hops.at(-1);
  if (parent?.at.refounded === undefined || wire === undefined) return undefined;
  const lost = { network: parent.network, verifier: trust.verifier };
  const file = options.sign ?? documentFile(parent, options);
  const isInFile =
    existsSync(file) && isSameDocument(lost, new Uint8Array(await readFile(file)), wire);
  const requests = await Promise.all(files.map((one) => readJoinRequestFile(one)));
  const named = [
    ...requests.map(({ member }) => member.nodeKey),
    ...(options.keep ?? []).map((name) => keyOfWriter(parent.network, name)),
  ];
  const isSame =
    String(named.sort()) === String(configuration.members.map(({ nodeKey }) => nodeKey).sort());
  // The requests of writers that have joined already cannot mean a further refounding.
  const isRepeated =
    options.sign === undefined
      ? isSame && (isInFile || requests.length > 0)
      : isInFile && (isSame || named.length === 0);
  if (!isRepeated) return undefined;
  const anew = requests.length > 0 ? "" : `; to refound anew, remove ${file}`;
  printStderr(`this refounding has begun epoch ${trust.network.epoch}: sending it again${anew}`);
  return { wire, lost: parent.network };
}

/** Whether two documents differ only in their signatures. */
function isSameDocument(lost: Trust, ...wires: readonly [Uint8Array, Uint8Array]): boolean {
  const [one, other] = wires.map((wire) => {
    const read = readRefounding(lost, wire);
    return read.ok ? signRefounding(read.value.refounding, []) : undefined;
  });
  return one !== undefined && other !== undefined && equalBytes(one, other);
}

function keyOfWriter({ configuration }: Network, name: string): string {
  try {
    return findMember(configuration.members, name).nodeKey;
  } catch {
    return "";
  }
}

function withSignatures(wire: Uint8Array, signers: readonly LoadedKey["signer"][]): Uint8Array {
  const signed = addRefoundingSignatures(new Uint8Array(wire), signers);
  if (signed.ok) return signed.value;
  throw new CodedError(signed.error.code, signed.error.detail);
}

export function documentFile(
  { network }: Pick<EpochTrust, "network">,
  { out, sign }: RefoundOptions,
): string {
  return resolve(out ?? sign ?? `epoch-${network.epoch + 1}.refounding`);
}

/** Returns the document of an earlier run, if it does what a new one would. Hosts that get two documents diverge. */
async function earlierDocument(
  { configuration }: Committee,
  newest: VerifiedBase,
  { trust, keys, options }: SigningContext,
): Promise<Uint8Array | undefined> {
  const file = documentFile(trust, options);
  if (!existsSync(file)) return undefined;
  const wire = new Uint8Array(await readFile(file));
  const earlier = readRefounding(trust, wire);
  if (!earlier.ok) return undefined;
  // The draft of another administrator is signed only with --sign, which checks it.
  const isOwn =
    options.with === undefined &&
    keys.some(({ publicKey }) => earlier.value.signers.includes(publicKey));
  if (earlier.value.network === undefined && !isOwn) return undefined;
  const drafted = earlier.value.refounding.configuration;
  // Other kept writers may respond this time, with fresh keys. But hosts may have accepted a complete document.
  const isSame =
    earlier.value.network === undefined
      ? configurationDigest(drafted) === configurationDigest(configuration)
      : hasSameHosts(drafted.members, configuration.members);
  if (isSame && !isOutdated(earlier.value, newest)) return wire;
  if (earlier.value.network !== undefined)
    printStderr(
      `this replaces another refounding in ${file}: remove the data directory of every host that accepted that one`,
    );
  return undefined;
}

/** Signs the document in a ceremony with the other administrators. */
async function signInCeremony(
  files: readonly string[],
  context: SigningContext,
): Promise<Uint8Array> {
  const { trust, options } = context;
  const [key, other] = context.keys;
  const { with: others, at, listen, round = 5 } = options;
  if (others === undefined || at === undefined || listen === undefined)
    throw new ConfigError("USAGE", "--with needs --at and --listen");
  if (key === undefined || other !== undefined || options.sign !== undefined)
    throw new ConfigError("USAGE", "--with takes one key after --sign-with, and no --sign");
  const { committee, newest } = await rebuild(files, context);
  const earlier = await earlierDocument(committee, newest, context);
  if (earlier !== undefined) return earlier;
  const signed = await refoundInCeremony(
    { trust, key, flags: { with: others, at, listen, round } },
    newest,
    {
      plan: { committee: configurationDigest(committee.configuration) },
      servers: allServers(options, trust),
      make: (base, timeMs) => draftOf(committee, base, timeMs),
    },
  );
  // The ceremony may have waited for a day.
  if (options.althoughAlive !== true) await refuseAlive({ trust, options });
  return signed;
}

/** Returns the parts of a document. No writer creates keys before it is clear that the committee is lost. */
async function rebuild(
  files: readonly string[],
  context: SigningContext,
): Promise<{ readonly committee: Committee; readonly newest: ProvenBase }> {
  const writers = await namedWriters(files, context);
  const newest = await requireNewestBase(context);
  return { committee: await freshCommittee(writers, context), newest };
}

/** Returns the newest state that a server proves. Throws NOT_LOST, NO_HONEST_SERVER. */
async function requireNewestBase({ trust, options }: SigningContext): Promise<ProvenBase> {
  if (options.althoughAlive !== true) await refuseAlive({ trust, options });
  const newest = await newestBase(trust, options);
  if (newest !== undefined) return newest;
  throw new CodedError(
    "NO_HONEST_SERVER",
    `no server has a checkpoint that a quorum of epoch ${trust.network.epoch} cosigned; list the remaining readers and writers with --from URL...`,
  );
}
