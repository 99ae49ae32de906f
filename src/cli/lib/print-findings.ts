import type { HealthFinding } from "../../app/shared/health/index.ts";
import { findingLabel } from "../../app/shared/health/index.ts";
import { pc } from "./colours.ts";

const colours = { problem: pc.red, warning: pc.yellow, unknown: pc.yellow, note: pc.dim } as const;

/** Formats a finding: its evidence, its cure, and its code. */
export function findingText(finding: HealthFinding): string {
  const { severity, why, next } = finding;
  return `${colours[severity](severity)}: ${why}\n  ${next}\n  ${pc.dim(`[${findingLabel(finding)}]`)}`;
}
