import { access } from "node:fs/promises";
import { join } from "node:path";
import { CodedError } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import type { Verifier } from "../../../core/crypto/index.ts";
import { type LoadedKey, loadKeyFile, lockIdentity, readSaved } from "../../../io/files/index.ts";
import { SodiumVerifier } from "../../../io/signatures/index.ts";
import { ConfigError, parseGenesis } from "../../shared/genesis/index.ts";
import { lastMark } from "../committee/index.ts";
import {
  type Config,
  type Home,
  homeOf,
  loadConfig,
  refuseUnreadableGenesis,
} from "../config/index.ts";
import { Neighbours } from "../discovery/index.ts";
import { OwnRegisters } from "../register-service/index.ts";
import {
  dataFormat,
  diskWith,
  type HostStore,
  installSnapshot,
  migrateData,
  openHostStore,
  rebuildState,
  reopenHostStore,
  rewind,
  type Stage,
  type StoredStage,
  stageOf,
  unfinishedTransfer,
} from "../store/index.ts";
import { Tickets } from "../sync/index.ts";
import { createMetrics, type Log, type Metrics, openLog } from "../telemetry/index.ts";
import { blobsOf } from "./bucket.ts";
import type { Outside } from "./outside.ts";
import { checkRole, isFounding } from "./stage.ts";

/** What a host keeps from its start to its stop, across all epochs. */
export interface Base {
  readonly config: Config;
  readonly home: Home;
  readonly genesisText: string;
  readonly nodeKey: LoadedKey;
  readonly log: Log;
  readonly metrics: Metrics;
  readonly verifier: Verifier;
  readonly tickets: Tickets;
  /** Whether this host has requested to join the committee. */
  readonly isJoining: boolean;
  readonly registers: OwnRegisters;
  readonly neighbours: Neighbours;
  readonly openState: Outside["openState"];
  release(): Promise<void>;
}

/**
 * Reads the configuration, genesis and node key from a home directory, and locks the identity. Throws CONFIG_*,
 * GENESIS_*, KEY_*, IDENTITY_IN_USE.
 */
export async function openBase(
  directory: string,
  { openState }: Pick<Outside, "openState">,
): Promise<Base> {
  const config = await loadConfig(directory);
  const home = homeOf(directory, config);
  const genesisText = await readGenesis(home.genesisFile);
  const network = parseGenesis(genesisText, home.genesisFile);
  const nodeKey = await loadKeyFile(join(home.keysDirectory, "node.json"), "node");
  refuseUnreadableGenesis(network, {
    source: home.genesisFile,
    isFounding: await isFounding(home, { network, nodeKey: nodeKey.publicKey }),
  });
  const isJoining = await access(home.joinFile).then(
    () => true,
    () => false,
  );
  const lock = await lockIdentity(nodeKey.publicKey);
  const log = openLog(config.logging, config.moniker);
  const verifier = new SodiumVerifier();
  const { signer } = nodeKey;
  return {
    config,
    home,
    genesisText,
    nodeKey,
    log,
    verifier,
    openState,
    metrics: createMetrics(),
    neighbours: new Neighbours({
      network,
      signer,
      verifier,
      log,
      offer: config.mirror,
      auditEveryS: config.role === "writer" ? config.durability.audit_every_s : undefined,
    }),
    tickets: new Tickets(),
    isJoining,
    registers: new OwnRegisters(openState),
    release: () => lock.release(),
  };
}

async function readGenesis(path: string): Promise<string> {
  return readSaved(path).catch((error: unknown) => {
    if (error instanceof CodedError) throw error;
    throw new ConfigError(
      "GENESIS_MISSING",
      `no genesis at ${path}; copy the network's genesis.json there`,
    );
  });
}

/** The open store, and the stage (group and epoch) in which the host continues. */
export interface Opened {
  readonly store: HostStore;
  readonly isGuardWhole: boolean;
  readonly stage: Stage;
}

/** Hands the store from one stage to the next. */
export interface Stores {
  /** The store of the previous stage; `undefined` when the host starts. */
  readonly before: HostStore | undefined;
  /**
   * Receives each store as soon as it is open, since it must be closed whatever fails later; `undefined` once it is
   * closed.
   */
  readonly onStore: (store: HostStore | undefined) => void;
}

/** Opens the store for the next stage, or reopens `previous`. Throws STORAGE_*, NOT_IN_GENESIS, ROLE_MISMATCH. */
export async function openStage(host: Base, { before, onStore }: Stores): Promise<Opened> {
  const { config, home, genesisText, nodeKey, verifier, isJoining } = host;
  const genesisNetwork = parseGenesis(genesisText, home.genesisFile);
  const stageInputs = {
    chosen: genesisNetwork,
    verifier,
    role: config.role,
    nodeKey: nodeKey.publicKey,
  };
  let stage: Stage | undefined;
  const guardName = (state: HostStore["state"]): string => {
    stage = stageOf({ ...stageInputs, state });
    return guardFileName(stage.network);
  };
  const onTrouble = (reason: string): void =>
    host.log.warn({ reason }, "cannot move content to or from the bucket; retrying");
  const onRecovery = (): void =>
    host.log.info(
      {},
      "looking for content of this host in the bucket; the host starts once the bucket responds",
    );
  const blobs = before === undefined ? await blobsOf(config, home, nodeKey.publicKey) : {};
  if (before === undefined) await migrate(host, genesisNetwork);
  const opened =
    before === undefined
      ? await openHostStore(
          home.dataDirectory,
          {
            ...diskWith({ ...blobs, onTrouble, onRecovery }),
            openState: host.openState,
            keysDirectory: home.keysDirectory,
          },
          guardName,
        )
      : await reopenHostStore(before, guardName);
  if (stage === undefined) throw new CodedError("INTERNAL", "the stage is chosen with the store");
  const { store } = opened;
  onStore(store);
  if (before === undefined) await store.skips.restore();
  if (await rebuild(host, store, genesisNetwork))
    return openStage(host, { before: store, onStore });
  checkRole({ ...stageInputs, state: store.state }, { isJoining });
  const { newest } = stage;
  const snapshot = unfinishedTransfer(store.state);
  if (snapshot !== undefined) {
    host.log.info({ epoch: snapshot.epoch }, "beginning with a snapshot of the state");
    await installSnapshot(store, { named: snapshot, newest });
  } else if (!(await rewind(store, { newest, verifier }))) return { ...opened, stage };
  return openStage(host, { before: store, onStore });
}

/** Rebuilds a state that was lost after the first epoch, and logs the result. Returns whether it rebuilt the state. */
async function rebuild(host: Base, store: HostStore, network: Network): Promise<boolean> {
  const { verifier, log, config, home } = host;
  if (store.stage !== undefined) return false;
  const rebuilt = await rebuildState(store, {
    network,
    verifier,
    directory: home.dataDirectory,
    signed: config.role === "writer" ? await lastMark(home.keysDirectory, network) : undefined,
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
async function migrate({ home, log }: Base, genesisNetwork: Network): Promise<void> {
  const isFromSplit = genesisNetwork.parent !== undefined;
  const foundFormat = await migrateData(home.dataDirectory, { isFromSplit });
  if (foundFormat < dataFormat)
    log.info(
      { from: foundFormat, to: dataFormat },
      "migrated the data directory of an earlier release",
    );
}

/** Name of the guard file (the last-signed record). Each epoch of each group has its own, because positions restart. */
function guardFileName(network: Stage["network"]): string {
  const { group, epoch, parent }: StoredStage & Pick<Stage["network"], "parent"> = network;
  if (epoch > 0) return `guard-${group.slice(0, 16)}-${epoch}`;
  return parent === undefined ? "guard" : `guard-${group.slice(0, 16)}`;
}
