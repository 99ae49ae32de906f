import { type Author, type PublicKey, toBase64 } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import { decodeLeaf } from "../../../core/mirror/index.ts";
import type { OpinionView } from "../../../core/replica/index.ts";
import type { HostStatus } from "../../shared/api/index.ts";
import { protocolStatus } from "../committee/index.ts";
import { version } from "../config/index.ts";
import { lastDue } from "../store/index.ts";
import type { FeatureLookup } from "./feature.ts";
import { epochsFeature, timeFeature } from "./features.ts";
import type { EpochContext } from "./roles/roles.ts";

/** Returns the content of a host's `status.json`. */
export function hostStatus(epoch: EpochContext, use: FeatureLookup): HostStatus {
  const { role, writer, reader } = epoch;
  const { config, nodeKey } = epoch.host;
  const { network, archive, heads, store } = epoch.storage;
  const vitals = writer?.vitals;
  const { state } = role;
  const diskProblem = epoch.host.reserve.problem ?? store.blobs.space.problem;
  const { overdueList } = epoch.storage.fetcher;
  const leaf = archive.height(heads.servedHeight)?.leaf;
  const decoded =
    leaf === undefined ? undefined : decodeLeaf(archive.leaf(leaf) ?? new Uint8Array(0));
  return {
    moniker: config.moniker,
    role: config.role,
    nodeKey: nodeKey.publicKey,
    group: network.group,
    epoch: network.epoch,
    height: heads.servedHeight,
    isBehind: state.height > heads.servedHeight || state.commit.index < store.recoveredUntil,
    root: heads.newest === undefined ? "" : toBase64(heads.newest.due.root),
    logSize: heads.newest?.due.size ?? 0,
    dueSize: lastDue(store.state)?.size ?? 0,
    stateDigest: decoded?.ok && decoded.value.kind === "state" ? decoded.value.state : "",
    commit: state.commit.index,
    messages: state.messages,
    pendingUpdates: state.pending.size,
    round: vitals?.round,
    view: vitals?.own["view"],
    peers: vitals?.peers.map((peer) => network.writers[peer]?.name ?? String(peer)) ?? [],
    isSigning: vitals?.isSigning,
    opinions:
      vitals &&
      opinionsByName(vitals.opinions, state.convicted, { network, self: nodeKey.publicKey }),
    note: diskProblem ?? overdueNote(overdueList) ?? statusNote(epoch, use),
    lacksChangeList: overdueList !== undefined,
    isDiskFull: diskProblem !== undefined,
    lacksRegisters: lacksRegisters(epoch),
    upstream: reader?.upstream,
    version,
    faults: network.faults,
    protocol: protocolStatus(state),
  };
}

const lacksRegisters = ({ writer, host }: EpochContext): boolean =>
  writer !== undefined && host.registers.isMissingWrites;

const overdueNote = (list: string | undefined): string | undefined =>
  list && `waits for the change list ${list}; if no other host has it, restore data/blobs/packs`;

/** Why a writer does not sign, or what a host waits for. */
function statusNote(epoch: EpochContext, use: FeatureLookup): string | undefined {
  const { writer, reader } = epoch;
  if (writer?.hasLeft === true)
    return "joined a group that splits off, and waits until all its members have signed; see: smalti split show";
  const returning = writer?.vitals.returning;
  if (returning !== undefined && returning.needed >= epoch.storage.network.writers.length)
    return "cannot sign: its guard or write-ahead log is incomplete, and there are too few other writers to report what it signed; restore its data, or see: smalti epoch refound --help";
  if (returning !== undefined)
    return `following until it is safe to sign: ${returning.answers} of ${returning.needed} answers`;
  const { progress } = use(epochsFeature).snapshots;
  if (progress !== undefined)
    return `fetching a snapshot of the state: ${progress.pieces} of ${progress.total} pieces`;
  const { clocks } = use(timeFeature);
  return reader?.problem ?? registersNote(epoch) ?? startingNote(epoch) ?? clocks?.note;
}

/** Progress of a new writer that already orders, but still lacks registers. */
function registersNote({ host }: EpochContext): string | undefined {
  const { progress } = host.registers;
  return progress && `fetching registers from earlier writers: ${progress.transferred} so far`;
}

/** The note of a host that has just started: a writer without links to a quorum yet, or a reader without a source. */
function startingNote({ storage: { network }, writer, reader }: EpochContext): string | undefined {
  if (writer === undefined)
    return reader?.upstream === undefined ? "starting: no source has responded yet" : undefined;
  const { peers, opinions } = writer.vitals;
  const needed = network.quorum - 1;
  // A host that has an opinion on all others has reached them, or has waited long enough.
  if (peers.length >= needed || opinions.length >= network.writers.length - 1) return undefined;
  return `starting: links with ${peers.length} of the ${needed} writers needed`;
}

/** A writer's opinion on each other writer: `unknown` if that one has not responded since this host started. */
function opinionsByName(
  views: readonly OpinionView[],
  convicted: ReadonlySet<Author>,
  { network, self }: { readonly network: Network; readonly self: PublicKey },
): Readonly<Record<string, string>> {
  const known = new Map(views.map(({ about, opinion }) => [about, opinion]));
  return Object.fromEntries(
    network.writers
      .filter(({ nodeKey }) => nodeKey !== self)
      .map(({ index, name }) => [
        name,
        convicted.has(index) ? "corrupt" : (known.get(index) ?? "unknown"),
      ]),
  );
}
