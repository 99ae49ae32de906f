export type {
  ConvictionRow,
  EvidenceRow,
  MirrorRow,
  OpinionRow,
  OpinionsReport,
} from "./accountability-report.ts";
export { signAnswer } from "./answer-receipt.ts";
export { answer, bodyOf, isLoopback, natural, refuseCode } from "./answers.ts";
export { blobRoutes } from "./blob-routes.ts";
export { consolePage } from "./console-page.ts";
export type { EpochReport, ProtocolStatus } from "./epoch-report.ts";
export { eventsRoute } from "./events-route.ts";
export { clientOf, runFairly } from "./fair-share.ts";
export type {
  AppendedRecord,
  FilePlace,
  FollowedSoFar,
  GatewayHost,
  HostStatus,
  NamedFile,
  NeighbourReport,
  PendingReport,
  PossessionQuestion,
  RegisterReport,
  UnapprovedRow,
  WitnessReport,
} from "./host-api.ts";
export { hostRoutes } from "./host-routes.ts";
export { sendThroughBuffer } from "./lent-answers.ts";
export { listenOn } from "./listen.ts";
export { logRoutes } from "./log-routes.ts";
export { messageRoutes } from "./message-routes.ts";
export { mirrorPages, traceOf } from "./mirror-pages.ts";
export { outflow } from "./outflow.ts";
export { heightAt, snapshotsTree } from "./pinned.ts";
export { configureServer, withoutSchemas } from "./server.ts";
export { skipRoute } from "./skip-route.ts";
export type { PlanRow, SplitsReport } from "./split-report.ts";
export type { TreeHost } from "./tree-host.ts";
export { treeRoutes } from "./tree-routes.ts";
export type { Wait } from "./waiters.ts";
export { originOf, Waiters } from "./waiters.ts";
