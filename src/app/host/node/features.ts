import { type Digest, unsupportedProtocol } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import {
  AuditReports,
  accountabilityRoutes,
  EvidenceService,
  ExposureScan,
  MirrorList,
  PossessionService,
} from "../accountability/index.ts";
import {
  Backfill,
  ClockWatch,
  epochRoutes,
  MembershipService,
  ProtocolAnnouncer,
  RefoundingService,
  RoughtimeService,
  SnapshotService,
  SplitService,
  splitRoutes,
  timeRoute,
} from "../committee/index.ts";
import { CopyKeeper, StaticAuditor } from "../copies/index.ts";
import { ShareKeeper, ShareService, shareRoutes } from "../embargo/index.ts";
import type { NeighbourHost } from "../gateway/index.ts";
import { LogWitnessService, logWitnessRoutes } from "../log-witness/index.ts";
import {
  ApprovalService,
  PrefetchService,
  type PublishingServices,
  publishRoutes,
  type RelayDeps,
  RelayService,
  StoredContentReports,
  TimelineService,
  WaitingService,
} from "../publishing/index.ts";
import { RepositoryGuard } from "../repository-guard/index.ts";
import {
  ContentRepair,
  GarbageCollector,
  isHeightWhole,
  Resupply,
  type RetentionHost,
  retentionRoutes,
  Scrubber,
} from "../retention/index.ts";
import {
  newestSignedCheckpoint,
  ThresholdKeyService,
  ThresholdSigner,
  thresholdKeyRoutes,
} from "../signing/index.ts";
import type { HostStore } from "../store/index.ts";
import type { HopGate } from "../sync/index.ts";
import { NoticeIntake, noticeRoutes, TakedownEnforcer } from "../takedown/index.ts";
import type { Feature } from "./feature.ts";
import type { EpochContext } from "./roles/roles.ts";
import { systemClock } from "./roles/system-clock.ts";

/** Opinions, evidence of misbehaviour, proofs of possession, audit reports and the list of mirrors. */
export const accountabilityFeature: Feature<{
  readonly evidence: EvidenceService;
  readonly possession: PossessionService;
  readonly audits: AuditReports;
  readonly mirrors: MirrorList;
  readonly neighbours: Pick<NeighbourHost, "report">;
}> = {
  open({ host, storage, role, writer, reader }, use) {
    const { config, neighbours, nodeKey, verifier } = host;
    const onMissing = (): void => void use(retentionFeature).repair.reportMissing();
    return {
      evidence: new EvidenceService({
        ...storage,
        config,
        nodeKey,
        verifier,
        role,
        writer,
        reader,
      }),
      possession: new PossessionService({ ...storage, nodeKey, role, onMissing }),
      audits: new AuditReports({ ...storage, neighbours, nodeKey, verifier }),
      mirrors: new MirrorList({ ...storage, config, neighbours, nodeKey, role, writer }),
      neighbours: { report: () => neighbours.report(reader?.followed ?? []) },
    };
  },
  services: ({ mirrors }) => [mirrors],
  routes: accountabilityRoutes,
};

/** Changes of the committee, protocol upgrades, state snapshots and refounding. */
export const epochsFeature: Feature<{
  readonly network: Network;
  readonly store: HostStore;
  readonly hops: HopGate;
  readonly changes: MembershipService;
  readonly protocols: ProtocolAnnouncer;
  readonly snapshots: SnapshotService;
  readonly backfill: Backfill;
  readonly refounding: RefoundingService;
}> = {
  open({ host, storage, role, writer }) {
    const { config, nodeKey, registers, verifier, fatal, advanceEpoch } = host;
    const { network, store, hops, content, metrics } = storage;
    const deps = { ...storage, config, verifier, fatal, advanceEpoch, writer };
    return {
      network,
      store,
      hops,
      changes: new MembershipService({ ...deps, role }),
      protocols: new ProtocolAnnouncer({ network, nodeKey }),
      snapshots: new SnapshotService({
        ...deps,
        history: config.retain.history,
        nodeKey: nodeKey.publicKey,
        hasEverything: () => content.isComplete && registers.isComplete,
        clock: systemClock,
        onMissing: (isMissing) => metrics.snapshotMissing.set(Number(isMissing)),
      }),
      backfill: new Backfill({ ...deps, isWriter: writer !== undefined }),
      refounding: new RefoundingService({
        ...deps,
        nodeKey,
        keysDirectory: host.home.keysDirectory,
      }),
    };
  },
  services: ({ snapshots, backfill, refounding }) => [snapshots, backfill, refounding],
  routes: epochRoutes,
};

/** Plans to split the network, and the groups that have split off. */
export const splitsFeature: Feature<SplitService> = {
  open({ host, storage, role, writer }) {
    const { config, nodeKey, verifier } = host;
    const { dataDirectory } = host.home;
    return new SplitService({ ...storage, config, nodeKey, verifier, dataDirectory, role, writer });
  },
  routes: splitRoutes,
};

/** Garbage collection, fetching of missing content, and scrubbing. */
export const retentionFeature: Feature<
  RetentionHost & {
    readonly collector: GarbageCollector;
    readonly repair: ContentRepair;
    readonly scrubber: Scrubber;
  }
> = {
  open({ host, storage, role, writer }, use) {
    const { config, neighbours, nodeKey, verifier, uploads } = host;
    const { store, fetcher, terminate } = storage;
    const { audits } = use(accountabilityFeature);
    const { signer } = use(signingFeature);
    const reserves = (digest: Digest): boolean =>
      fetcher.incoming.reserves(digest) ||
      (writer !== undefined && (signer.reserves(digest) || uploads.reserves(digest)));
    const deps = { ...storage, config, verifier };
    const isOwnClock = writer !== undefined && storage.network.writers.length === 1;
    return {
      collector: new GarbageCollector(
        { ...deps, role, reserve: host.reserve, isOwnClock, recovered: writer?.recovered ?? [] },
        { reserves },
      ),
      repair: new ContentRepair({ ...deps, neighbours, nodeKey, reports: () => audits.all() }),
      resupply: new Resupply(store.blobs),
      keeps: async (height) =>
        height <= storage.heads.servedHeight &&
        isHeightWhole(
          {
            ...storage,
            blobs: store.blobs,
            retainer: storage.content.retainer,
            isStopped: () => fetcher.isStopped,
          },
          height,
        ),
      scrubber: new Scrubber(
        { blobs: store.blobs, state: store.state, fail: terminate },
        config.durability.scrub_days,
      ),
    };
  },
  services: ({ collector, repair, scrubber }, { storage }) => [
    collector,
    repair,
    scrubber,
    storage.content.repairs,
  ],
  routes: retentionRoutes,
};

/** Audits of static mirrors, and the removal of unused seeds. */
const copiesFeature: Feature<readonly [StaticAuditor, CopyKeeper]> = {
  open: ({ host: { config, verifier }, storage }, use) => [
    new StaticAuditor({
      ...storage,
      mirrors: storage.copies.mirrors,
      trust: { network: storage.newest, verifier },
      blobs: storage.store.blobs,
      everyS: config.durability.audit_every_s,
    }),
    new CopyKeeper({ ...storage, repair: use(retentionFeature).repair }),
  ],
  services: (services) => services,
};

/** Takedown notices, and their effect on the stored content. */
export const takedownFeature: Feature<{
  readonly intake: NoticeIntake;
  readonly enforcer: TakedownEnforcer;
}> = {
  open(
    { host: { config, verifier, uploads, repositorySearch: search }, storage, role, writer },
    use,
  ) {
    const { signer } = use(signingFeature);
    const deps = { ...storage, config, verifier, role };
    return {
      intake: new NoticeIntake({ ...deps, repositories: new RepositoryGuard({ ...deps, search }) }),
      enforcer: new TakedownEnforcer({
        ...deps,
        closeUploads: (digests) => {
          const { fetcher, takedowns } = storage;
          fetcher.incoming.abortWithheld(digests, (one, tree) => takedowns.isWithheldIn(one, tree));
          return writer && uploads.closeTakenDown(digests);
        },
        isReserved: (digest) =>
          writer !== undefined && (signer.reserves(digest) || uploads.reserves(digest)),
        onMissing: () => use(retentionFeature).repair.reportMissing(),
      }),
    };
  },
  services: ({ enforcer }) => [enforcer],
  routes: (server, current) => noticeRoutes(server, () => current().intake),
};

/** A later protocol version may have other rules for shares, so a host that does not support it sends none. */
const maySendShares = ({ role }: EpochContext): boolean =>
  unsupportedProtocol(role.state) === undefined;

const embargoFeature: Feature<{ readonly shares: ShareService; readonly keeper: ShareKeeper }> = {
  open({ host, storage, role }, use) {
    const { nodeKey, verifier } = host;
    const { keysDirectory } = host.home;
    return {
      shares: new ShareService({ ...storage, verifier, role }, use(exposureFeature)),
      keeper: new ShareKeeper({ ...storage, nodeKey, keysDirectory, role, clock: host.clock }),
    };
  },
  services: ({ keeper }, epoch) => (maySendShares(epoch) ? [keeper] : []),
  routes: (server, current) => shareRoutes(server, () => current().shares),
};

export const signingFeature: Feature<{
  readonly keys: ThresholdKeyService;
  readonly signer: ThresholdSigner;
}> = {
  open({ host, storage, role, writer }, use) {
    const { nodeKey, verifier } = host;
    const { keysDirectory } = host.home;
    return {
      keys: new ThresholdKeyService({ ...storage, verifier, role }, use(exposureFeature)),
      signer: new ThresholdSigner({ ...storage, nodeKey, keysDirectory, role, writer }),
    };
  },
  services: ({ signer }, epoch) => (maySendShares(epoch) ? [signer] : []),
  routes: (server, current) => thresholdKeyRoutes(server, () => current().keys),
};

/** Cosignatures of outside witnesses on the transparency log. */
export const logWitnessFeature: Feature<LogWitnessService> = {
  open: ({ host: { logWitnesses, verifier, home, config }, storage, role }) =>
    new LogWitnessService(logWitnesses, {
      ...storage,
      verifier,
      minIntervalMs: 1000 * config.log_witnesses.min_interval_s,
      origin: storage.network.origin,
      dataDirectory: home.dataDirectory,
      signedCheckpoint: () =>
        newestSignedCheckpoint({ ...storage, role, state: storage.store.state }),
    }),
  services: (service) => [service],
  routes: logWitnessRoutes,
};

const exposureFeature: Feature<ExposureScan> = {
  open: ({ host, storage, role }) =>
    new ExposureScan({ ...storage, verifier: host.verifier, role }),
  services: (scan) => [scan],
};

/** Roughtime, and the comparison of the writers' clocks. */
export const timeFeature: Feature<{
  readonly roughtime: RoughtimeService;
  /** Only writers have one: order time does not depend on the clocks of readers. */
  readonly clocks: ClockWatch | undefined;
}> = {
  open: ({ host: { nodeKey, verifier, clock }, storage, writer }) => ({
    roughtime: new RoughtimeService({ nodeKey, ...(writer && { nowMs: () => clock.nowMs() }) }),
    clocks: writer && new ClockWatch({ ...storage, verifier, clock }),
  }),
  services: ({ clocks }) => (clocks === undefined ? [] : [clocks]),
  routes: (server, current) => timeRoute(server, () => current().roughtime),
};

const publishingFeature: Feature<PublishingServices> = {
  open({ host, storage, role, writer }, use) {
    const { uploads, neighbours, nodeKey, verifier, bandwidth } = host;
    const { network, store, fetcher, intake, content } = storage;
    const { blobs } = store;
    const { lists, incoming } = fetcher;
    const mirrors = (tree: string): boolean =>
      writer !== undefined || content.retainer.holding.has(tree, "");
    const currentFiles: RelayDeps["currentFiles"] = () => content.fileLookup(role.state.trees);
    const deps = {
      ...storage,
      role,
      blobs,
      lists,
      incoming,
      currentFiles,
      budget: () => role.state,
    };
    const { signer } = use(signingFeature);
    return {
      uploads: writer && uploads,
      blobs,
      intake,
      relays: new RelayService({ ...deps, neighbours, nodeKey, verifier, mirrors, bandwidth }),
      stored: new StoredContentReports(deps),
      prefetch: new PrefetchService({
        network,
        fetcher,
        takedowns: storage.takedowns,
        nodeKey,
        verifier,
        writer,
      }),
      approvals: new ApprovalService({ ...deps, verifier }),
      timelines: new TimelineService(storage),
      waiting: new WaitingService({
        network,
        role,
        blobs,
        fetcher,
        self: network.writers.find((member) => member.nodeKey === nodeKey.publicKey)?.index,
        witnessReport: (id) => writer?.witnessReport(id),
        takedowns: storage.takedowns,
        whyUnsigned: (id) => signer.signingProblem(id),
        unsignedFiles: () => signer.unsignedFiles,
      }),
    };
  },
  services: ({ relays }) => [relays],
  routes: publishRoutes,
};

/**
 * All features of writers and readers. Their services start in this order, after those of the role, and stop in reverse.
 * A new feature needs only an entry here.
 */
export const features: readonly Feature<unknown>[] = [
  accountabilityFeature,
  epochsFeature,
  splitsFeature,
  retentionFeature,
  copiesFeature,
  takedownFeature,
  embargoFeature,
  signingFeature,
  logWitnessFeature,
  exposureFeature,
  timeFeature,
  publishingFeature,
];
