import { stat } from "node:fs/promises";
import { join } from "node:path";
import { CodedError } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import { withAddresses } from "../../../core/committee/index.ts";
import type { Verifier } from "../../../core/crypto/index.ts";
import type { LogWitness } from "../../../core/log-witness/index.ts";
import {
  type LoadedKey,
  type Lock,
  loadKeyFile,
  lockStore,
  PinnedPath,
  readUserText,
  unlessAbsent,
} from "../../../io/files/index.ts";
import { SodiumVerifier } from "../../../io/signatures/index.ts";
import { DiskReserve } from "../../../io/storage/index.ts";
import { ConfigError, parseHostGenesis } from "../../shared/genesis/index.ts";
import { type Bandwidth, createBandwidth } from "../../shared/http/index.ts";
import { lastEpochMarker, SteadyClock } from "../committee/index.ts";
import {
  type Config,
  type Home,
  homeOf,
  loadConfig,
  loadLogWitnesses,
  refuseUnreadableGenesis,
} from "../config/index.ts";
import { Neighbours } from "../discovery/index.ts";
import { DiskTrend, fullestVolume } from "../monitor/index.ts";
import { RegisterService } from "../register-service/index.ts";
import type { StorageBackend } from "../store/index.ts";
import {
  dataFormat,
  type EpochPosition,
  type GroupEpoch,
  type HostStore,
  installSnapshot,
  localStorageBackend,
  migrateData,
  openHostStore,
  rebuildState,
  reopenHostStore,
  resolveEpochPosition,
  rewind,
  toStorageError,
  unfinishedTransfer,
} from "../store/index.ts";
import { Tickets } from "../sync/index.ts";
import { OperatorChoices } from "../takedown/index.ts";
import { createMetrics, type Log, type Metrics, openLog } from "../telemetry/index.ts";
import { blobStoreOptions } from "./bucket.ts";
import { hasTooFewPeers } from "./few-peers.ts";
import { checkRole, isFounding } from "./roles/role-check.ts";

/** What a host keeps from its start to its stop, across all epochs. */
export interface HostContext {
  readonly config: Config;
  readonly home: Home;
  readonly genesisText: string;
  readonly genesis: Network;
  readonly nodeKey: LoadedKey;
  readonly log: Log;
  readonly metrics: Metrics;
  readonly verifier: Verifier;
  readonly tickets: Tickets;
  /** The limits on content that this host exchanges with other hosts. */
  readonly bandwidth: Bandwidth;
  /** Whether this host has requested to join the committee. */
  readonly isJoining: boolean;
  readonly registers: RegisterService;
  readonly neighbours: Neighbours;
  readonly logWitnesses: readonly LogWitness[];
  readonly takedownChoices: OperatorChoices;
  readonly openState: StorageBackend["openState"];
  readonly reserve: DiskReserve;
  readonly disk: DiskTrend;
  readonly clock: SteadyClock;
  /** By the monotonic clock. */
  readonly startedMs: number;
  readonly pinnedData: PinnedPath;
  release(): Promise<void>;
}

/**
 * Reads the configuration, genesis and node key from a home directory, and locks the store. Throws CONFIG_*,
 * GENESIS_*, KEY_*, IDENTITY_IN_USE.
 */
export async function openHostContext(
  directory: string,
  { openState }: Pick<StorageBackend, "openState">,
): Promise<HostContext> {
  const config = await loadConfig(directory);
  const home = homeOf(directory, config);
  const genesisText = await readGenesis(home.genesisFile);
  const network = withAddresses(parseHostGenesis(genesisText, home.genesisFile), config.peer);
  const nodeKey = await loadKeyFile(join(home.keysDirectory, "node.json"), "node");
  refuseUnreadableGenesis(network, {
    source: home.genesisFile,
    isFounding: await isFounding(home, { network, nodeKey: nodeKey.publicKey }),
  });
  const isJoining = (await unlessAbsent(home.joinFile, stat)) !== undefined;
  const takedownChoices = await OperatorChoices.load(home, config);
  const logWitnesses = await loadLogWitnesses(directory, config);
  const lock = await lockStore(home.dataDirectory, nodeKey.publicKey);
  const pinnedData = await pin(home.dataDirectory, lock);
  const log = openLog(config.logging, config.moniker);
  if (!lock.isEnforced)
    log.warn({}, "the data directory cannot be locked here; never mount it in two containers");
  const reserve = new DiskReserve(home.dataDirectory, (error) =>
    log.warn({ reason: String(error) }, "cannot manage the reserve of disk space"),
  );
  await reserve.start();
  const verifier = new SodiumVerifier();
  const { signer } = nodeKey;
  return {
    config,
    home,
    genesisText,
    genesis: network,
    nodeKey,
    log,
    verifier,
    openState,
    clock: new SteadyClock(),
    metrics: createMetrics(),
    neighbours: new Neighbours({
      network,
      signer,
      verifier,
      log,
      offer: config.mirror,
      allowPrivate: config.mirror.private_network,
      auditEveryS: config.role === "writer" ? config.durability.audit_every_s : undefined,
    }),
    pinnedData,
    disk: new DiskTrend(() => fullestVolume(home.dataDirectory)),
    startedMs: performance.now(),
    tickets: new Tickets(),
    bandwidth: createBandwidth(config.replication.bwlimit_in, config.replication.bwlimit_out),
    isJoining,
    takedownChoices,
    logWitnesses,
    registers: new RegisterService(openState, reserve),
    reserve,
    release: () => reserve.stop().finally(() => lock.release()),
  };
}

async function pin(directory: string, lock: Lock): Promise<PinnedPath> {
  try {
    return new PinnedPath(directory);
  } catch (error) {
    await lock.release();
    throw toStorageError(error, directory);
  }
}

async function readGenesis(path: string): Promise<string> {
  return readUserText(path).catch((error: unknown) => {
    if (error instanceof CodedError) throw error;
    throw new ConfigError(
      "GENESIS_MISSING",
      `no genesis at ${path}; copy the network's genesis.json there`,
    );
  });
}

/** The open store, and the group and epoch in which the host continues. */
export interface OpenedEpochStore {
  readonly store: HostStore;
  readonly isGuardIntact: boolean;
  readonly position: EpochPosition;
}

/** Hands the store from one epoch to the next. */
export interface StoreTransition {
  /** The store of the previous epoch; `undefined` when the host starts. */
  readonly previous: HostStore | undefined;
  /**
   * Receives each store as soon as it is open, since it must be closed whatever fails later; `undefined` once it is
   * closed.
   */
  readonly onStore: (store: HostStore | undefined) => void;
  /** Receives the error of a commit of the state, whichever work has caused that commit. */
  readonly onStateFailure: (error: unknown) => void;
}

/** Opens the store for the next epoch, or reopens `previous`. Throws STORAGE_*, NOT_IN_GENESIS, ROLE_MISMATCH. */
export async function openEpochStore(
  host: HostContext,
  transition: StoreTransition,
): Promise<OpenedEpochStore> {
  const { previous, onStore, onStateFailure: onFailure } = transition;
  const { config, home, genesis: genesisNetwork, nodeKey, verifier, isJoining } = host;
  const positionInputs = {
    chosen: genesisNetwork,
    verifier,
    role: config.role,
    nodeKey: nodeKey.publicKey,
  };
  let position: EpochPosition | undefined;
  const guardName = (state: HostStore["state"]): string => {
    position = resolveEpochPosition({ ...positionInputs, state });
    return guardFileName(position.network);
  };
  const onError = (reason: string): void =>
    host.log.warn({ reason }, "cannot move content to or from the bucket; retrying");
  const onRecovery = (): void =>
    host.log.info(
      {},
      "looking for content of this host in the bucket; the host starts once the bucket responds",
    );
  const blobs =
    previous === undefined ? await blobStoreOptions(config, home, nodeKey.publicKey) : {};
  if (previous === undefined) await migrate(host, genesisNetwork);
  const isIrreplaceable =
    previous === undefined &&
    (await hasTooFewPeers({ ...host, key: nodeKey.publicKey }, genesisNetwork));
  const openFirst = (): ReturnType<typeof openHostStore> => {
    const local = localStorageBackend({ ...blobs, onError, onRecovery });
    const backend: StorageBackend = {
      ...local,
      isIrreplaceable,
      files: host.pinnedData.guard(local.files),
      vitalFiles: host.pinnedData.guard(host.reserve.files),
      openState: (path, options) => host.openState(path, { ...options, onFailure }),
      keysDirectory: home.keysDirectory,
    };
    return openHostStore(home.dataDirectory, backend, guardName);
  };
  const opened = await (previous === undefined
    ? openFirst()
    : reopenHostStore(previous, guardName));
  if (position === undefined)
    throw new CodedError("INTERNAL", "the position is chosen with the store");
  const { store } = opened;
  onStore(store);
  host.reserve.disposables = store.blobs.space;
  if (previous === undefined) await store.skips.restore();
  if (await rebuild(host, store, genesisNetwork))
    return openEpochStore(host, { ...transition, previous: store });
  checkRole({ ...positionInputs, state: store.state }, { isJoining });
  const { newest } = position;
  const snapshot = unfinishedTransfer(store.state);
  if (snapshot !== undefined) {
    host.log.info({ epoch: snapshot.epoch }, "beginning with a snapshot of the state");
    await installSnapshot(store, { snapshot, newest });
  } else if (!(await rewind(store, { newest, verifier }))) return { ...opened, position };
  return openEpochStore(host, { ...transition, previous: store });
}

/** Rebuilds a state that was lost after the first epoch, and logs the result. Returns whether it rebuilt the state. */
async function rebuild(host: HostContext, store: HostStore, network: Network): Promise<boolean> {
  const { verifier, log, config, home } = host;
  if (store.stage !== undefined) return false;
  const rebuilt = await rebuildState(store, {
    network,
    verifier,
    directory: home.dataDirectory,
    signed:
      config.role === "writer" ? await lastEpochMarker(home.keysDirectory, network) : undefined,
    onBegin: (epoch) => log.info({ epoch }, "the state is missing: rebuilding it"),
  });
  if (rebuilt?.ok === false)
    log.warn(
      { reason: rebuilt.error.detail },
      "cannot rebuild the state from this disk; fetching it from other hosts",
    );
  return rebuilt?.ok === true;
}

/** Migrates the data directory of an earlier release. */
async function migrate({ home, log }: HostContext, genesisNetwork: Network): Promise<void> {
  const isFromSplit = genesisNetwork.parent !== undefined;
  const foundFormat = await migrateData(home.dataDirectory, { isFromSplit });
  if (foundFormat < dataFormat)
    log.info(
      { from: foundFormat, to: dataFormat },
      "migrated the data directory of an earlier release",
    );
}

/** Name of the guard file (the last-signed record). Each epoch of each group has its own, because positions restart. */
export function guardFileName(network: EpochPosition["network"]): string {
  const { group, epoch, parent }: GroupEpoch & Pick<EpochPosition["network"], "parent"> = network;
  if (epoch > 0) return `guard-${group.slice(0, 16)}-${epoch}`;
  return parent === undefined ? "guard" : `guard-${group.slice(0, 16)}`;
}
