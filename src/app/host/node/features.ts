import { type Digest, unsupportedProtocol } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import {
  AuditReports,
  accountabilityRoutes,
  EvidenceDesk,
  ExposureScan,
  MirrorList,
  PossessionDesk,
} from "../accountability/index.ts";
import {
  ChangeDesk,
  ClockWatch,
  epochRoutes,
  ProtocolAnnouncer,
  RefoundingDesk,
  SnapshotDesk,
  SplitDesk,
  splitRoutes,
  TimeDesk,
  timeRoute,
} from "../committee/index.ts";
import type { NeighbourHost } from "../discovery/index.ts";
import { ShareDesk, ShareKeeper, shareRoutes } from "../embargo/index.ts";
import {
  ApprovalDesk,
  FetchDesk,
  type PublishingServices,
  publishRoutes,
  WaitingDesk,
  Ways,
} from "../publishing/index.ts";
import { GarbageCollector, Scrubber, Upkeep } from "../retention/index.ts";
import { JointKeyDesk, JointSigner, jointKeyRoutes } from "../signing/index.ts";
import type { Feature } from "./feature.ts";
import type { Basis } from "./roles.ts";

/** Opinions, evidence of misbehaviour, proofs of possession, audit reports and the list of mirrors. */
export const accountabilityFeature: Feature<{
  readonly evidence: EvidenceDesk;
  readonly possession: PossessionDesk;
  readonly audits: AuditReports;
  readonly mirrors: MirrorList;
  readonly neighbours: Pick<NeighbourHost, "report">;
}> = {
  open({ host, storage, role, writer, reader }, use) {
    const { config, neighbours, nodeKey, verifier } = host;
    const onMissing = (): void => use(retentionFeature).upkeep.miss();
    return {
      evidence: new EvidenceDesk({ ...storage, config, nodeKey, verifier, role, writer, reader }),
      possession: new PossessionDesk({ ...storage, nodeKey, role, onMissing }),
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
  readonly changes: ChangeDesk;
  readonly protocols: ProtocolAnnouncer;
  readonly snapshots: SnapshotDesk;
  readonly refounding: RefoundingDesk;
}> = {
  open({ host, storage, role, writer, reader }) {
    const { config, nodeKey, registers, verifier, fatal, moveOn } = host;
    const { network } = storage;
    const deps = { ...storage, config, verifier, fatal, moveOn, writer };
    return {
      network,
      changes: new ChangeDesk({ ...deps, role }),
      protocols: new ProtocolAnnouncer({ network, nodeKey }),
      snapshots: new SnapshotDesk({ ...deps, nodeKey, registers, reader }),
      refounding: new RefoundingDesk(deps),
    };
  },
  services: ({ snapshots, refounding }) => [snapshots, refounding],
  routes: epochRoutes,
};

/** Plans to split the network, and the groups that have split off. */
export const splitsFeature: Feature<SplitDesk> = {
  open({ host, storage, role, writer }) {
    const { config, nodeKey, verifier } = host;
    const { dataDirectory } = host.home;
    return new SplitDesk({ ...storage, config, nodeKey, verifier, dataDirectory, role, writer });
  },
  routes: splitRoutes,
};

/** Garbage collection, fetching of missing content, and scrubbing. */
export const retentionFeature: Feature<{
  readonly collector: GarbageCollector;
  readonly upkeep: Upkeep;
  readonly scrubber: Scrubber;
}> = {
  open({ host, storage, role, writer }, use) {
    const { config, neighbours, nodeKey, verifier, desk } = host;
    const { store, content, end } = storage;
    const { audits } = use(accountabilityFeature);
    const { signer } = use(signingFeature);
    const reserves = (digest: Digest): boolean => signer.reserves(digest) || desk.reserves(digest);
    const deps = { ...storage, config, verifier };
    return {
      collector: new GarbageCollector({ ...deps, role }, writer && { reserves }),
      upkeep: new Upkeep({ ...deps, neighbours, nodeKey, reports: () => audits.all() }),
      scrubber: new Scrubber(
        {
          blobs: store.blobs,
          state: store.state,
          fail: end,
          wantBlob: (blob) => content.wantBlob(blob),
        },
        config.durability.scrub_days,
      ),
    };
  },
  services: ({ collector, upkeep, scrubber }) => [collector, upkeep, scrubber],
};

/** A later protocol version may have other rules for shares, so a host that does not support it sends none. */
const maySendShares = ({ role }: Basis): boolean => unsupportedProtocol(role.state) === undefined;

const embargoFeature: Feature<{ readonly shares: ShareDesk; readonly keeper: ShareKeeper }> = {
  open({ host, storage, role }, use) {
    const { nodeKey, verifier } = host;
    const { keysDirectory } = host.home;
    return {
      shares: new ShareDesk({ ...storage, verifier, role }, use(exposureFeature)),
      keeper: new ShareKeeper({ ...storage, nodeKey, keysDirectory, role }),
    };
  },
  services: ({ keeper }, epoch) => (maySendShares(epoch) ? [keeper] : []),
  routes: (server, current) => shareRoutes(server, () => current().shares),
};

const signingFeature: Feature<{ readonly keys: JointKeyDesk; readonly signer: JointSigner }> = {
  open({ host, storage, role, writer }, use) {
    const { nodeKey, verifier } = host;
    const { keysDirectory } = host.home;
    return {
      keys: new JointKeyDesk({ ...storage, verifier, role }, use(exposureFeature)),
      signer: new JointSigner({ ...storage, nodeKey, keysDirectory, role, writer }),
    };
  },
  services: ({ signer }, epoch) => (maySendShares(epoch) ? [signer] : []),
  routes: (server, current) => jointKeyRoutes(server, () => current().keys),
};

const exposureFeature: Feature<ExposureScan> = {
  open: ({ host, storage, role }) =>
    new ExposureScan({ ...storage, verifier: host.verifier, role }),
  services: (scan) => [scan],
};

/** Roughtime, and the comparison of the writers' clocks. */
export const timeFeature: Feature<{
  readonly roughtime: TimeDesk;
  /** Only writers have one: order time does not depend on the clocks of readers. */
  readonly clocks: ClockWatch | undefined;
}> = {
  open: ({ host: { nodeKey, verifier }, storage, writer }) => ({
    roughtime: new TimeDesk({ nodeKey }),
    clocks: writer && new ClockWatch({ ...storage, verifier }),
  }),
  services: ({ clocks }) => (clocks === undefined ? [] : [clocks]),
  routes: (server, current) => timeRoute(server, () => current().roughtime),
};

const publishingFeature: Feature<PublishingServices> = {
  open({ host, storage, role, writer }, use) {
    const { desk, nodeKey, verifier } = host;
    const { network, store, fetcher } = storage;
    const { signer } = use(signingFeature);
    return {
      desk: writer && desk,
      fetches: new FetchDesk({ network, fetcher, nodeKey, verifier, writer }),
      approvals: new ApprovalDesk(role, verifier),
      ways: new Ways(storage),
      waiting: new WaitingDesk({
        network,
        role,
        blobs: store.blobs,
        fetcher,
        self: network.writers.find((member) => member.nodeKey === nodeKey.publicKey)?.index,
        witnessOf: (id) => writer?.witnessOf(id),
        whyUnsigned: (id) => signer.problemOf(id),
      }),
    };
  },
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
  embargoFeature,
  signingFeature,
  exposureFeature,
  timeFeature,
  publishingFeature,
];
