// On the machine of a host, its own port and its process tell why its URL does not respond.

import type { HealthFinding, HostObservation, LocalHost } from "../../shared/health/index.ts";
import { conclusion, curesOfAddress } from "../../shared/health/index.ts";
import { reportAt } from "./user-paths.ts";

/** A host, with the name that its findings have. */
export interface NamedObservation extends HostObservation {
  readonly name: string;
  readonly isWriter: boolean;
  readonly local: LocalHost | undefined;
}

/** Returns a more exact `host-unreachable` for a host on this machine. */
export async function explainLocally(
  { name, url, failure = "no response", isWriter, local }: NamedObservation,
  { isHalted }: { readonly isHalted: boolean },
): Promise<HealthFinding | undefined> {
  if (local?.nodeKey === undefined) return undefined;
  const { ownUrl } = local;
  const own = await reportAt(ownUrl, local.nodeKey);
  if (own === undefined) {
    const { why, next } = await local.explainSilence();
    return conclusion(
      "host-unreachable",
      `${name} does not respond (${failure}): ${why}`,
      next,
      name,
    );
  }
  if (url === ownUrl) return undefined;
  const hasFewLinks = own.health?.symptoms.some(({ code }) => code === "too-few-links");
  // A change of the committee must be ordered.
  const announce =
    isHalted && hasFewLinks
      ? "list the writers' new addresses as [[peer]] on each host"
      : `announce the new one: smalti member describe ${name} --http URL --from ${ownUrl}; then: smalti epoch end --from ${ownUrl}`;
  const moved = isWriter
    ? `make its [http] listen match that URL again, or correct its [http] external, restart it, and ${announce}`
    : "correct its [http] external or [http] listen, and restart it";
  const noProxy = `start the proxy that should listen at that address, or open its port; without a proxy, ${moved}`;
  const next = /^HTTP 50[24]/.test(failure)
    ? `make the proxy pass requests to ${ownUrl}, and reload it`
    : (curesOfAddress.find(([error]) => error.test(failure))?.[1] ?? noProxy);
  const why = `${name} runs and responds at ${ownUrl}, but users cannot reach it at ${url} (${failure})`;
  return conclusion(local.isOwn ? "downloads-fail" : "host-unreachable", why, next, name);
}
