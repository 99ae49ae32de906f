import { type Author, type PublicKey, unsupportedProtocol } from "../../../core/base/index.ts";
import { isAhead } from "../../../core/broadcast/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import type { HostRecovery } from "../../../core/replica/index.ts";
import { Supervisor } from "../../shared/async/index.ts";
import {
  eraseUnneededKeys,
  hasEntered,
  hasEnteredLaterEpoch,
  hasEnteredRival,
  lastKnownWriters,
  markEntered,
} from "../committee/index.ts";
import { certificateCopier } from "../retention/index.ts";
import { isEpochFinished, isSameGroupEpoch, readContest, readGroupEpoch } from "../store/index.ts";
import type { SourceSettings } from "../sync/index.ts";
import { catchUpService, listSources } from "./catch-up-service.ts";
import { type EpochStorage, leaveEpoch, openEpochStorage } from "./epoch-storage.ts";
import { openFeatures } from "./feature.ts";
import { epochsFeature, features } from "./features.ts";
import { createGatewayContext } from "./gateway-context.ts";
import {
  type HostContext,
  type OpenedEpochStore,
  openEpochStore,
  type StoreTransition,
} from "./host-context.ts";
import type { HostPorts } from "./host-ports.ts";
import type { GatewayContext } from "./http.ts";
import { isReplacedDisk, refuseLostData } from "./lost-data.ts";
import {
  type EpochContext,
  type EpochHost,
  type OpenRole,
  openReader,
  openWriter,
} from "./roles/roles.ts";
import { discardDivergedState } from "./upgrade-repair.ts";

/** An open epoch: its context, its features and its services. */
export type Epoch = EpochContext & {
  readonly gateway: GatewayContext;
  /** All services of this epoch. Once they have stopped, everything that was acknowledged is durable. */
  readonly supervisor: Supervisor;
};

/** The group and epoch in which a host continues, and what it recovered for it. */
interface RecoveredEpoch extends Pick<OpenedEpochStore, "store" | "position"> {
  readonly recovery: HostRecovery & { readonly isIntact: boolean };
  /** This host's index among the writers, if it takes part. */
  readonly self: Author | undefined;
  readonly contested: readonly PublicKey[] | undefined;
}

/** Whether what this host has signed before, perhaps with another disk, lets it sign in an epoch. */
async function mayEnter(
  { home, log }: HostContext,
  position: RecoveredEpoch["position"],
): Promise<boolean> {
  const { network, self } = position;
  if (await hasEnteredLaterEpoch(home.keysDirectory, position)) return false;
  if (self === undefined || !(await hasEnteredRival(home.keysDirectory, network))) return true;
  log.error(
    { epoch: network.epoch },
    "this writer has signed in an abandoned epoch with this number, and only follows until the next one; run smalti epoch end, or if the others lack a quorum, refound with newly initialised hosts",
  );
  return false;
}

/** Whether this host may have signed with another disk in an epoch that its data are about to enter. */
async function mayHaveSigned({ home, nodeKey }: HostContext, network: Network): Promise<boolean> {
  if (network.epoch === 0) return false;
  if (await hasEntered(home.keysDirectory, network)) return true;
  // A mere doubt must not halt a committee. Any number of new writers may have it, but only f of those that have ended
  // the previous epoch. Crash recovery also needs a quorum of others.
  const { parent, writers, quorum } = network;
  const wasWriter = parent?.network.writers.some((writer) => writer.nodeKey === nodeKey.publicKey);
  const canRecover =
    wasWriter === true && parent?.at.refounded === undefined && writers.length > quorum;
  return canRecover && isReplacedDisk(home.dataDirectory);
}

/** Opens and recovers the store. `mayRepair`: the host is starting, and has not discarded a diverged state yet. */
async function recoverEpoch(
  host: HostContext,
  transition: StoreTransition,
  mayRepair: boolean,
): Promise<RecoveredEpoch> {
  const { store, isGuardIntact, position } = await openEpochStore(host, transition);
  const { network } = position;
  const contested = readContest(store.state)?.signers;
  const { genesisFile } = host.home;
  // While a refounding is contested, two networks claim one name, and this host signs for neither.
  const maySign = contested === undefined && (await mayEnter(host, position));
  const self = maySign ? position.self : undefined;
  const storedEpoch = readGroupEpoch(store.state);
  const isNewEpoch = storedEpoch === undefined || !isSameGroupEpoch(storedEpoch, network);
  const hasSignedElsewhere =
    self !== undefined && isNewEpoch && (await mayHaveSigned(host, network));
  const isAway = self !== position.self;
  const options = { isGuardIntact, self, genesisFile, hasSignedElsewhere, isAway };
  const recovery = await store.recover(network, options);
  const onClosing = (): void => transition.onStore(undefined);
  if (mayRepair && (await discardDivergedState(host, { store, network }, onClosing)))
    return recoverEpoch(host, transition, false);
  // An epoch that was lost before it certified anything has nothing to follow.
  if (isEpochFinished(store.state, position))
    return recoverEpoch(host, { ...transition, previous: store }, false);
  // The store has entered the epoch as a writer regardless, so that a later release can sign in it at once.
  const isSupported = unsupportedProtocol(recovery.state) === undefined;
  return { store, position, recovery, contested, self: isSupported ? self : undefined };
}

/** Opens the epoch that the host's data have reached. Throws STORAGE_*, KEY_*, NOT_IN_GENESIS, ROLE_MISMATCH. */
export async function openEpoch(
  host: EpochHost,
  ports: HostPorts,
  transition: StoreTransition,
): Promise<Epoch> {
  const { config, nodeKey, neighbours, registers, verifier, fatal } = host;
  const { keysDirectory, dataDirectory } = host.home;
  const isStarting = transition.previous === undefined;
  const { store, position, recovery, self, contested } = await recoverEpoch(
    host,
    transition,
    isStarting,
  );
  const { network, newest, until } = position;
  if (network === newest) warnOfUnusedAddresses(host, newest);
  const lastKnown = config.role === "writer" ? await lastKnownWriters(keysDirectory, newest) : [];
  const sources = listSources(host, newest, lastKnown);
  refuseLostData(host, { recovery, self, sources });
  const storage: EpochStorage = openEpochStorage(host, {
    network,
    newest,
    store,
    sources,
    fatal,
    messages: recovery.state.messages,
    budget: recovery.state,
    // Readers fetch content from one another as a swarm. Writers need it first, before they can order `held`.
    usesSwarm: self === undefined && config.sync.from.length === 0,
    usesFormerWriters: config.role === "writer" || config.sync.from.length === 0,
    currentRole: () => context.role,
  });
  // While this host was down, the network may have skipped something that no longer throws in this release.
  if (isStarting) await storage.skips.fetch();
  // This host has left the committee, or is not in it yet. Its earlier signing keys would only serve an attacker.
  if (position.self === undefined && config.role === "writer" && network === newest)
    await eraseUnneededKeys({ ...storage, nodeKey, keysDirectory, role: recovery });
  const { context, services }: OpenRole =
    self === undefined
      ? openReader({ host, storage }, { recovery, until, contested, broadcast: ports.broadcast })
      : await openWriter({ host, storage }, { self, recovery, openLinks: ports.openLinks });
  const { role, reader } = context;
  // The marker must be durable before the first signature, and a request can cause one before the services start.
  if (self !== undefined && network.epoch > 0) {
    const others = network.writers.filter(({ index }) => index !== self).map(({ http }) => http);
    await markEntered(keysDirectory, network, others);
  }
  await registers.enter(
    { ...storage, nodeKey, verifier, fatal, keysDirectory, dataDirectory, role },
    { self, isIntact: recovery.isIntact },
  );
  // After the last step that can fail: gossip sets a reader to work, and only an assembled epoch can be stopped.
  const { content, heads, follow } = storage;
  neighbours.enterEpoch({
    network: newest,
    progress: () => reader?.commits.progress ?? follow.progress,
    holds: () => ({
      height: heads.servedHeight,
      from: content.retainer.firstRetained,
      trees: content.retainer.mirroredTrees.served.patterns,
    }),
    heard: (progress) => {
      const isLater = reader
        ? isAhead(progress, reader.commits.progress)
        : progress.epoch > network.epoch;
      if (isLater) host.catchUp.hint();
    },
  });
  return assembleEpoch({ host, storage, ...context }, { services, lastKnown });
}

/** A setting that stays would hide the writer's next move. */
function warnOfUnusedAddresses({ config, log }: HostContext, { configuration }: Network): void {
  for (const peer of config.peer) {
    const member = configuration.members.find(({ name }) => name === peer.name);
    const { address, http } = { ...member, ...peer };
    if (member === undefined)
      log.warn({ name: peer.name }, "a [[peer]] names no writer; correct or remove it");
    else if (address === member.address && http === member.http)
      log.warn({ name: peer.name }, "the committee has the addresses of this [[peer]]; remove it");
    else
      log.warn(
        { name: peer.name, address, committee: member.address },
        "a [[peer]] replaces the addresses of this writer; remove it if another host now has the name",
      );
  }
}

/** Opens the features, and puts all services of the epoch in the order in which they start. */
function assembleEpoch(
  epoch: EpochContext,
  {
    services: roleServices,
    lastKnown,
  }: Pick<OpenRole, "services"> & Pick<SourceSettings, "lastKnown">,
): Epoch {
  const { storage } = epoch;
  const { use, services } = openFeatures(features, epoch);
  const supervisor = new Supervisor();
  supervisor.add(
    {
      start: (signal) =>
        signal.addEventListener("abort", () => leaveEpoch(storage), { once: true }),
    },
    certificateCopier(storage),
    storage.skips,
    ...roleServices,
    { start: () => storage.content.advance() },
    ...services,
    catchUpService(epoch, { lastKnown, backfill: use(epochsFeature).backfill }),
  );
  return { ...epoch, gateway: createGatewayContext(epoch, use), supervisor };
}
