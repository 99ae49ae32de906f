import { limits } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import type { Policy } from "../../../core/mirror/index.ts";
import type { VerifiedHead } from "../../../core/proof/index.ts";
import type { HealthFinding, LocalHost } from "../../shared/health/index.ts";
import { bySeverity, conclusion, healthVerdict } from "../../shared/health/index.ts";
import {
  certifiedRules,
  checkpointFindings,
  coded,
  fetchListedMirrors,
  type ObservedHosts,
  observeHosts,
  probed,
  stateFindings,
  unreported,
} from "../health/index.ts";
import { certifiedPolicy } from "../publish/index.ts";
import {
  type EpochTrust,
  formatAge,
  type MirrorClient,
  NoHonestServerError,
} from "../verify/index.ts";
import type { Certified } from "./certified.ts";
import { copyFindings } from "./copies.ts";
import { type Coverage, emptyCoverage, unverifiedUrls } from "./coverage.ts";
import { grantFindings } from "./grant-findings.ts";
import { forkedReaders, lostHeights } from "./histories.ts";
import { indexFindings } from "./indices.ts";
import { linkTarget } from "./link-target.ts";
import { explainLocally, type NamedObservation } from "./local-causes.ts";
import type { MirrorLag } from "./mirror-lag.ts";
import { pageFindings } from "./page-contents.ts";
import { awaitAllHeads, catchUp, type ProvenState } from "./proven-heads.ts";
import { staticHead } from "./static-head.ts";
import { checkStaticMirror, explainUnknownUrl } from "./static-mirror.ts";
import { survey } from "./survey.ts";
import { isCurrent, type Target } from "./targets.ts";
import { uploadFindings } from "./upload-findings.ts";
import { brokenPathFinding, tryUserPaths } from "./user-paths.ts";

/** A view change may take this long, milliseconds. */
const settleMs = 12_000;

interface CheckOptions {
  readonly trust: EpochTrust;
  readonly client: MirrorClient;
  /** Hosts and static mirrors to check besides the writers and the mirrors that they list. */
  readonly others: readonly string[];
  /** The URL that the user asked about. */
  readonly subject?: string | undefined;
  /** The path of the link that the user asked about. */
  readonly names: readonly string[];
  /** The hosts on this machine. */
  readonly locals: readonly LocalHost[];
  /** Judges the keys on this machine. */
  readonly keyFindings: (policy: Policy) => Promise<readonly HealthFinding[]>;
  /** The number of random files to look for on each writer. */
  readonly sample: number;
}

/** The health of a network. */
export interface NetworkReport {
  readonly height: number;
  /** The writers that did not respond. */
  readonly silent: readonly string[];
  readonly mirrors: readonly MirrorLag[];
  readonly findings: readonly HealthFinding[];
  readonly coverage: Coverage;
}

/** Probes the hosts, the state that they replicate, and the paths that users take. Throws for a fork or a rollback. */
export async function checkNetwork(options: CheckOptions): Promise<NetworkReport> {
  const { trust, client, others, subject, names } = options;
  const quick = await client.newestHead().catch((error: unknown) => {
    if (!(error instanceof NoHonestServerError)) throw error;
    return undefined;
  });
  // A slow server delays both of these, so they run together.
  const proving = quick && awaitAllHeads({ client, head: quick }, trust);
  const listed = await fetchListedMirrors(trust);
  const hosts = await observeHosts(trust, {
    others: [...others, ...listed.urls],
    mode: "probe",
    isPatient: true,
    settleMs,
    height: quick?.height,
  });
  const { network } = trust;
  const proven = await proving;
  const { servers } = hosts;
  const height = Math.max(hosts.height, proven?.head.height ?? 0);
  const named = nameHosts(network, hosts, options.locals);
  const state = proven && (await catchUp({ ...proven, trust }, hosts));
  const head = state?.head;
  const coverage = emptyCoverage();
  const silence = await explainSilent(named, state, {
    coverage,
    subject,
    names,
    isHalted: hosts.findings.some(({ code }) => code === "publishing-halted"),
  });
  const deeper = await Promise.all([
    stateFindings(trust, servers, { isPatient: true }),
    servers.length < network.quorum
      ? []
      : probed("checkpoints", async () =>
          coded("checkpoint-uncertified", await checkpointFindings(network)),
        ),
    probed("the heights of readers", () => lostHeights(trust, hosts)),
    forkedReaders(trust, hosts),
    uploadFindings(network, servers),
    state && servers.length > 0 ? contentFindings(state, { hosts, named, coverage }, options) : [],
  ]);
  const silent = named.flatMap(({ name, isWriter, report }) => (isWriter && !report ? name : []));
  const findings = [
    ...unprovenFindings(head, hosts),
    ...silence.replace(hosts.findings),
    ...(head ? timeFindings(head, hosts) : []),
    ...lieFindings([...client.lies, ...(state?.client.lies ?? [])]),
    ...otherUrlFindings(named),
    ...listed.silent
      .filter((name) => !silent.includes(name))
      .map((name) => unreported(name, "its mirrors")),
    ...deeper.flat(),
  ];
  return {
    height,
    silent,
    coverage,
    mirrors: silence.mirrors,
    findings: bySeverity([...findings, ...unverifiedUrls(coverage, findings)]),
  };
}

function unprovenFindings(
  head: VerifiedHead | undefined,
  { height, findings }: ObservedHosts,
): readonly HealthFinding[] {
  // If the writers are stuck, their own findings say so.
  const isUnproven = head
    ? head.height < height && healthVerdict(findings) === "healthy"
    : height > 0;
  if (!isUnproven) return [];
  return [
    conclusion(
      "state-unproven",
      `no server proves height ${height}`,
      "compare your genesis with that of the writers, or omit --from; let a proxy pass on all of /.smalti/",
    ),
  ];
}

function nameHosts(
  network: Network,
  { writers, others }: ObservedHosts,
  locals: readonly LocalHost[],
): readonly NamedObservation[] {
  const members = network.writers.flatMap(({ name, nodeKey }, i) => {
    const seen = writers[i];
    const local = locals.find((one) => one.nodeKey === nodeKey);
    const isOther = seen?.report !== undefined && seen.report.nodeKey !== nodeKey;
    return seen === undefined || isOther ? [] : { ...seen, name, isWriter: true, local };
  });
  const rest = others.flatMap((seen) => {
    const { url, report } = seen;
    if (report !== undefined && report.group !== network.group) return [];
    const local = locals.find(({ publicUrl, ownUrl }) => url === publicUrl || url === ownUrl);
    return { ...seen, name: report ? `${report.moniker} (${url})` : url, isWriter: false, local };
  });
  return [...members, ...rest];
}

/** Finds out more about the URLs at which no host responds: they are static mirrors, or hosts on this machine. */
async function explainSilent(
  named: readonly NamedObservation[],
  state: (ProvenState & { readonly trust: EpochTrust }) | undefined,
  {
    subject,
    names,
    isHalted,
    coverage,
  }: Pick<CheckOptions, "subject" | "names"> & {
    readonly isHalted: boolean;
    readonly coverage: Coverage;
  },
): Promise<{
  readonly mirrors: readonly MirrorLag[];
  readonly replace: (findings: readonly HealthFinding[]) => readonly HealthFinding[];
}> {
  const mirrors: MirrorLag[] = [];
  const explain = async (seen: NamedObservation): Promise<readonly HealthFinding[] | undefined> => {
    const mayBeStatic = state && !seen.isWriter && seen.failure?.startsWith("HTTP");
    const mirror = mayBeStatic && (await staticHead(state.trust, seen.url));
    if (!mirror && !seen.isWriter && seen.local === undefined)
      return explainUnknownUrl(seen, { isVital: seen.url === subject });
    if (!mirror) return explainLocally(seen, { isHalted }).then((finding) => finding && [finding]);
    const checked = await checkStaticMirror(mirror, state, {
      names: seen.url === subject ? names : undefined,
      coverage,
    });
    mirrors.push(checked.lag);
    return checked.findings;
  };
  const silent = named.filter(({ report }) => report === undefined);
  const explained = new Map(
    await Promise.all(silent.map(async (seen) => [seen.name, await explain(seen)] as const)),
  );
  const isKnown = named.every(({ name, isWriter }) => !isWriter || explained.get(name));
  const replace = (finding: HealthFinding): readonly HealthFinding[] => {
    if (finding.code === "publishing-halted" && isKnown)
      return [
        {
          ...finding,
          why: "no writer responds at its URL, so nothing can be published",
          next: "cure the findings below",
        },
      ];
    if (finding.code !== "host-unreachable") return [finding];
    const { why, next, host = "" } = finding;
    const isAsked = named.some(({ name, url }) => name === host && url === subject);
    return (
      explained.get(host) ?? [isAsked ? conclusion("downloads-fail", why, next, host) : finding]
    );
  };
  return { mirrors, replace: (findings) => findings.flatMap(replace) };
}

async function contentFindings(
  state: Certified & { readonly trust: EpochTrust },
  {
    hosts,
    named,
    coverage,
  }: {
    readonly hosts: ObservedHosts;
    readonly named: readonly NamedObservation[];
    readonly coverage: Coverage;
  },
  { sample, subject, names, keyFindings }: CheckOptions,
): Promise<readonly HealthFinding[]> {
  const { trust, client, head } = state;
  const loaded = certifiedRules(trust, client.servers);
  // Downloads can be tried without the rules.
  const surveyed = loaded.catch(() => []).then((rules) => survey(state, { rules }));
  const tryDownloads = async (): Promise<readonly HealthFinding[]> => {
    const plan = {
      targets: (await surveyed).targets,
      height: head.height,
      coverage,
      isCurrent: async (target: Target) => {
        const newest = await client.newestHead();
        return newest.height <= head.height || isCurrent({ client, head: newest }, target);
      },
    };
    const running = named.flatMap(({ report, ...host }) => (report ? { ...host, report } : []));
    const linked = await linkTarget(state, { mirror: subject ?? "", names });
    const ofSubject = { ...plan, targets: [...linked.targets, ...plan.targets] };
    const results = await Promise.all(
      running.map((host) => tryUserPaths(host, host.url === subject ? ofSubject : plan)),
    );
    const isEverywhere = running.every(({ isWriter }, i) => !isWriter || results[i]);
    const ofHosts = results.flatMap((broken) => {
      const isAsked = broken?.host.local?.isOwn === true || broken?.host.url === subject;
      return broken ? brokenPathFinding(broken, { isVital: isEverywhere || isAsked }) : [];
    });
    return [...linked.findings, ...ofHosts];
  };
  const [copies, ...others] = await Promise.all([
    probed("content", () => copyFindings(state, { network: trust.network, hosts, sample })),
    probed("downloads", tryDownloads),
    probed("the indices of repositories", async () =>
      indexFindings({ ...state, rules: await loaded }, (await surveyed).indices, coverage),
    ),
    probed("the pages for npm and pip", async () =>
      pageFindings(
        state,
        await surveyed,
        named.flatMap(({ url, report }) => (report ? url : [])),
      ),
    ),
    probed("grants", async () => {
      const policy = await certifiedPolicy(trust, client.servers);
      return policy ? [...grantFindings(policy, Date.now()), ...(await keyFindings(policy))] : [];
    }),
  ]);
  // A download says more about a request that failed.
  const isExplained = ({ code, host }: HealthFinding): boolean =>
    (code === "not-probed" || code === "response-invalid") &&
    others.flat().some((one) => host && one.host === host);
  return [...copies.filter((one) => !isExplained(one)), ...others.flat()];
}

/** A host's word must not direct requests to a third party, so a URL that only the host names is left to the user. */
function otherUrlFindings(named: readonly NamedObservation[]): readonly HealthFinding[] {
  const plain = (url: string): string => url.replace(/\/+$/, "");
  return named.flatMap(({ name, report }) => {
    const external = report?.health?.external;
    if (external === undefined || named.some(({ url }) => plain(url) === plain(external)))
      return [];
    const why = `${name} names ${external} as its public URL, and that was not tried`;
    return conclusion("not-probed", why, "if users download from there, add that URL to --from");
  });
}

/** Reports a certified time that is ahead of most clocks, counting this machine's. */
function timeFindings(
  { tsMs, leaseS }: VerifiedHead,
  { writers }: ObservedHosts,
): readonly HealthFinding[] {
  const offsets = writers.flatMap(({ report, atMs }) =>
    report?.health ? report.health.nowMs - atMs : [],
  );
  const medianMs = [0, ...offsets].sort((a, b) => a - b)[offsets.length >> 1] ?? 0;
  const aheadMs = Math.max(tsMs, 1000 * leaseS) - Date.now() - medianMs;
  if (aheadMs <= limits.clockAheadMs) return [];
  return [
    conclusion(
      "network-time-ahead",
      `the network's time is ${formatAge(aheadMs / 1000)} ahead of the clocks, and clients may refuse what is signed with it`,
      "correct the clock that is wrong (see: smalti clock); if a writer's clock was ahead, then run this, with the true time: smalti epoch reset-time TIME",
    ),
  ];
}

function lieFindings(lies: MirrorClient["lies"]): readonly HealthFinding[] {
  return [...new Set(lies.map(({ server }) => server))].map((server) =>
    conclusion(
      "response-invalid",
      `${server} is convicted, or sent a response that does not verify`,
      "correct a proxy in front of that host, or run there: smalti fsck; or stop using it",
      server,
    ),
  );
}
