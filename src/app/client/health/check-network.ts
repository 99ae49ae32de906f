import { setTimeout as sleep } from "node:timers/promises";
import { call, statusEndpoint } from "../../shared/api/index.ts";
import type { FileAvailability } from "../audit/index.ts";
import { sampleAvailability } from "../audit/index.ts";
import type { EpochTrust, MirrorClient } from "../verify/index.ts";
import { isDone } from "./causality.ts";
import { checkpointFindings } from "./checkpoint-findings.ts";
import { offenceFindings } from "./offence-findings.ts";
import type { SecretFinding } from "./secret-findings.ts";
import { clashingKeys, embargoText, isNote, secretFindings } from "./secret-findings.ts";
import type { ReportSources } from "./secret-reports.ts";
import { skipFindings } from "./skip-findings.ts";
import { unsignedFiles } from "./unsigned-files.ts";
import type { PendingReports, Reason } from "./waiting.ts";
import { fetchStableReports, findObstacles, findWaitResolver, isStuck } from "./waiting.ts";

interface CheckOptions {
  readonly trust: EpochTrust;
  readonly client: MirrorClient;
  /** The number of random files to look for on each writer. */
  readonly sample: number;
}

/** The health of a network. */
export interface NetworkReport {
  readonly height: number;
  /** The writers that did not respond. */
  readonly silent: readonly string[];
  readonly problems: readonly Reason[];
  readonly notes: readonly Reason[];
}

/** Checks that a quorum serves the newest height, and that no update is stuck. */
export async function checkNetwork({
  trust,
  client,
  sample,
}: CheckOptions): Promise<NetworkReport> {
  const head = await client.newestHead();
  const { height } = head;
  const { writers, quorum, faults } = trust.network;
  const pendingReports = fetchStableReports(trust);
  // Avoids an unhandled rejection until the promise is awaited below.
  pendingReports.catch(() => undefined);
  const heights = await fetchServedHeights(trust);
  const unreachable = heights.flatMap((writer) =>
    writer.height === undefined ? [writer.name] : [],
  );
  const lagging = heights.flatMap((writer) =>
    Number(writer.height) < height ? [writer.name] : [],
  );
  const problems: Reason[] = [];
  const upToDate = writers.length - unreachable.length - lagging.length;
  if (upToDate < quorum)
    problems.push({
      why: `height ${height} is served by only ${upToDate} of ${writers.length} writers; ${quorum} are needed`,
      ...(lagging.length === 0
        ? {}
        : { next: `${lagging.join(", ")}: still catching up; see: smalti status` }),
    });
  if (unreachable.length > faults.f + faults.c)
    problems.push({ why: "nothing new can be published until more writers respond" });
  const waiting = await pendingReports;
  const servers = writers.flatMap(({ name, http }) => (unreachable.includes(name) ? [] : [http]));
  const files = await sampleAvailability(client, head, { servers, sample });
  const findings = await persistentFindings({
    network: trust.network,
    servers,
    enough: faults.f + 1,
  });
  const notes: Reason[] = findings.filter(isNote).map(toReason);
  // Each writer vouches only for its own disk, so one alone is no reason to fail.
  const blocked = heights.flatMap(({ blockedBy }) => blockedBy ?? []);
  const canPublish = writers.length - unreachable.length - blocked.length >= quorum;
  (canPublish ? notes : problems).push(...blocked);
  problems.push(...missingRegisters(heights, quorum));
  problems.push(...findings.filter((finding) => !isNote(finding)).map(toReason));
  if (unreachable.length <= faults.f + faults.c)
    problems.push(...(await checkpointFindings(trust.network)));
  problems.push(...(await offenceFindings(trust, servers)));
  problems.push(...(await clashingKeys(trust, servers)));
  const skipped = await skipFindings(trust, servers);
  problems.push(...skipped.problems);
  notes.push(...skipped.notes);
  problems.push(...files.flatMap((file) => missingCopies(file, quorum)));
  if (unreachable.length <= faults.f + faults.c)
    problems.push(...(await deadlockedUpdates(waiting, trust)));
  problems.push(...(await blockedUpdates(waiting, trust, findings)));
  problems.push(...unsignedFiles(waiting, faults.f + 1));
  return { height, silent: unreachable, problems, notes };
}

const fullDisk = (name: string): Reason => ({
  why: `the disk of ${name} is full or unmounted, so it cannot store new content`,
  next: "on that host, add space, or free some: smalti gc; it then continues by itself",
});

const missingList = (name: string): Reason => ({
  why: `${name} waits for a change list, and executes nothing until it has it`,
  next: "if no other host has it, restore data/blobs/packs on that host; see: smalti status",
});

function missingRegisters(writers: readonly WriterStatus[], quorum: number): readonly Reason[] {
  const serving = writers.filter((one) => one.height !== undefined && !one.lacksRegisters);
  if (serving.length >= quorum) return [];
  return writers
    .filter((one) => one.lacksRegisters)
    .map(({ name }) => ({
      why: `${name} serves no registers, and too few other writers do`,
      next: "mount or restore data and data/registers on that host; if the committee has just changed, start the removed writers",
    }));
}

interface WriterStatus {
  readonly name: string;
  /** The height that it serves; `undefined` if it does not respond. */
  readonly height: number | undefined;
  /** Why it cannot follow. */
  readonly blockedBy: Reason | undefined;
  readonly lacksRegisters: boolean;
}

function fetchServedHeights({ network }: EpochTrust): Promise<readonly WriterStatus[]> {
  return Promise.all(
    network.writers.map(async ({ name, http }) => {
      const status = await call(http, statusEndpoint, {}, { timeoutMs: 1500 }).catch(
        () => undefined,
      );
      const stalled = status?.lacksChangeList === true ? missingList(name) : undefined;
      const blockedBy = status?.isDiskFull === true ? fullDisk(name) : stalled;
      return {
        name,
        height: status?.height,
        blockedBy,
        lacksRegisters: status?.lacksRegisters === true,
      };
    }),
  );
}

const toReason = ({ why, next }: SecretFinding): Reason => ({ why, next });

/** How long key generation and resharing may take to finish, and the poll interval, milliseconds. */
const settleMs = { longest: 10_000, pause: 500 };

/** Finds problems with threshold keys and embargoes. Waits briefly if a new key or a new epoch could explain them. */
async function persistentFindings(sources: ReportSources): Promise<readonly SecretFinding[]> {
  for (const endMs = performance.now() + settleMs.longest; ; await sleep(settleMs.pause)) {
    const findings = await secretFindings(sources);
    const mayBeTransient = findings.some(
      ({ kind }) => kind === "not-received" || kind === "unfinished",
    );
    if (!mayBeTransient || performance.now() > endMs) return findings;
  }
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

/** Finds the pending updates that cannot complete, according to the writers' reports. */
async function deadlockedUpdates(
  waiting: PendingReports,
  { network }: EpochTrust,
): Promise<readonly Reason[]> {
  const reportCount = [...waiting.writers.values()].filter((report) => report !== undefined).length;
  const problems: Reason[] =
    reportCount < network.quorum
      ? [{ why: "too few writers reported their pending updates", next: "smalti status" }]
      : [];
  for (const update of waiting.updates)
    if (findWaitResolver(update, waiting) !== "some" && !(await isDone(update.id, network)))
      problems.push({
        why: `an update of ${update.tree} needs content that no reachable writer has`,
        next: `smalti why ${update.id.slice(0, 16)}`,
      });
  return problems;
}

/** Finds the updates that a quorum stores, but that cannot be published. */
async function blockedUpdates(
  reported: PendingReports,
  { network }: EpochTrust,
  findings: readonly SecretFinding[],
): Promise<readonly Reason[]> {
  // Resharing may have ended since the writers reported.
  const unusableKeys = (reported.unusableKeys ?? []).filter((key) =>
    findings.some(({ subject, kind }) => subject === key.subject && kind === key.kind),
  );
  const waiting = { ...reported, unusableKeys };
  const problems: Reason[] = [];
  for (const update of waiting.updates) {
    if (!isStuck(update, waiting) || (await isDone(update.id, network))) continue;
    const { id, tree, embargo } = update;
    const subjectText =
      embargo === undefined
        ? `update ${id.slice(0, 16)} of ${tree}`
        : `the release of ${embargoText({ id: embargo, tree })}`;
    for (const reason of findObstacles(update, waiting))
      problems.push({ ...reason, why: `${subjectText} is stuck: ${reason.why}` });
  }
  return problems;
}
