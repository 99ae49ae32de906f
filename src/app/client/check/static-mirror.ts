import { messageOf } from "../../../core/base/index.ts";
import { isPlainTreeName, noticesTree } from "../../../core/mirror/index.ts";
import { isFromPastEpoch } from "../../../core/proof/index.ts";
import {
  conclusion,
  curesOfAddress,
  type HealthFinding,
  type HostObservation,
  oneLine,
  unreachableCure,
} from "../../shared/health/index.ts";
import { getAsUser } from "../audit/index.ts";
import { certifiedRules, probed } from "../health/index.ts";
import {
  type EpochTrust,
  internalsOf,
  MirrorClient,
  NoHonestServerError,
} from "../verify/index.ts";
import { laggingCure, staticCure } from "./blame.ts";
import { type Certified, entryAt } from "./certified.ts";
import { type Coverage, countDownloads, emptyCoverage, type SkipReason, skip } from "./coverage.ts";
import { isOutage, mayFollowFromUpdate, unfollowedFinding } from "./failure.ts";
import { historyFindings } from "./histories.ts";
import { shuffled } from "./index-search.ts";
import { indexFindings } from "./indices.ts";
import { linkTarget } from "./link-target.ts";
import { clockFindings, lagFindings, type MirrorLag, measureLag } from "./mirror-lag.ts";
import { pageFindings } from "./page-contents.ts";
import type { ProvenState } from "./proven-heads.ts";
import { downloadSample, type FailedTarget } from "./sample.ts";
import { type StaticMirror, staticHead } from "./static-head.ts";
import { survey } from "./survey.ts";
import { isCurrent, isGenerated, type Target } from "./targets.ts";

/** Explains a URL at which neither a host nor a static mirror responds, if more is known than that. */
export async function explainUnknownUrl(
  { url, failure = "no response" }: HostObservation,
  { isVital }: { readonly isVital: boolean },
): Promise<readonly HealthFinding[] | undefined> {
  const code = isVital ? "downloads-fail" : "url-faulty";
  if (!failure.startsWith("HTTP 40")) {
    const why = `users cannot reach ${url} (${failure})`;
    const next = `if it is a static mirror, start its web server; for a host: ${unreachableCure(failure, "")}`;
    const specific = curesOfAddress.find(([error]) => error.test(failure))?.[1];
    return isVital ? [conclusion(code, why, specific ?? next, url)] : undefined;
  }
  const head = await getAsUser(`${url}/.smalti/head`, { bytesMax: 0 }).catch(() => undefined);
  const why = `${url} serves no valid state: /.smalti/head gets HTTP ${head?.status ?? "nothing"}`;
  const ifStatic =
    head?.status === 403
      ? "let the web server read the export (chmod -R a+rX DIR, and export with umask 022), and let it serve /.smalti/, or export with --metadata-name _smalti"
      : "point the web server at the directory of the export, and copy all of that, also .smalti/; or export again with --checksum";
  const next = `if it is a static mirror: ${ifStatic}; if it is a host: ${unreachableCure(failure, "")}`;
  return [conclusion(code, why, next, url)];
}

interface MirrorCheck {
  /** The path of the link, if the user has asked about this mirror. Its faults then fail the check. */
  readonly names: readonly string[] | undefined;
  readonly coverage: Coverage;
}

/** What the probes of one mirror share. */
interface Probe extends MirrorCheck {
  readonly mirror: StaticMirror;
  /** The mirror's state, which is read from any server. */
  readonly own: Certified;
  readonly newest: Certified & { readonly trust: EpochTrust };
  /** The only tree to check. */
  readonly tree: string | undefined;
  readonly code: "downloads-fail" | "url-faulty";
}

/** Measures a mirror's lag, and downloads from it. `newest` may be the mirror's own state. */
export async function checkStaticMirror(
  mirror: StaticMirror,
  newest: ProvenState & { readonly trust: EpochTrust },
  { names, coverage }: MirrorCheck,
): Promise<{ readonly lag: MirrorLag; readonly findings: readonly HealthFinding[] }> {
  const { url, head } = mirror;
  const lag = await measureLag(mirror, newest);
  // The hosts may have dropped the mirror's height.
  const servers = [...new Set([url, ...newest.client.servers])];
  const own = { client: new MirrorClient({ trust: newest.trust, servers, marks: "none" }), head };
  const code = names ? "downloads-fail" : "url-faulty";
  const tree = names?.[0]?.startsWith("@") ? undefined : names?.[0] || undefined;
  if (tree !== undefined && !mirror.trees.includes(tree)) {
    const next = "check the link, or export again with that tree in --tree";
    const absent = conclusion(code, `${url} does not export the tree ${tree}`, next, url);
    return { lag, findings: [...lagFindings(lag, code), absent] };
  }
  const probe: Probe = { mirror, own, newest, tree, code, names, coverage };
  const findings = [
    ...lagFindings(lag, code),
    ...clockFindings(newest.head),
    ...(await historyFindings(newest.trust, mirror, newest.responders)),
    ...(newest.responders.length > 0 ? [] : [unknownLag(url)]),
    ...(await probed(url, () =>
      contentFindings(probe).catch((error: unknown) => {
        // The mirror is one of the servers that were asked.
        if (!(error instanceof NoHonestServerError)) throw error;
        return unprovenFindings(probe, error);
      }),
    )),
  ];
  return { lag, findings };
}

async function contentFindings(probe: Probe): Promise<readonly HealthFinding[]> {
  const { mirror, own, newest, tree, names, coverage } = probe;
  // Without a writer, the published keys must do, as they do for the mirror's users.
  const rules = await certifiedRules(newest.trust, own.client.servers).catch(() => []);
  const surveyed = await survey(own, { trees: tree ? [tree] : mirror.trees, rules });
  const { targets, indices } = surveyed;
  const linked = await linkTarget(own, { mirror: mirror.url, names: names ?? [] });
  if (tree === undefined) await noteUnexported(mirror, newest, coverage);
  // An exporter keeps deleted files for a while.
  const wanted = [...linked.targets, ...targets.filter(({ kind }) => kind !== "deleted")];
  const ofIndices = [
    ...(await indexFindings({ ...own, rules }, indices, names ? coverage : emptyCoverage())),
    ...(await pageFindings(own, surveyed, [mirror.url])),
  ];
  return [
    ...linked.findings,
    ...(await downloadFindings(probe, wanted)),
    ...(await proofFindings(probe, wanted)),
    ...(names ? ofIndices : ofIndices.flatMap((finding) => asWarning(mirror.url, finding))),
  ];
}

/** A mirror that the user has not asked about does not fail the check. */
function asWarning(url: string, { severity, why, next }: HealthFinding): readonly HealthFinding[] {
  const isFault = severity === "problem" || severity === "warning";
  return isFault ? [conclusion("url-faulty", `at ${url}, ${why}`, next, url)] : [];
}

async function downloadFindings(
  { mirror: { url, head }, own, newest, code, coverage }: Probe,
  all: readonly Target[],
): Promise<readonly HealthFinding[]> {
  let unsettled: Target | undefined;
  const excuse = async ({ target, failure }: FailedTarget): Promise<SkipReason | undefined> => {
    if (!mayFollowFromUpdate(failure, head.height)) return undefined;
    const now = (await staticHead(newest.trust, url))?.head ?? head;
    const isReplaced =
      now.height > head.height && !(await isCurrent({ client: own.client, head: now }, target));
    if (isReplaced) return "changed";
    if (await isCurrent(await latest(newest), target)) return undefined;
    unsettled ??= target;
    return "changed";
  };
  const count = countDownloads(coverage, url);
  const generated = all.filter(isGenerated).length;
  if (generated > 0) skip(count, "generated", generated);
  const targets = all.filter((target) => !isGenerated(target));
  const failed = await downloadSample(count, { targets, height: head.height, excuse });
  return [
    ...(failed ? [downloadFinding(url, failed, code)] : []),
    ...(unsettled ? [unsettledFinding(url, unsettled)] : []),
  ];
}

/** The paths whose proofs are read from a mirror. */
const provenMax = 8;

/** Reads proofs from the mirror alone, as a user does who reaches no writer. */
async function proofFindings(
  probe: Probe,
  targets: readonly Target[],
): Promise<readonly HealthFinding[]> {
  const [{ trust }, servers] = [probe.newest, [probe.mirror.url]];
  if (isFromPastEpoch(trust.network, probe.mirror.head)) {
    const why = `the state of ${probe.mirror.url} is from before epoch ${trust.network.epoch}, so verifying clients that know that epoch refuse it`;
    return [conclusion("mirror-behind", why, laggingCure, probe.mirror.url)];
  }
  const client = new MirrorClient({ trust, servers, marks: "none", maxAgeS: Infinity });
  // The first one is that of the link.
  const [first, ...others] = targets.filter(({ kind }) => kind === "file");
  try {
    const alone = { client, head: await client.newestHead() };
    for (const { path } of first ? [first, ...shuffled(others)].slice(0, provenMax) : [])
      await entryAt(alone, path);
    return [];
  } catch (error) {
    return unprovenFindings(probe, error);
  }
}

async function unprovenFindings(
  { mirror: { url, head }, newest, code }: Probe,
  error: unknown,
): Promise<readonly HealthFinding[]> {
  const now = await staticHead(newest.trust, url);
  const why = `verifying clients cannot use ${url}, since it does not deliver the proofs of height ${head.height}: ${oneLine(messageOf(error), 200)}`;
  const next =
    "if an update is being copied, check it again; otherwise copy all of the export, also .smalti/, let the web server serve all of it, and purge a cache in front of it";
  const isUpdated = now !== undefined && now.head.height > head.height;
  return [conclusion(isUpdated ? "not-probed" : code, why, next, url)];
}

/** The mirror says which trees it has, so the others must be named. */
async function noteUnexported(
  { url, trees: exported }: StaticMirror,
  { client, head }: Certified,
  { unexported }: Coverage,
): Promise<void> {
  const trees = (await client.list(head.trees))
    .map(({ name }) => name)
    .filter((name) => isPlainTreeName(name) && name !== noticesTree && !exported.includes(name));
  if (trees.length > 0) unexported.push({ url, trees });
}

/** A copy is not atomic, so nothing is known about a mirror whose files differ from the state that it proves. */
const unsettledFinding = (url: string, { path }: Target): HealthFinding =>
  conclusion(
    "not-probed",
    `${url} was not checked, and may not work: ${oneLine(path, 300)} is not the file that it proves, and has changed since. An update is running there, or has stopped halfway`,
    `check it again; if that recurs, ${laggingCure}`,
    url,
  );

const unknownLag = (url: string): HealthFinding =>
  conclusion(
    "lag-unknown",
    `${url} was compared with no writer, so it may lack updates`,
    "name a writer with --from",
    url,
  );

function downloadFinding(
  url: string,
  { target: { kind, path }, failure }: FailedTarget,
  code: Probe["code"],
): HealthFinding {
  if (failure.kind === "unfollowed") return unfollowedFinding(url, failure);
  const why = `users cannot download ${url}/${oneLine(path, 300)}: ${failure.detail}`;
  return conclusion(
    isOutage(failure) ? code : "url-faulty",
    why,
    staticCure(failure, { isPage: kind === "packument" || kind === "project" }),
    url,
  );
}

/** The quickest server may be the mirror itself, which is behind the state that is known already. */
async function latest({ client, head }: Certified): Promise<Certified> {
  const now = await internalsOf(client).heads.latest();
  return { client, head: now.height > head.height ? now : head };
}
