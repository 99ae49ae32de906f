// Whether the writers store a random sample of the files.

import type { Network } from "../../../core/committee/index.ts";
import { conclusion, type HealthFinding, symptomFinding } from "../../shared/health/index.ts";
import { type FileAvailability, sampleAvailability } from "../audit/index.ts";
import { coded, type ObservedHosts, type Reason } from "../health/index.ts";
import type { Certified } from "./certified.ts";

const explaining: readonly string[] = ["content-damaged", "volume-gone", "host-behind"];

/** Reports the sampled files that too few writers have, and the writers that did not serve all. */
export async function copyFindings(
  { client, head }: Certified,
  {
    network,
    hosts,
    sample,
  }: { readonly network: Network; readonly hosts: ObservedHosts; readonly sample: number },
): Promise<readonly HealthFinding[]> {
  const { servers } = hosts;
  const files = await sampleAvailability(client, head, { servers, sample });
  const ofWriters = network.writers.flatMap(({ name, http }) => {
    const url = http.replace(/\/+$/, "");
    const isExplained = hosts.findings.some(
      ({ host, code }) => host === name && explaining.includes(code),
    );
    return servers.includes(url) && !isExplained ? sampleFindings(name, url, files) : [];
  });
  const atRisk = files.flatMap((file) => missingCopies(file, network.quorum));
  return [...coded("content-at-risk", atRisk), ...ofWriters];
}

/** Reports a file that too few writers store. Writers that did not respond may still have it. */
function missingCopies({ path, has, lacks }: FileAvailability, quorum: number): readonly Reason[] {
  if (lacks.length === 0 || has.length >= quorum) return [];
  const why = `${path} is published, but only ${has.length} of ${has.length + lacks.length} writers have it`;
  const next =
    has.length === 0
      ? "on the writers, supply a directory with a copy of it: smalti blobs seed DIR; then run: smalti fsck --repair; if you have no copy, try to download it from a reader: smalti get TREE --from URL"
      : "the other writers are fetching it; check again later";
  return [{ why, next }];
}

/** A writer passes only by serving every sampled file. */
function sampleFindings(
  name: string,
  url: string,
  files: readonly FileAvailability[],
): readonly HealthFinding[] {
  const altered = files.find(({ alters }) => alters.includes(url));
  if (altered)
    return [
      conclusion(
        "response-invalid",
        `${name} served wrong bytes for ${altered.path}`,
        "correct a proxy in front of that host, or run there: smalti fsck",
        name,
      ),
    ];
  const lost = files.find(({ lacks }) => lacks.includes(url));
  if (lost)
    return [symptomFinding(name, { code: "content-damaged", evidence: `lacks ${lost.path}` })];
  const failed = files.find(({ has }) => !has.includes(url));
  if (failed === undefined) return [];
  return [
    conclusion(
      "not-probed",
      `${name} did not serve ${failed.path}, so its content was not checked`,
      "see the log of that host, and of a proxy in front of it",
      name,
    ),
  ];
}
