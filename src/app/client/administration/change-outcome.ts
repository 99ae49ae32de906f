import { CodedError, type Digest } from "../../../core/base/index.ts";
import { missingSignatures } from "../../../core/committee/index.ts";
import type { SignedChange } from "../../../core/mirror/index.ts";
import { fetchRefusalCause, requestStatus } from "../publish/index.ts";
import { requestAny, requestQuorum } from "../verify/index.ts";
import { requestEpochReport } from "./epoch-reports.ts";
import type { Sources } from "./sources.ts";

/** What has become of a change that was committed. */
export interface Outcome {
  readonly state: "decided" | "waits";
  readonly missing: number;
  readonly text: string;
}

/**
 * Returns whether a change was decided (proven by its receipt) or needs more signatures (according to the epoch
 * report). Returns `undefined` until the change is committed. Throws REFUSED.
 */
export async function fetchOutcome(
  signed: SignedChange,
  sources: Sources,
): Promise<Outcome | undefined> {
  const { id } = signed;
  const { response } = await requestAny(sources.servers, (server, signal) =>
    requestStatus(sources.trust, server, { id, timeoutMs: 5000, signal }),
  );
  const { state } = response;
  const decision = response.settled?.verified;
  if (decision?.state !== undefined) await sources.trust.onReceipt?.(decision.state);
  if (decision?.outcome === "published") return { state: "decided", missing: 0, text: "decided" };
  if (decision !== undefined)
    throw new CodedError(
      "REFUSED",
      `the writers refused the change (${decision.conflicts.join("; ")}): ${await refusalText(id, decision.conflicts, sources)}`,
    );
  const missing = state === "finished" ? undefined : await fetchMissing(signed, sources);
  if (missing === undefined) return undefined;
  return {
    state: "waits",
    missing,
    text: `waits for ${missing} more signature${missing === 1 ? "" : "s"}: smalti member sign ${id.slice(0, 16)} --sign-with KEY`,
  };
}

/** Describes why a change was refused. `codes` are those of its receipt. */
async function refusalText(
  id: Digest,
  codes: readonly string[],
  sources: Sources,
): Promise<string> {
  if (codes.includes("withdrawn")) return "administrators withdrew it; propose it again";
  const cause = await fetchRefusalCause(sources.trust, sources.servers, id);
  return (
    cause ??
    "too few writers report the cause, because they restarted or run an earlier release; run the command again, or see: smalti member plan"
  );
}

/** Returns how many signatures a change still needs; `undefined` until more than f servers list it with these ones. */
async function fetchMissing(
  { id, signatures, record }: SignedChange,
  sources: Sources,
): Promise<number | undefined> {
  const { configuration, faults } = sources.trust.network;
  const own = signatures.map(([key]) => key);
  if (missingSignatures(configuration, record.change, new Set(own)) === 0) return undefined;
  const reports = await requestQuorum(sources.servers, requestEpochReport);
  // A report counts signatures as missing until they are committed.
  const counts = reports.flatMap(
    ({ proposals }) =>
      proposals.find((one) => one.id === id && own.every((key) => one.signers.includes(key)))
        ?.missing ?? [],
  );
  return counts.toSorted((a, b) => a - b)[Math.min(faults.f, reports.length - 1)];
}
