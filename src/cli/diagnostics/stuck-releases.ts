import type { EpochTrust, ListedEmbargo } from "../../app/client/trees/index.ts";
import { embargoFindings, embargoText } from "./secret-findings.ts";
import { isStuck, obstaclesOf, type Reason, settledReports } from "./waiting.ts";

/** Why an embargo needs somebody to act. */
export interface EmbargoProblem extends Reason {
  readonly id: string;
  /** Whether the release cannot appear. Otherwise it is, or may be, exposed. */
  readonly isStuck: boolean;
}

/** The problems of these embargoes, closed or open. */
export async function embargoProblems(
  embargoes: readonly ListedEmbargo[],
  trust: EpochTrust,
  servers: readonly string[],
): Promise<readonly EmbargoProblem[]> {
  if (embargoes.length === 0) return [];
  const findings = await embargoFindings({ network: trust.network, servers });
  const closed = findings.map(({ subject, kind, why, next }) => {
    return { id: subject, isStuck: kind === "lost" || kind === "not-received", why, next };
  });
  // Only writers know why an update waits, and the caller may be able to reach readers only.
  const waiting = embargoes.some(({ phase }) => phase === "open")
    ? await settledReports(trust).catch(() => undefined)
    : undefined;
  const open = waiting?.updates.flatMap((update) => {
    const { embargo: id, tree } = update;
    if (id === undefined || !isStuck(update, waiting)) return [];
    return obstaclesOf(update, waiting).map((reason) => {
      const why = `${embargoText({ id, tree })} is open, but its release is stuck: ${reason.why}`;
      return { ...reason, id, why, isStuck: true };
    });
  });
  return [...closed, ...(open ?? [])].filter(({ id }) => embargoes.some((one) => one.id === id));
}
