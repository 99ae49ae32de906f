import { type Author, type PublicKey, toBase64 } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import { decodeLeaf } from "../../../core/mirror/index.ts";
import type { OpinionView } from "../../../core/replica/index.ts";
import type { HostStatus } from "../../shared/api/index.ts";
import type { SymptomCode } from "../../shared/health/index.ts";
import { protocolStatus } from "../committee/index.ts";
import { version } from "../config/index.ts";
import { lastDue } from "../store/index.ts";
import type { FeatureLookup } from "./feature.ts";
import { timeFeature } from "./features.ts";
import type { EpochContext } from "./roles/roles.ts";
import { progressSymptoms } from "./symptoms.ts";

/** A host should serve a height within this time of its publication, milliseconds. */
const overdueMs = 30_000;

/** Returns the content of a host's `status.json`. */
export function hostStatus(epoch: EpochContext, use: FeatureLookup): HostStatus {
  const { role, writer, reader } = epoch;
  const { config, nodeKey } = epoch.host;
  const { network, archive, heads, store } = epoch.storage;
  const vitals = writer?.vitals;
  const { state } = role;
  const symptoms = [...progressSymptoms(epoch)];
  const has = (code: SymptomCode): boolean => symptoms.some((one) => one.code === code);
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
    isOverdue:
      (archive.height(heads.servedHeight + 1)?.tsMs ?? Number.POSITIVE_INFINITY) <
      Date.now() - overdueMs,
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
    opening: network.opening,
    opinions:
      vitals &&
      opinionsByName(vitals.opinions, state.convicted, { network, self: nodeKey.publicKey }),
    note: symptoms[0]?.evidence ?? use(timeFeature).clocks?.note,
    lacksChangeList: has("change-list-missing"),
    isDiskFull: (["disk-full", "volume-gone", "inodes-full"] as const).some(has),
    lacksRegisters: has("registers-missing"),
    upstream: reader?.upstream,
    version,
    faults: network.faults,
    protocol: protocolStatus(state),
  };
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
