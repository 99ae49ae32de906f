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

/** What a host keeps from its start to its stop, over all epochs. */
export interface Base {
  readonly config: Config;
  readonly home: Home;
  readonly genesisText: string;
  readonly nodeKey: LoadedKey;
  readonly log: Log;
  readonly metrics: Metrics;
  readonly verifier: Verifier;
  readonly tickets: Tickets;
  /** Whether this host asked to join the writers. */
  readonly isJoining: boolean;
  readonly registers: OwnRegisters;
  readonly neighbours: Neighbours;
  readonly openState: Outside["openState"];
  release(): Promise<void>;
}

/**
 * Reads config, genesis and node key of a home, and locks its identity. Throws CONFIG_*, GENESIS_*, KEY_*,
 * IDENTITY_IN_USE.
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
    ...{ config, home, genesisText, nodeKey, log, verifier, openState },
    metrics: createMetrics(),
    neighbours: new Neighbours({
      ...{ network, signer, verifier, log, offer: config.mirror },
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

/** The open store, and the stage in which the host continues. */
export interface Opened {
  readonly store: HostStore;
  readonly isGuardWhole: boolean;
  readonly stage: Stage;
}

/** The stores of a host, one for each stage. */
export interface Stores {
  /** The store of the stage before; `undefined` when the host starts. */
  readonly before: HostStore | undefined;
  /** Gets each store as soon as it is open, since it must be closed whatever fails later; `undefined` once it is closed. */
  readonly onStore: (store: HostStore | undefined) => void;
}

/** Opens the store for the next stage, or reopens `before`. Throws STORAGE_*, NOT_IN_GENESIS, ROLE_MISMATCH. */
export async function openStage(base: Base, { before, onStore }: Stores): Promise<Opened> {
  const { config, home, genesisText, nodeKey, verifier, isJoining } = base;
  const chosen = parseGenesis(genesisText, home.genesisFile);
  const about = { chosen, verifier, role: config.role, nodeKey: nodeKey.publicKey };
  let stage: Stage | undefined;
  const guardName = (state: HostStore["state"]): string => {
    stage = stageOf({ ...about, state });
    return guardNameOf(stage.network);
  };
  const onTrouble = (why: string): void =>
    base.log.warn({ reason: why }, "cannot move content to or from the bucket; retrying");
  const onRecovery = (): void =>
    base.log.info(
      {},
      "looking for content of this host in the bucket; the host starts once the bucket answers",
    );
  const blobs = before === undefined ? await blobsOf(config, home, nodeKey.publicKey) : {};
  if (before === undefined) await migrate(base, chosen);
  const opened =
    before === undefined
      ? await openHostStore(
          home.dataDirectory,
          {
            ...diskWith({ ...blobs, onTrouble, onRecovery }),
            openState: base.openState,
            keysDirectory: home.keysDirectory,
          },
          guardName,
        )
      : await reopenHostStore(before, guardName);
  if (stage === undefined) throw new CodedError("INTERNAL", "the stage is chosen with the store");
  const { store } = opened;
  onStore(store);
  if (before === undefined) await store.skips.restore();
  if (await rebuild(base, store, chosen)) return openStage(base, { before: store, onStore });
  checkRole({ ...about, state: store.state }, { isJoining });
  const { newest } = stage;
  const named = unfinishedTransfer(store.state);
  if (named !== undefined) {
    base.log.info({ epoch: named.epoch }, "beginning with a snapshot of the state");
    await installSnapshot(store, { named, newest });
  } else if (!(await rewind(store, { newest, verifier }))) return { ...opened, stage };
  return openStage(base, { before: store, onStore });
}

/** Rebuilds a state that was lost after the first epoch, and says how that went. Returns whether it did. */
async function rebuild(base: Base, store: HostStore, network: Network): Promise<boolean> {
  const { verifier, log, config, home } = base;
  if (store.stage !== undefined) return false;
  const rebuilt = await rebuildState(store, {
    ...{ network, verifier, directory: home.dataDirectory },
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

/** Brings data of an earlier release up to date. */
async function migrate({ home, log }: Base, chosen: Network): Promise<void> {
  const isFromSplit = chosen.parent !== undefined;
  const found = await migrateData(home.dataDirectory, { isFromSplit });
  if (found < dataFormat)
    log.info(
      { from: found, to: dataFormat },
      "the data directory is of an earlier release: migrated",
    );
}

/** Name of the guard file. Each epoch of each group has its own, because places are counted anew. */
function guardNameOf(network: Stage["network"]): string {
  const { group, epoch, parent }: StoredStage & Pick<Stage["network"], "parent"> = network;
  if (epoch > 0) return `guard-${group.slice(0, 16)}-${epoch}`;
  return parent === undefined ? "guard" : `guard-${group.slice(0, 16)}`;
}
