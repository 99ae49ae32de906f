import { CodedError } from "../../../core/base/index.ts";
import { messageKinds } from "../../../core/mirror/index.ts";
import type { ProvenSkip } from "../../../core/proof/index.ts";
import { type EpochTrust, fetchSkips } from "../verify/index.ts";
import type { Reason } from "./waiting.ts";

/** A skip stays in the log forever. It counts as a problem for this long, and as a note afterwards. Milliseconds. */
const recentMs = 86_400_000;
/** How many of the newest skips are listed individually. */
const listedMax = 5;

const next =
  "this is a bug in smalti: report it with the error in a host's log, and upgrade once it is fixed";

/** What `smalti check` reports about the parts of batches that execution skipped. */
export async function skipFindings(
  trust: EpochTrust,
  servers: readonly string[],
): Promise<{ readonly problems: readonly Reason[]; readonly notes: readonly Reason[] }> {
  const byLeaf = new Map<number, ProvenSkip>();
  const onPage = (page: readonly ProvenSkip[]): void => {
    for (const proven of page) byLeaf.set(proven.leafIndex, proven);
  };
  const responses = await fetchSkips(servers, { trust, from: 0, onPage });
  if (byLeaf.size === 0 && responses <= trust.network.faults.f)
    throw new CodedError("NO_QUORUM", "too few writers reported on execution");
  const all = [...byLeaf.values()].sort((a, b) => b.leafIndex - a.leafIndex);
  const listed = all.slice(0, listedMax);
  const isRecent = ({ skip }: ProvenSkip): boolean => skip.tsMs > Date.now() - recentMs;
  const more = `execution skipped ${all.length - listed.length} more parts of earlier batches`;
  return {
    problems: listed.filter(isRecent).map(toReason),
    notes: [
      ...listed.filter((proven) => !isRecent(proven)).map(toReason),
      ...(all.length > listedMax ? [{ why: more, next: "GET /.smalti/v1/skips lists them" }] : []),
    ],
  };
}

function toReason(proven: ProvenSkip): Reason {
  const { commit, tsMs } = proven.skip;
  const when = new Date(tsMs).toISOString();
  return {
    why: `execution skipped ${unitText(proven)} in commit ${commit.index} at ${when}`,
    next,
  };
}

function unitText({ skip, authorName }: ProvenSkip): string {
  const { unit, id = "", messageKind } = skip;
  const [kind = String(messageKind)] =
    Object.entries(messageKinds).find(([, code]) => code === messageKind) ?? [];
  switch (unit) {
    case "message":
      return `a message of kind ${kind} from ${authorName}`;
    case "messages":
      return `all messages of kind ${kind} from ${authorName}`;
    case "update":
      return `and refused update ${id.slice(0, 16)}`;
    case "updates":
      return "and refused all updates of one publisher";
    case "batch":
      return "everything but the broadcast";
    default:
      return `the task ${unit}`;
  }
}
