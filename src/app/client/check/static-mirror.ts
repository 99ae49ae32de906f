import { messageOf } from "../../../core/base/index.ts";
import { isPlainTreeName, isTreeName, noticesTree } from "../../../core/mirror/index.ts";
import type { Trust, VerifiedHead } from "../../../core/proof/index.ts";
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
import { type EpochTrust, formatAge, internalsOf, MirrorClient, poolOf } from "../verify/index.ts";
import { laggingCure, staticCure } from "./blame.ts";
import { type Certified, entryAt } from "./certified.ts";
import { type Coverage, countDownloads, type SkipReason } from "./coverage.ts";
import { type Failure, isOutage, mayFollowFromUpdate, unfollowedFinding } from "./downloads.ts";
import { shuffled } from "./index-search.ts";
import { indexFindings } from "./indices.ts";
import type { ProvenState } from "./proven-heads.ts";
import { downloadSample } from "./sample.ts";
import { survey } from "./survey.ts";
import { isCurrent, isGenerated, type Target } from "./targets.ts";

/** The time that an exporter may take for an update, and the ages at which `light` and other clients refuse a state; seconds. */
const agesS = { grace: 30, staleForLight: 3600, stale: 86_400 };

/** A web server with an exported copy, and the state that it proves. */
export interface StaticMirror {
  readonly url: string;
  readonly head: VerifiedHead;
  readonly trees: readonly string[];
}

/** How far a static mirror is behind. */
export interface MirrorLag {
  readonly url: string;
  readonly height: number;
  /** The newest height that any server proves. */
  readonly newest: number;
  /** For how long the mirror has lacked an update, seconds; 0 if it lacks none. */
  readonly behindS: number;
  /** Seconds since a quorum confirmed the mirror's state as the newest. */
  readonly confirmedS: number;
}

/** Returns `undefined` unless the URL is that of a static mirror of this network. */
export async function staticHead(trust: Trust, url: string): Promise<StaticMirror | undefined> {
  const { sources } = poolOf(new MirrorClient({ trust, servers: [url], marks: "none" }));
  const received = await sources.head(url, undefined, { timeoutMs: 3000 }).catch(() => undefined);
  if (!received?.ok || received.value.json["static"] === undefined) return undefined;
  const claimed: unknown[] = [Object(received.value.json["static"]).trees].flat();
  const trees = claimed.filter((name) => typeof name === "string").filter(isTreeName);
  return { url, head: received.value.verified, trees };
}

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
  /** Whether the user has asked about this mirror. Its indices are then checked too. */
  readonly isVital: boolean;
  readonly tree?: string | undefined;
  readonly coverage: Coverage;
}

/** Measures a mirror's lag, and downloads from it. `newest` may be the mirror's own state. */
export async function checkStaticMirror(
  mirror: StaticMirror,
  newest: ProvenState & { readonly trust: EpochTrust },
  { isVital, tree, coverage }: MirrorCheck,
): Promise<{ readonly lag: MirrorLag; readonly findings: readonly HealthFinding[] }> {
  const { url, head } = mirror;
  const lag = await measureLag(mirror, newest);
  // The hosts may have dropped the mirror's height.
  const servers = [...new Set([url, ...newest.client.servers])];
  const own = { client: new MirrorClient({ trust: newest.trust, servers, marks: "none" }), head };
  const code = isVital ? "downloads-fail" : "url-faulty";
  if (tree !== undefined && !mirror.trees.includes(tree)) {
    const next = "check the link, or export again with that tree in --tree";
    const absent = conclusion(code, `${url} does not export the tree ${tree}`, next, url);
    return { lag, findings: [...lagFindings(lag, code), absent] };
  }
  const tryDownloads = async (): Promise<readonly HealthFinding[]> => {
    // Without a writer, the published keys must do, as they do for the mirror's users.
    const rules = await certifiedRules(newest.trust, servers).catch(() => []);
    const { targets, indices } = await survey(own, { trees: tree ? [tree] : mirror.trees, rules });
    if (tree === undefined) await noteUnexported(mirror, newest, coverage);
    const count = countDownloads(coverage, url);
    const failed = await downloadSample(count, {
      // An exporter keeps deleted files for a while.
      targets: targets.filter(({ kind }) => kind !== "deleted"),
      height: head.height,
      excuse: async ({ target, failure }) => notExported(target, failure),
    });
    if (
      failed &&
      mayFollowFromUpdate(failed.failure, head.height) &&
      !(await isCurrent(await latest(newest), failed.target))
    )
      return [unsettledFinding(url, failed.target)];
    return [
      ...(failed
        ? [downloadFinding(url, failed.target, failed.failure, code)]
        : await proofFindings(mirror, { trust: newest.trust, targets, code })),
      ...(isVital ? await indexFindings({ ...own, rules }, indices, coverage) : []),
    ];
  };
  const findings = [
    ...lagFindings(lag, code),
    ...(newest.responders.length > 0 ? [] : [unknownLag(url)]),
    ...(await probed(url, tryDownloads)),
  ];
  return { lag, findings };
}

/** The paths whose proofs are read from a mirror. */
const provenMax = 8;

/** Reads proofs from the mirror alone, as a user does who reaches no writer. */
async function proofFindings(
  { url, head }: StaticMirror,
  {
    trust,
    targets,
    code,
  }: {
    readonly trust: Trust;
    readonly targets: readonly Target[];
    readonly code: "downloads-fail" | "url-faulty";
  },
): Promise<readonly HealthFinding[]> {
  const client = new MirrorClient({ trust, servers: [url], marks: "none", maxAgeS: Infinity });
  const files = shuffled(targets.filter(({ kind }) => kind === "file")).slice(0, provenMax);
  try {
    const alone = { client, head: await client.newestHead() };
    for (const { path } of files) await entryAt(alone, path);
    return [];
  } catch (error) {
    const now = await staticHead(trust, url);
    const why = `verifying clients cannot use ${url}, since it lacks the proofs of height ${head.height}: ${oneLine(messageOf(error), 200)}`;
    const next =
      "if an update is being copied, check it again; otherwise copy all of the export, also .smalti/, and purge a cache in front of it";
    return [conclusion(now?.head.height === head.height ? code : "not-probed", why, next, url)];
  }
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

/** An exporter writes pages for npm only with `--external`, and a web server need not serve `index.html`. */
function notExported(target: Target, failure: Failure): SkipReason | undefined {
  const { kind } = target;
  if (isGenerated(target)) return "generated";
  const isPage = kind === "packument" || kind === "project";
  return isPage && failure.kind === "status" ? "pages" : undefined;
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
  { kind, path }: Target,
  failure: Failure,
  code: "downloads-fail" | "url-faulty",
): HealthFinding {
  if (failure.kind === "unfollowed") return unfollowedFinding(url, failure);
  const why = `users cannot download ${url}/${oneLine(path, 300)}: ${failure.detail}`;
  return conclusion(
    isOutage(failure) ? code : "url-faulty",
    why,
    staticCure(failure, { isForNpm: kind === "packument" }),
    url,
  );
}

/** The quickest server may be the mirror itself, which is behind the state that is known already. */
async function latest({ client, head }: Certified): Promise<Certified> {
  const now = await internalsOf(client).heads.latest();
  return { client, head: now.height > head.height ? now : head };
}

async function measureLag(mirror: StaticMirror, newest: Certified): Promise<MirrorLag> {
  const { url, head } = mirror;
  const secondsSince = (ms: number): number => Math.max(0, Math.round((Date.now() - ms) / 1000));
  const next = await firstLacked(mirror, newest);
  return {
    url,
    height: head.height,
    newest: newest.head.height,
    behindS: next === undefined ? 0 : Math.max(1, secondsSince(next.tsMs)),
    confirmedS: secondsSince(1000 * head.leaseS),
  };
}

/** Returns the first state with an update that the mirror lacks. One of a tree that it does not export is none. */
async function firstLacked(
  { head, trees }: StaticMirror,
  { client, head: newest }: Certified,
): Promise<VerifiedHead | undefined> {
  if (head.height >= newest.height) return undefined;
  // The hosts may have dropped a height, which then counts as different.
  const rootsAt = (state: VerifiedHead): Promise<string | undefined> =>
    client.list(state.trees).then(
      (all) =>
        JSON.stringify(all.filter(({ name }) => name === noticesTree || trees.includes(name))),
      () => undefined,
    );
  const own = await rootsAt(head);
  const isSame = async (state: VerifiedHead): Promise<boolean> =>
    own !== undefined && own === (await rootsAt(state));
  if (await isSame(newest)) return undefined;
  let [same, lacked] = [head.height, newest];
  while (lacked.height - same > 1) {
    const middle = await client.head(Math.floor((same + lacked.height) / 2)).catch(() => undefined);
    // The mirror has then lacked an update for at least that long.
    if (middle === undefined) break;
    if (await isSame(middle)) same = middle.height;
    else lacked = middle;
  }
  return lacked;
}

function lagFindings(
  { url, height, newest, behindS, confirmedS }: MirrorLag,
  code: "downloads-fail" | "url-faulty",
): readonly HealthFinding[] {
  if (confirmedS > agesS.stale) {
    const why = `the state of ${url} was last confirmed ${formatAge(confirmedS)} ago, so verifying clients refuse it`;
    return [conclusion(code, why, laggingCure, url)];
  }
  if (confirmedS > agesS.staleForLight) {
    const why = `the state of ${url} was last confirmed ${formatAge(confirmedS)} ago, so the verifying proxy refuses it`;
    return [conclusion("mirror-behind", why, laggingCure, url)];
  }
  if (behindS === 0) return [];
  const why = `${url} serves height ${height} of ${newest}, and has lacked an update for ${formatAge(behindS)}`;
  return [
    conclusion(behindS > agesS.grace ? "mirror-behind" : "mirror-copying", why, laggingCure, url),
  ];
}
