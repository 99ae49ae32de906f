import { bytesText, limits } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import type { Symptom } from "../../shared/health/index.ts";
import { hasErasureFailed } from "../committee/index.ts";
import type { DiskUse } from "../monitor/index.ts";
import { backupSymptoms, inodeSupply } from "../monitor/index.ts";
import type { Metrics } from "../telemetry/index.ts";
import type { FeatureLookup } from "./feature.ts";
import { epochsFeature, logWitnessFeature, signingFeature } from "./features.ts";
import type { EpochContext } from "./roles/roles.ts";
import type { Writer } from "./roles/writer.ts";

// What a host reports about itself. The status, `/readyz`, the metrics and all observers get it from here.

/** A lease is stale after this many of its intervals, and no earlier than this, seconds. */
const staleLease = { intervals: 5, minS: 300 };
/** The time of the order may be this far ahead of a writer's clock, seconds. */
const aheadMaxS = 300;
const countedSuspectsMax = 100;
/** The records of about 100 000 updates. */
const namedBytesMin = 100e6;

/** Yields what keeps a host from following or voting, the most urgent first. */
export function* progressSymptoms(epoch: EpochContext): Generator<Symptom> {
  const { host, storage, writer, reader } = epoch;
  yield* spaceSymptoms(epoch);
  const list = storage.fetcher.overdueList;
  if (list !== undefined)
    yield { code: "change-list-missing", evidence: `waits for the change list ${list}` };
  const progress = host.catchUp.transfer;
  if (progress !== undefined)
    yield {
      code: "catching-up",
      evidence: `fetching a snapshot of the state: ${progress.pieces} of ${progress.total} pieces`,
    };
  const ofRole = writer ? writerSymptom(writer, storage.network) : reader.symptom;
  if (ofRole !== undefined) yield ofRole;
  const registers = host.registers.progress;
  if (registers !== undefined)
    yield {
      code: "registers-missing",
      evidence: `fetching registers from earlier writers: ${registers.transferred} so far`,
    };
  else if (writer && host.registers.isMissingWrites)
    yield { code: "registers-missing", evidence: "lacks its registers" };
}

/** Why a host cannot store content. All three causes show as the same error. */
function spaceSymptoms({ host, storage }: EpochContext): readonly Symptom[] {
  const { problem, goneVolume } = storage.store.blobs.space;
  const relative = (text: string): string => text.replaceAll(host.home.dataDirectory, "data");
  if (goneVolume !== undefined)
    return [
      {
        code: "volume-gone",
        evidence: `${relative(goneVolume)} is unmounted, emptied, replaced or unreadable`,
      },
    ];
  const full = host.reserve.problem ?? problem;
  if (inodeSupply(host.home.dataDirectory) === "none")
    return [
      {
        code: "inodes-full",
        evidence: "its file system has no inodes left, so it can create no file",
      },
    ];
  return full === undefined
    ? []
    : [
        {
          code: "disk-full",
          evidence: relative(full).replace(/; its operator must.*|, and follows again.*/, ""),
        },
      ];
}

function writerSymptom(
  { hasLeft, vitals, submitFault, state }: Writer,
  { writers, quorum }: Network,
): Symptom | undefined {
  const { returning, peers, opinions, quorumCommit } = vitals;
  const notSigning = (evidence: string): Symptom => ({ code: "not-signing", evidence });
  if (hasLeft)
    return notSigning(
      "joined a group that splits off, and waits until all its members have signed; see: smalti split show",
    );
  if (returning !== undefined && returning.needed >= writers.length)
    return notSigning(
      "cannot sign: its guard or write-ahead log is incomplete, and there are too few other writers to report what it signed; restore its data, or see: smalti epoch refound --help",
    );
  if (returning !== undefined)
    return notSigning(
      `following until it is safe to sign: ${returning.answers} of ${returning.needed} answers`,
    );
  // A host that has an opinion on all others has reached them, or has waited long enough.
  const starting = opinions.length < writers.length - 1 ? "starting: " : "";
  if (peers.length < quorum - 1)
    return {
      code: "too-few-links",
      evidence: `${starting}links with ${peers.length} of the ${quorum - 1} writers needed`,
    };
  if (state.commit.index < quorumCommit - limits.commitLagMax)
    return { code: "catching-up", evidence: "catching up" };
  if (submitFault?.code === "BUSY") return { code: "overloaded", evidence: submitFault.detail };
  return submitFault && notSigning(submitFault.detail);
}

/** Returns the faults of a host that still works. Strangers get no figures about its disk, and nothing about backups. */
export async function upkeepSymptoms(
  epoch: EpochContext,
  use: FeatureLookup,
  { isPrivate }: { readonly isPrivate: boolean },
): Promise<readonly Symptom[]> {
  const { host, storage, writer } = epoch;
  const symptoms = [
    ...diskSymptoms(host.disk.read(), await busiestWriter(storage.metrics), isPrivate),
    ...(await contentSymptoms(storage.store.blobs)),
  ];
  if (inodeSupply(host.home.dataDirectory) === "low")
    symptoms.push({ code: "disk-low", evidence: "its file system is running out of inodes" });
  if (use(epochsFeature).snapshots.isMissing)
    symptoms.push({ code: "snapshot-missing", evidence: "has no snapshot of this epoch's state" });
  if (hasErasureFailed(host.home.keysDirectory))
    symptoms.push({ code: "keys-unerased", evidence: "cannot erase the keys of earlier epochs" });
  const unchecked = use(signingFeature).signer.uncheckedTrees.join(", ");
  if (unchecked !== "")
    symptoms.push({
      code: "signatures-unchecked",
      evidence: `files may still lack signatures in ${unchecked}`,
    });
  symptoms.push(...timeSymptoms(epoch));
  const failing = use(logWitnessFeature).rows.flatMap(({ name, problem }) =>
    problem ? `the log witness ${name} has not cosigned: ${problem}` : [],
  );
  if (failing.length > 0) symptoms.push({ code: "witness-failing", evidence: failing.join("; ") });
  if (isPrivate && writer) symptoms.push(...(await backupSymptoms(host.home.keysDirectory)));
  return symptoms;
}

function* timeSymptoms({ host, storage, writer }: EpochContext): Generator<Symptom> {
  const jumpS = Math.round((writer ? host.clock.ignoredMs : 0) / 1000);
  if (jumpS > 0)
    yield {
      code: "clock-jumped",
      evidence: `its clock has jumped ${jumpS} s ahead, so it takes no updates, and signs the time from before`,
    };
  const nowMs = Date.now() - 1000 * jumpS;
  const { leaseS } = storage.heads;
  const ageS = Math.round(nowMs / 1000 - leaseS);
  const { minS, intervals } = staleLease;
  if (leaseS > 0 && ageS > Math.max(minS, intervals * host.config.consensus.lease_every_s))
    yield {
      code: "state-stale",
      evidence: `by its clock, a quorum last confirmed its state ${ageS} s ago`,
    };
  const aheadS = Math.round(((writer?.state.tsMs ?? 0) - nowMs) / 1000);
  if (aheadS > aheadMaxS)
    yield {
      code: "time-ahead",
      evidence: `the network's time is ${aheadS} s ahead of its clock, and new signatures carry that time`,
    };
}

interface OrderedBytes {
  readonly writer: string;
  readonly bytes: number;
}

async function busiestWriter({ orderedBytes }: Metrics): Promise<OrderedBytes | undefined> {
  const [most] = (await orderedBytes.get()).values.toSorted((a, b) => b.value - a.value);
  return most && { writer: String(most.labels["writer"]), bytes: most.value };
}

/** Hosts keep what is ordered, so a writer that orders much is named as a cause. */
export function diskSymptoms(
  disk: DiskUse | undefined,
  busiest: OrderedBytes | undefined,
  isPrivate: boolean,
): readonly Symptom[] {
  if (disk === undefined) return [{ code: "disk-low", evidence: "its disk cannot be measured" }];
  const trend =
    disk.daysLeft === undefined
      ? ""
      : `, and is full in ${Math.ceil(disk.daysLeft)} days at its current rate`;
  const space = isPrivate ? `has ${bytesText(disk.freeBytes)} left` : "is running out of space";
  const cause =
    busiest !== undefined && busiest.bytes >= namedBytesMin
      ? `; since the host started, ${busiest.writer} has ordered ${bytesText(busiest.bytes)} of messages`
      : "";
  return disk.isLow ? [{ code: "disk-low", evidence: `its disk ${space}${trend}${cause}` }] : [];
}

async function contentSymptoms({ suspects, cold }: BlobStore): Promise<readonly Symptom[]> {
  const symptoms: Symptom[] = [];
  let count = 0;
  for await (const _ of suspects.all()) if (++count === countedSuspectsMax) break;
  if (count > 0)
    symptoms.push({
      code: "content-damaged",
      evidence: `missing or damaged files: ${count}${count === countedSuspectsMax ? " or more" : ""}`,
    });
  if (cold?.report().trouble !== undefined)
    symptoms.push({ code: "bucket-failing", evidence: "requests to its bucket fail" });
  return symptoms;
}
