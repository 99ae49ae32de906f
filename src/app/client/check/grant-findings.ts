import { shellQuote } from "../../../core/base/index.ts";
import type { Policy } from "../../../core/mirror/index.ts";
import { conclusion, type HealthFinding, oneLine } from "../../shared/health/index.ts";

/** A grant is reported for this long before and after its end, milliseconds. */
const nearMs = 7 * 86_400_000;
const reportedMax = 10;

/** Reports the grants that have just expired, or are about to. A job that relies on one fails. */
export function grantFindings({ publishers }: Policy, nowMs: number): readonly HealthFinding[] {
  return publishers
    .filter(
      ({ untilMs = Infinity, trees }) => trees.length > 0 && Math.abs(untilMs - nowMs) < nearMs,
    )
    .slice(0, reportedMax)
    .map(({ key, name, trees, untilMs = 0 }) => {
      const isOver = untilMs <= nowMs;
      const terms = `${trees.map(shellQuote).join(" ")} --name ${shellQuote(name)} --until 90d`;
      return conclusion(
        isOver ? "grant-expired" : "grant-ending",
        oneLine(
          `the grant of ${name} (${key.slice(0, 16)}) ${isOver ? "expired" : "expires"} at ${new Date(untilMs).toISOString()}`,
          300,
        ),
        oneLine(
          `to renew it, an administrator runs: smalti publisher grant ${key} ${terms}; otherwise: smalti publisher revoke ${key}`,
          2000,
        ),
      );
    });
}
