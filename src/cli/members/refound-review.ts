import { proveBase } from "../../app/client/verify/index.ts";
import { CodedError, equalBytes, limits } from "../../core/base/index.ts";
import type { JoinRequest, Network } from "../../core/committee/index.ts";
import { type Refounding, readRefounding, signRefounding } from "../../core/proof/index.ts";
import { printStderr } from "../lib/output.ts";
import {
  allServers,
  type Committee,
  configurationFor,
  draftOf,
  isOutdated,
  namedCommittee,
  newestBase,
  refuseAlive,
  type SigningContext,
  statusesOf,
} from "./refound-draft.ts";

const doNotSign = (reason: string): CodedError =>
  new CodedError("BAD_CHANGE", `this document ${reason}; do not sign it`);

/** Refuses another administrator's draft unless this command would have made the same bytes. Prints the new writers. */
export async function reviewDraft(
  wire: Uint8Array,
  files: readonly string[],
  context: SigningContext,
): Promise<void> {
  const { trust, options } = context;
  const draft = readRefounding(trust, wire);
  if (!draft.ok) throw new CodedError(draft.error.code, draft.error.detail);
  const { refounding, from, network: refounded } = draft.value;
  if (refounded !== undefined) return;
  if (refounding.timeMs > Date.now() + limits.clockAheadMs)
    throw new CodedError(
      "BAD_CHANGE",
      "this document is dated in the future, which would end embargoes early; check the clocks, and have it made again",
    );
  await reviewBase(draft.value, context);
  const isNamed = files.length > 0 || options.keep !== undefined;
  const committee = isNamed
    ? await namedCommittee(files, trust.network, options)
    : await claimedCommittee(refounding, trust.network);
  const expected = draftOf(committee, from, refounding.timeMs);
  if (!equalBytes(signRefounding(refounding, []), signRefounding(expected, [])))
    throw doNotSign(
      "differs from the one that your arguments make: in the writers, their order or keys, the administrators, or additional content",
    );
  printStderr(`signing a refounding dated ${new Date(refounding.timeMs).toISOString()}`);
  for (const { name, http, address, nodeKey } of committee.configuration.members)
    printStderr(
      `signing for the writer ${name} at ${http} and ${address}, with the key ${nodeKey}`,
    );
}

async function reviewBase(
  draft: Parameters<typeof isOutdated>[0],
  { trust, options }: SigningContext,
): Promise<void> {
  const isLost = options.althoughAlive !== true;
  if (isLost) await refuseAlive(trust.network);
  const newest = await newestBase(trust, options);
  if (newest === undefined)
    return printStderr("warning: you trust the document's author to name the right state");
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
}

/** Returns the committee of a draft's writers, for a signer who did not name them, after checking what it can. */
async function claimedCommittee(draft: Refounding, network: Network): Promise<Committee> {
  const { members } = draft.configuration;
  const statuses = await statusesOf(members);
  const changed = members.find(
    (member, i) =>
      hasOtherKeys(member, network) || (statuses[i]?.nodeKey ?? member.nodeKey) !== member.nodeKey,
  );
  if (changed !== undefined) throw doNotSign(`changes the keys of the writer ${changed.name}`);
  printStderr(
    "warning: you trust the document's author to name the right writers; to check them, also pass their requests and --keep",
  );
  const joining = members.flatMap((member) => {
    const request = draft.joining.find((one) => one.member.nodeKey === member.nodeKey);
    return request === undefined ? [] : [{ ...request, member }];
  });
  const { group, epoch } = network;
  return { group, epoch, configuration: configurationFor(members, network), joining };
}

/** Whether a member has the node key of a writer, which spares it a join request, but not that writer's other keys. */
function hasOtherKeys(member: JoinRequest["member"], { writers }: Network): boolean {
  const old = writers.find(({ nodeKey }) => nodeKey === member.nodeKey);
  return (
    old !== undefined && (old.blockKey !== member.blockKey || old.cosignKey !== member.cosignKey)
  );
}
