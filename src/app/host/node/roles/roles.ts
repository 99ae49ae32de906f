import { randomBytes } from "node:crypto";
import {
  type Author,
  defined,
  type PublicKey,
  unsupportedProtocol,
} from "../../../../core/base/index.ts";
import type { Broadcast, BroadcastOptions } from "../../../../core/broadcast/index.ts";
import type { NetworkParent } from "../../../../core/committee/index.ts";
import type { DetectorChoice } from "../../../../core/opinion/index.ts";
import { FollowerHost, type HostRecovery, WriterHost } from "../../../../core/replica/index.ts";
import { sodiumSigner } from "../../../../io/signatures/index.ts";
import type * as transport from "../../../../io/transport/index.ts";
import type { Service } from "../../../shared/async/index.ts";
import { Auditor, Challenger } from "../../accountability/index.ts";
import {
  contestMessage,
  EpochEnd,
  hopPusher,
  Joining,
  loadRoleKeys,
  type RoleKeys,
  restoreConsents,
  SplitFollower,
} from "../../committee/index.ts";
import { type Config, splitEndpoint, version } from "../../config/index.ts";
import { writerOrigins } from "../../gateway/index.ts";
import { type UploadService, Witness } from "../../publishing/index.ts";
import type { RepositorySearch } from "../../repository-guard/index.ts";
import { unorderedUpdates } from "../../retention/index.ts";
import { canListen } from "../../setup/index.ts";
import type { CatchUp } from "../../sync/index.ts";
import { type EpochStorage, executionView } from "../epoch-storage.ts";
import type { HostContext } from "../host-context.ts";
import { Reader } from "./reader.ts";
import { syncPorts } from "./system-clock.ts";
import { Writer } from "./writer.ts";

/** What a running host offers to each of its epochs. */
export interface EpochHost extends HostContext {
  /** Accepts uploads while this host is a writer. An upload may stay open until a later epoch. */
  readonly uploads: UploadService;
  readonly repositorySearch: RepositorySearch;
  readonly catchUp: CatchUp;
  /** Terminates the host. */
  readonly fatal: (error: unknown) => void;
  /**
   * Moves the host to the next epoch, or towards it, without a restart: this epoch is over, or a later one is known.
   */
  readonly advanceEpoch: () => void;
}

/** The role of a host in one epoch. `writer` or `reader` is the same object as `role`, and the other is `undefined`. */
export type RoleContext =
  | { readonly role: Writer; readonly writer: Writer; readonly reader: undefined }
  | { readonly role: Reader; readonly writer: undefined; readonly reader: Reader };

/** The parts of an epoch that exist before the host has a role. */
interface RoleDeps {
  readonly host: EpochHost;
  readonly storage: EpochStorage;
}

/** A host in one epoch: `host` outlives the epoch, `storage` and `role` are created for it. */
export type EpochContext = RoleDeps & RoleContext;

/** A role, and the services that only this role has. */
export interface OpenRole {
  readonly context: RoleContext;
  readonly services: readonly Service[];
}

/** Assembles a writer with its keys. Throws KEY_*. */
export async function openWriter(
  { host, storage }: RoleDeps,
  options: {
    readonly self: Author;
    readonly openLinks: typeof transport.openLinks;
    readonly recovery: HostRecovery;
  },
): Promise<OpenRole> {
  const { config, genesisText, neighbours, nodeKey, verifier, fatal, advanceEpoch } = host;
  const { keysDirectory, dataDirectory, genesisFile } = host.home;
  const { network, store, log } = storage;
  const { self, recovery, openLinks } = options;
  const member = defined(network.configuration.members[self], "a writer is a member");
  const keys = await loadRoleKeys(member, keysDirectory);
  if (!recovery.maySign)
    log.warn(
      {},
      "guard or log cannot vouch for what was signed: following until it is safe to sign",
    );
  const trees = { directories: storage.archive.directories, root: () => writer.state.trees };
  const writer: Writer = new Writer(storage, {
    self,
    verifier,
    clock: host.clock,
    machine: writerMachine({ host, storage }, { self, recovery, keys }),
    recovered: unorderedUpdates(network, recovery.records),
    witness: new Witness({ config, store, dataDirectory, log, trees }),
    connect: (target) => openLinks(linkOptions({ host, storage }, self, target)),
  });
  const deps = { ...storage, config, neighbours, nodeKey, verifier, writer };
  const splits = new SplitFollower({ ...deps, genesisFile, genesisText, fatal });
  const epochEnd = new EpochEnd({ ...deps, keysDirectory, advanceEpoch });
  const auditor = new Auditor({ ...deps, challenger: new Challenger(deps) });
  writer.events
    .on("split", (wire, isMine) => void splits.follow(wire, isMine))
    .on("epoch", () => epochEnd.poll())
    .on("groups", (groups) => splits.onGroups(groups))
    .on("lag", () => host.catchUp.hint())
    .on("complete", (changes) => void auditor.onPublished(changes));
  const consents: Service = {
    start: () => restoreConsents({ network, nodeKey, verifier, dataDirectory }, writer),
  };
  return {
    context: { role: writer, writer, reader: undefined },
    services: [writer, consents, epochEnd, hopPusher({ ...deps, self, ports: syncPorts }), auditor],
  };
}

function writerMachine(
  { host, storage }: RoleDeps,
  options: { readonly self: Author; readonly recovery: HostRecovery; readonly keys: RoleKeys },
): WriterHost {
  const { config, verifier, nodeKey } = host;
  const { self, recovery, keys } = options;
  return new WriterHost({
    network: storage.network,
    verifier,
    recovery,
    author: self,
    blockSigner: sodiumSigner(keys.block),
    cosignSigner: sodiumSigner(keys.cosign),
    hostSigner: nodeKey.signer,
    view: executionView(storage),
    detector: detectorChoice(config),
    isPublishing: config.opinion.publish,
    pacing: {
      leaderTimeoutMs: config.consensus.leader_timeout_ms,
      minRoundMs: config.consensus.min_round_ms,
    },
    leaseEveryMs: config.consensus.lease_every_s * 1000,
    spreading: { mode: config.consensus.broadcast },
    seed: Math.floor(Math.random() * 2 ** 32),
    nonce: randomBytes(16),
  });
}

function detectorChoice({ opinion }: Config): DetectorChoice {
  return {
    detector: opinion.detector,
    phi: opinion.phi,
    suspectAfterMs: opinion.suspect_after_ms,
    deadAfterMs: opinion.dead_after_ms,
    suspectAfterRounds: opinion.suspect_after_rounds,
    deadAfterRounds: opinion.dead_after_rounds,
    probeEveryMs: opinion.probe_every_ms,
  };
}

function linkOptions(
  { host: { config, nodeKey }, storage: { network, log, metrics } }: RoleDeps,
  self: Author,
  writer: Writer,
): Parameters<typeof transport.openLinks>[0] {
  const others = network.writers.filter((peer) => peer.index !== self);
  return {
    identity: nodeKey,
    release: version,
    self,
    bytesMax: network.consensus.linkBytesMax?.(writer.state),
    listen: splitEndpoint(config.net.listen),
    peers: others.map(({ index, nodeKey: key, address }) => ({
      author: index,
      nodeKey: key,
      address,
    })),
    events: {
      // Releases before 0.2.0 do not send their version.
      up: (peer, session, release = "0.1.0") => {
        if (release !== version)
          log.info({ peer: network.writers[peer]?.name, release }, "a peer runs another release");
        writer.push({ type: "peer-up", peer, session });
      },
      located: (peer, ip) => writerOrigins.set(peer, ip),
      down: (peer, reason) => {
        log.info({ peer: network.writers[peer]?.name, reason }, "link down");
        writer.push({ type: "peer-down", peer });
      },
      frame: (peer, frame) => writer.pushFrame(peer, frame),
      refused: (reason) => {
        metrics.refusedLinks.inc();
        log.debug({ reason }, "link refused");
      },
    },
  };
}

/** Assembles a reader. */
export function openReader(
  { host, storage }: RoleDeps,
  options: {
    readonly recovery: HostRecovery;
    readonly until: NetworkParent["at"] | undefined;
    readonly broadcast: (options: BroadcastOptions) => Broadcast;
    /**
     * Administrators who refounded the network while its committee was alive. The host then serves what it has and
     * follows no source.
     */
    readonly contested: readonly PublicKey[] | undefined;
  },
): OpenRole {
  const { config, neighbours, nodeKey, verifier, advanceEpoch } = host;
  const { network, sources } = storage;
  const { recovery, until, broadcast, contested } = options;
  const unsupported = unsupportedProtocol(recovery.state);
  const machine = new FollowerHost({
    network,
    verifier,
    // After a downgrade, the log may have batches that only the later release can execute. They stay there for it.
    recovery: unsupported === undefined ? recovery : { ...recovery, records: [] },
    view: executionView(storage),
    ...(until === undefined ? {} : { until }),
  });
  const usesNeighbours = config.sync.from.length === 0;
  const reader = new Reader(storage, {
    machine,
    verifier,
    broadcast,
    advanceEpoch,
    sources,
    neighbours: usesNeighbours ? neighbours : undefined,
  });
  if (contested !== undefined) reader.halt(contestMessage(contested));
  if (unsupported !== undefined) reader.requireUpgrade(unsupported);
  const mayJoin = config.role === "writer" && unsupported === undefined;
  const { keysDirectory } = host.home;
  const joining = mayJoin
    ? [
        new Joining({
          ...storage,
          nodeKey,
          keysDirectory,
          role: reader,
          catchUp: host.catchUp,
          canListen: () => canListen(splitEndpoint(config.net.listen)),
        }),
      ]
    : [];
  return {
    context: { role: reader, writer: undefined, reader },
    services: [reader, ...joining],
  };
}
