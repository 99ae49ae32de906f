import type { ListedEmbargo } from "../../shared/api/index.ts";
import type { EpochTrust } from "../verify/index.ts";
import { embargoFindings, embargoText } from "./secret-findings.ts";
import { fetchStableReports, findObstacles, isStuck, type Reason } from "./waiting.ts";

/** A problem with an embargo that needs manual action. */
export interface EmbargoProblem extends Reason {
  readonly id: string;
  /** Whether the release cannot be published. Otherwise it is, or may be, exposed. */
  readonly isStuck: boolean;
}

/** Finds the problems of these embargoes, whether they are still encrypted or not. */
export async function embargoProblems(
  embargoes: readonly ListedEmbargo[],
  trust: EpochTrust,
  servers: readonly string[],
): Promise<readonly EmbargoProblem[]> {
  if (embargoes.length === 0) return [];
  const findings = await embargoFindings({ network: trust.network, servers });
  const encrypted = findings.map(({ subject, kind, why, next }) => {
    return { id: subject, isStuck: kind === "lost" || kind === "not-received", why, next };
  });
  // Only writers know why an update waits, and the caller may be able to reach readers only.
  const waiting = embargoes.some(({ phase }) => phase === "open")
    ? await fetchStableReports(trust).catch(() => undefined)
    : undefined;
  const decrypted = waiting?.updates.flatMap((update) => {
    const { embargo: id, tree } = update;
    if (id === undefined || !isStuck(update, waiting)) return [];
    return findObstacles(update, waiting).map((reason) => {
      const why = `${embargoText({ id, tree })} is decrypted, but its release is stuck: ${reason.why}`;
      return { ...reason, id, why, isStuck: true };
    });
  });
  return [...encrypted, ...(decrypted ?? [])].filter(({ id }) =>
    embargoes.some((embargo) => embargo.id === id),
  );
}
