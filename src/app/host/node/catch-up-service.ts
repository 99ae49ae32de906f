import type { Network } from "../../../core/committee/index.ts";
import type { Service } from "../../shared/async/index.ts";
import type { Backfill } from "../committee/index.ts";
import type { HostContext } from "./host-context.ts";
import type { EpochContext } from "./roles/roles.ts";

const configuredSources = ({ config }: HostContext): readonly string[] =>
  config.sync.from.map((url) => url.replace(/\/+$/, ""));

/**
 * The hosts from which this one fetches content. A reader uses those that its operator configured, if any. A writer may
 * have joined through a host that is gone, or may have lost its data, so it also uses the current writers and the last
 * ones that it knew.
 */
export function listSources(
  host: HostContext,
  { writers }: Network,
  lastKnown: readonly string[],
): readonly string[] {
  const configured = configuredSources(host);
  if (host.config.role !== "writer" && configured.length > 0) return configured;
  const others = writers.filter(({ nodeKey }) => nodeKey !== host.nodeKey.publicKey);
  return [...new Set([...configured, ...others.map(({ http }) => http), ...lastKnown])];
}

/** Connects the host's sync loop to an epoch, for as long as that is open. */
export function catchUpService(
  { host, storage, role }: EpochContext,
  { lastKnown, backfill }: { readonly lastKnown: readonly string[]; readonly backfill: Backfill },
): Service {
  const { config, nodeKey, neighbours, catchUp, advanceEpoch } = host;
  const { network, newest, store, hops, isTrusted } = storage;
  const sources = {
    nodeKey: nodeKey.publicKey,
    isWriter: config.role === "writer",
    configured: configuredSources(host),
    lastKnown,
    neighbours: () => neighbours.urls,
    ssrfGuard: neighbours.ssrfGuard,
    isTrusted,
  };
  const epoch = { network, newest, store, hops, role, sources, advanceEpoch };
  const wantsHistory = (): boolean => backfill.wantsHistory;
  return {
    start: () => catchUp.enter({ ...epoch, replayMax: config.sync.replay_max, wantsHistory }),
    stop: () => catchUp.leave(),
  };
}
