import type { FastifyInstance } from "fastify";
import {
  type AuditReports,
  accountabilityRoutes,
  type EvidenceDesk,
  type MirrorList,
  type PossessionDesk,
} from "../accountability/index.ts";
import {
  type ChangeDesk,
  epochRoutes,
  type ProtocolAnnouncer,
  type RefoundingDesk,
  type SnapshotDesk,
  type SplitDesk,
  splitRoutes,
  type TimeDesk,
  timeRoute,
} from "../committee/index.ts";
import { type NeighbourHost, neighbourRoutes } from "../discovery/index.ts";
import { type ShareDesk, shareRoutes } from "../embargo/index.ts";
import { type FileIndex, filePlacesRoute } from "../file-index/index.ts";
import {
  blobRoutes,
  configureServer,
  consolePage,
  eventsRoute,
  type GatewayHost,
  hostRoutes,
  listenOn,
  logRoutes,
  messageRoutes,
  mirrorPages,
  signAnswer,
  skipRoute,
  treeRoutes,
} from "../gateway/index.ts";
import {
  type ApprovalDesk,
  type Desk,
  type FetchDesk,
  publishRoutes,
  type WaitingDesk,
  type Ways,
} from "../publishing/index.ts";
import { type OwnRegisters, registerRoutes } from "../register-service/index.ts";
import { type JointKeyDesk, jointKeyRoutes } from "../signing/index.ts";

/** A host in one epoch, as its public HTTP service sees it. */
export interface Served extends GatewayHost {
  readonly evidence: EvidenceDesk;
  readonly possession: PossessionDesk;
  readonly audits: AuditReports;
  readonly mirrors: MirrorList;
  readonly changes: ChangeDesk;
  readonly protocols: ProtocolAnnouncer;
  readonly snapshots: SnapshotDesk;
  readonly refounding: RefoundingDesk;
  readonly splits: SplitDesk;
  readonly time: TimeDesk;
  readonly shares: ShareDesk;
  readonly jointKeys: JointKeyDesk;
  /** Takes updates from publishers. Readers have none. */
  readonly desk: Desk | undefined;
  readonly fetches: FetchDesk;
  readonly approvals: ApprovalDesk;
  readonly waiting: WaitingDesk;
  readonly ways: Ways;
  readonly registers: OwnRegisters;
  readonly neighbours: NeighbourHost;
  readonly files: FileIndex;
}

/**
 * Opens the public HTTP service: this is the list of all its routes. `now` returns the host in its present epoch. A
 * handler calls it first, and again after every wait.
 */
export async function openGateway(
  now: () => Served,
  listen: { readonly host: string; readonly port: number },
  proxies: readonly string[] = [],
): Promise<{ readonly server: FastifyInstance; readonly port: number }> {
  const server = configureServer(proxies);
  hostRoutes(server, now);
  logRoutes(server, now);
  skipRoute(server, now);
  blobRoutes(server, now);
  messageRoutes(server, now);
  eventsRoute(server, now);
  mirrorPages(server, now);
  consolePage(server);
  accountabilityRoutes(server, now);
  epochRoutes(server, now);
  splitRoutes(server, () => now().splits);
  timeRoute(server, () => now().time);
  shareRoutes(server, () => now().shares);
  jointKeyRoutes(server, () => now().jointKeys);
  publishRoutes(server, now);
  registerRoutes(server, () => now().registers);
  neighbourRoutes(server, () => now().neighbours);
  filePlacesRoute(server, () => now().files);
  treeRoutes(server, now, (exchange, answer) =>
    signAnswer({ ...exchange, by: now().possession }, answer),
  );
  return { server, port: await listenOn(server, listen) };
}
