/** Signs the document that refounds a network: a new one, that of an earlier run, or that of another administrator. */

import { existsSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { resolve } from "node:path";
import type { EpochTrust, ProvenBase } from "../../app/client/verify/index.ts";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import { CodedError } from "../../core/base/index.ts";
import { configurationDigest, type JoinRequest, type Network } from "../../core/committee/index.ts";
import {
  addRefoundingSignatures,
  readRefounding,
  signRefounding,
  type VerifiedBase,
} from "../../core/proof/index.ts";
import type { LoadedKey } from "../../io/files/index.ts";
import { printStderr } from "../lib/output.ts";
import { readJoinRequestFile } from "./join-request.ts";
import { refoundInCeremony } from "./refound-ceremony.ts";
import {
  allServers,
  type Committee,
  draftOf,
  isOutdated,
  namedCommittee,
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
  const { trust, keys, options } = context;
  if (options.with !== undefined) return signInCeremony(files, context);
  if (options.at !== undefined || options.listen !== undefined)
    throw new ConfigError(
      "USAGE",
      "--at and --listen need --with, which lists the other administrators",
    );
  const signers = keys.map(({ signer }) => signer);
  if (options.sign === undefined) {
    const committee = await namedCommittee(files, trust.network, options);
    const newest = await requireNewestBase(context);
    const earlier = await earlierDocument(committee, newest, context);
    return earlier === undefined
      ? signRefounding(draftOf(committee, newest, Date.now()), signers)
      : withSignatures(earlier, signers);
  }
  const wire = new Uint8Array(await readFile(options.sign));
  await reviewDraft(wire, files, context);
  return withSignatures(wire, signers);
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
  if (parent?.at.refounded === undefined) return undefined;
  const file = options.sign ?? documentFile(parent, options);
  if (!existsSync(file)) return undefined;
  const wire = new Uint8Array(await readFile(file));
  const earlier = readRefounding({ network: parent.network, verifier: trust.verifier }, wire);
  const document = earlier.ok ? earlier.value.network?.parent?.at.refounded?.document : undefined;
  if (document !== parent.at.refounded.document) return undefined;
  const requests = await Promise.all(files.map((one) => readJoinRequestFile(one)));
  const isMember = ({ member }: JoinRequest): boolean =>
    configuration.members.some(({ nodeKey }) => nodeKey === member.nodeKey);
  const count = requests.length + (options.keep?.length ?? 0);
  const isRepeated = requests.every(isMember) && count === configuration.members.length;
  if (!isRepeated && options.sign === undefined) return undefined;
  printStderr(
    `the network was refounded by ${file}: sending it again; to refound anew, remove that file`,
  );
  return { wire, lost: parent.network };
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
  const isSame =
    configurationDigest(earlier.value.refounding.configuration) ===
    configurationDigest(configuration);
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
  const committee = await namedCommittee(files, trust.network, options);
  const newest = await requireNewestBase(context);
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
  if (options.althoughAlive !== true) await refuseAlive(trust.network);
  return signed;
}

/** Returns the newest state that a server proves. Throws NOT_LOST, NO_HONEST_SERVER. */
async function requireNewestBase({ trust, options }: SigningContext): Promise<ProvenBase> {
  if (options.althoughAlive !== true) await refuseAlive(trust.network);
  const newest = await newestBase(trust, options);
  if (newest !== undefined) return newest;
  throw new CodedError(
    "NO_HONEST_SERVER",
    `no server has a checkpoint that a quorum of epoch ${trust.network.epoch} cosigned; list the remaining readers and writers with --from URL...`,
  );
}
