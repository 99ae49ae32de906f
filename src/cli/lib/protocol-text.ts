import type { ProtocolStatus } from "../../app/shared/api/index.ts";
import { protocolVersions } from "../../core/base/index.ts";

/** Describes when an approved upgrade takes effect. */
export function plannedUpgradeText(version: number): string {
  return `protocol version ${version} takes effect with the next epoch; to end this one now: smalti epoch end`;
}

/** The version that hosts should be ready for: a planned one, or else the newest that this release or the network has. */
export function targetVersion({ version, planned }: ProtocolStatus): number {
  return planned ?? Math.max(version, protocolVersions.newest);
}

/** Describes a network's protocol version, a planned or possible upgrade, and the hosts that are not ready for it. */
export function protocolLines(
  protocol: ProtocolStatus,
  notReady: readonly string[],
): readonly string[] {
  const { version, planned } = protocol;
  const target = targetVersion(protocol);
  const lines = [`protocol version ${version}`];
  if (planned !== undefined) lines.push(plannedUpgradeText(planned));
  if (notReady.length > 0) lines.push(`not ready for version ${target}: ${notReady.join(", ")}`);
  else if (planned === undefined && target > version)
    lines.push(`version ${target} is available: smalti epoch upgrade`);
  return lines;
}
