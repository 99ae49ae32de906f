import type { HealthFinding } from "../../shared/health/index.ts";
import { bySeverity, conclusion, symptomFinding } from "../../shared/health/index.ts";
import type { FileAvailability } from "../audit/index.ts";
import { sampleAvailability } from "../audit/index.ts";
import { type EpochTrust, type MirrorClient, NoHonestServerError } from "../verify/index.ts";
import { checkpointFindings } from "./checkpoint-findings.ts";
import { fetchListedMirrors } from "./listed-mirrors.ts";
import { lostHeights } from "./lost-heights.ts";
import { observeHosts } from "./observe-hosts.ts";
import { coded, probed, stateFindings, unreported } from "./state-findings.ts";
import { uploadFindings } from "./upload-findings.ts";
import type { Reason } from "./waiting.ts";

/** A view change may take this long, milliseconds. */
const settleMs = 12_000;

interface CheckOptions {
  readonly trust: EpochTrust;
  readonly client: MirrorClient;
  /** Hosts to check besides the writers and the mirrors that they list. */
  readonly others: readonly string[];
  /** The number of random files to look for on each writer. */
  readonly sample: number;
}

/** The health of a network. */
interface NetworkReport {
  readonly height: number;
  /** The writers that did not respond. */
  readonly silent: readonly string[];
  readonly findings: readonly HealthFinding[];
}

/** Probes the hosts, and then the state that they replicate. Throws for a fork or a rollback. */
export async function checkNetwork({
  trust,
  client,
  others,
  sample,
}: CheckOptions): Promise<NetworkReport> {
  const head = await client.newestHead().catch((error: unknown) => {
    if (!(error instanceof NoHonestServerError)) throw error;
    return undefined;
  });
  const listed = await fetchListedMirrors(trust);
  const hosts = await observeHosts(trust, {
    others: [...others, ...listed.urls],
    mode: "probe",
    settleMs,
    height: head?.height,
  });
  const { network } = trust;
  const { servers, height } = hosts;
  const sampleCopies = async (): Promise<readonly HealthFinding[]> => {
    const files = head ? await sampleAvailability(client, head, { servers, sample }) : [];
    const ofWriters = network.writers.flatMap(({ name, http }) => {
      const url = http.replace(/\/+$/, "");
      const isExplained = hosts.findings.some(
        ({ host, code }) => host === name && (code === "content-damaged" || code === "host-behind"),
      );
      return servers.includes(url) && !isExplained ? sampleFindings(name, url, files) : [];
    });
    return [
      ...coded(
        "content-at-risk",
        files.flatMap((file) => missingCopies(file, network.quorum)),
      ),
      ...ofWriters,
    ];
  };
  const deeper = await Promise.all([
    stateFindings(trust, servers, { isPatient: true }),
    servers.length < network.quorum
      ? []
      : probed(
          "checkpoints",
          checkpointFindings(network).then((found) => coded("checkpoint-uncertified", found)),
        ),
    probed("the heights of readers", lostHeights(trust, hosts)),
    probed("content", sampleCopies()),
    uploadFindings(network, servers),
  ]);
  const unproven = conclusion(
    "state-unproven",
    `no server proves height ${height}`,
    "compare your genesis with that of the writers, or omit --from",
  );
  const silent = network.writers
    .filter((_, i) => hosts.writers[i]?.report === undefined)
    .map(({ name }) => name);
  return {
    height,
    silent,
    findings: bySeverity([
      ...(head === undefined && height > 0 ? [unproven] : []),
      ...hosts.findings,
      ...lieFindings(client),
      ...listed.silent
        .filter((name) => !silent.includes(name))
        .map((name) => unreported(name, "its mirrors")),
      ...deeper.flat(),
    ]),
  };
}

/** Reports a file that too few writers store. Writers that did not respond may still have it. */
function missingCopies({ path, has, lacks }: FileAvailability, quorum: number): readonly Reason[] {
  if (lacks.length === 0 || has.length >= quorum) return [];
  const why = `${path} is published, but only ${has.length} of ${has.length + lacks.length} writers have it`;
  const next =
    has.length === 0
      ? "publish it again; if you have no copy, try to download it from a reader: smalti get TREE --from URL"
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

function lieFindings(client: MirrorClient): readonly HealthFinding[] {
  return [...new Set(client.lies.map(({ server }) => server))].map((server) =>
    conclusion(
      "response-invalid",
      `${server} is convicted, or sent a response that does not verify`,
      "on that host, run: smalti fsck; or stop using it",
      server,
    ),
  );
}
