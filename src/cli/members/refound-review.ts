import { isDeepStrictEqual } from "node:util";
import { proveBase } from "../../app/client/verify/index.ts";
import { CodedError, equalBytes, limits } from "../../core/base/index.ts";
import type { JoinRequest, Member } from "../../core/committee/index.ts";
import {
  isKeptWriterOffer,
  type Refounding,
  readRefounding,
  signRefounding,
  type VerifiedBase,
} from "../../core/proof/index.ts";
import { ask } from "../lib/ask.ts";
import { printStderr } from "../lib/output.ts";
import {
  allServers,
  askKeptWriters,
  committeeOf,
  draftOf,
  hasQuorumWithout,
  hasSameHosts,
  isOutdated,
  type NamedWriters,
  namedWriters,
  newestBase,
  refuseAlive,
  type SigningContext,
  statusesOf,
} from "./refound-draft.ts";

const doNotSign = (reason: string): CodedError =>
  new CodedError("BAD_CHANGE", `this document ${reason}; do not sign it`);

/**
 * Rebuilds another administrator's draft from this command's arguments and from what the servers prove, and refuses it
 * unless the bytes are equal. If something can only be taken from the draft, it shows that, and asks. Returns false for
 * a document that needs no more signatures.
 */
export async function reviewDraft(
  wire: Uint8Array,
  files: readonly string[],
  context: SigningContext,
): Promise<boolean> {
  const { trust, options } = context;
  const draft = readRefounding(trust, wire);
  if (!draft.ok) throw new CodedError(draft.error.code, draft.error.detail);
  const { refounding, from, network: refounded } = draft.value;
  const isNamed = files.length > 0 || options.keep !== undefined;
  if (refounded !== undefined) {
    if (isNamed) refuseOtherHosts(refounding, await namedWriters(files, context));
    return false;
  }
  if (refounding.timeMs > Date.now() + limits.clockAheadMs)
    throw new CodedError(
      "BAD_CHANGE",
      "this document is dated in the future, which would end embargoes early; check the clocks, and have it made again",
    );
  const baseClaims = await reviewBase(draft.value, context);
  const writers = isNamed
    ? await namedWriters(files, context)
    : await claimedWriters(refounding, context);
  // The kept writers have signed their offers, so the author can only pass them on.
  const offers = refounding.joining.filter((offer) => isKeptWriterOffer(trust, offer));
  const expected = draftOf(committeeOf(writers, offers, trust.network), from, refounding.timeMs);
  if (!equalBytes(signRefounding(refounding, []), signRefounding(expected, [])))
    throw doNotSign(
      "differs from the one that your arguments make: in the writers, their order or keys, the administrators, or additional content",
    );
  printStderr(`signing a refounding dated ${new Date(refounding.timeMs).toISOString()}`);
  for (const member of expected.configuration.members)
    printStderr(memberText(member, expected.joining));
  await confirmTrust(
    [
      ...(isNamed
        ? []
        : ["that these are the right writers (to check them, pass their requests and --keep)"]),
      ...(await withheldOffers(writers, expected, context)),
      ...baseClaims,
    ],
    context,
  );
  return true;
}

/** A complete document needs no signature, but it is sent only if it has the writers that the arguments name. */
function refuseOtherHosts({ configuration }: Refounding, { kept, requests }: NamedWriters): void {
  if (!hasSameHosts(configuration.members, [...kept, ...requests.map(({ member }) => member)]))
    throw doNotSign("has other writers than your arguments name");
}

/** The author may have left out offers, or used earlier ones, so this asks the kept writers. */
async function withheldOffers(
  { kept }: NamedWriters,
  draft: Refounding,
  context: SigningContext,
): Promise<readonly string[]> {
  const draftedOf = ({ nodeKey }: Member): Member | undefined =>
    draft.joining.find(({ member }) => member.nodeKey === nodeKey)?.member;
  const writers = await askKeptWriters(kept, context);
  const absent = writers.flatMap(({ member, obstacle }) =>
    draftedOf(member) === undefined ? (obstacle ?? []) : [],
  );
  return [
    ...writers.flatMap(({ member, offer }) => offerClaims(draftedOf(member), offer?.member)),
    ...(hasQuorumWithout(draft, absent.length)
      ? []
      : [`that the new committee has a quorum, although ${absent.join(". ")}`]),
  ];
}

function offerClaims(drafted: Member | undefined, offered: Member | undefined): readonly string[] {
  if (offered === undefined || isDeepStrictEqual(drafted, offered)) return [];
  const { name, http, address } = offered;
  return drafted === undefined
    ? [`that ${name} should keep its old keys and addresses, although it offers new ones`]
    : [
        `that an earlier offer of ${name} still holds, although it now offers another, at ${http} and ${address}`,
      ];
}

function memberText(
  { name, http, address, nodeKey }: Member,
  joining: readonly JoinRequest[],
): string {
  const isFresh = joining.some(({ member }) => member.nodeKey === nodeKey);
  const text = `signing for the writer ${name} at ${http} and ${address}, with the key ${nodeKey}`;
  return isFresh ? text : `${text}; it keeps its old signing keys`;
}

function unprovenText({ certified }: VerifiedBase): string {
  const confirmed = new Date(certified.leaseS * 1000).toISOString();
  return `that leaf ${certified.checkpoint.size} of ${confirmed} is the newest state (to check it, name the remaining hosts with --from)`;
}

/** Throws REFUSED unless the administrator agrees to trust the author with these claims. */
async function confirmTrust(claims: readonly string[], { options }: SigningContext): Promise<void> {
  if (claims.length === 0) return;
  for (const claim of claims) printStderr(`warning: you trust the document's author ${claim}`);
  if (options.yes === true || ["y", "yes"].includes(await ask("Sign it (yes/no)?"))) return;
  throw new CodedError(
    "REFUSED",
    "the document is not signed; check what the warnings name, or accept it with --yes",
  );
}

/** Returns what the signer has to trust the author with. */
async function reviewBase(
  draft: Parameters<typeof isOutdated>[0],
  { trust, options }: SigningContext,
): Promise<readonly string[]> {
  const isLost = options.althoughAlive !== true;
  if (isLost) await refuseAlive({ trust, options });
  const newest = await newestBase(trust, options);
  if (newest === undefined) return [unprovenText(draft.from)];
  if (isLost && isOutdated(draft, newest))
    throw new CodedError(
      "REFOUNDED_EARLIER",
      "a server has a newer checkpoint than this document; have it made again from that server",
    );
  if ((await proveBase(draft.from, allServers(options, trust))) === undefined)
    throw new CodedError(
      "WRONG_PROOF",
      "no server proves the state that this document names; list one that has it with --from URL...",
    );
  const { size } = draft.from.certified.checkpoint;
  return newest.certified.checkpoint.size > size
    ? [
        `that the network should continue from leaf ${size}, and lose the later updates that a server has`,
      ]
    : [];
}

/** Returns the writers of a draft, for a signer who did not name them, after checking what it can. */
async function claimedWriters(
  { configuration: { members }, joining }: Refounding,
  { trust: { network } }: SigningContext,
): Promise<NamedWriters> {
  const statuses = await statusesOf(members);
  const changed = members.find(({ nodeKey }, i) => (statuses[i]?.nodeKey ?? nodeKey) !== nodeKey);
  if (changed !== undefined) throw doNotSign(`changes the keys of the writer ${changed.name}`);
  const oldOf = ({ nodeKey }: Member): Member | undefined =>
    network.configuration.members.find((old) => old.nodeKey === nodeKey);
  const requestOf = (member: Member): readonly JoinRequest[] => {
    const request = joining.find((one) => one.member.nodeKey === member.nodeKey);
    return request === undefined || oldOf(member) !== undefined ? [] : [{ ...request, member }];
  };
  return {
    kept: members.flatMap((member) => oldOf(member) ?? []),
    requests: members.flatMap(requestOf),
  };
}
