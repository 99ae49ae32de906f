/**
 * A writer's side of publishing. Start with `UploadService`, which accepts an update and its content from a publisher;
 * `upload-quota.ts` bounds the open uploads, and `publish-routes.ts` has the HTTP routes.
 *
 * `streamed-upload.ts` takes an update in one stream, and `RelayService` passes its content along a chain of hosts
 * meanwhile.
 *
 * On the other writers, `PrefetchService` and `HeldUpdates` fetch the content and order `held`, and `Witness` checks an
 * import at its source. `ApprovalService` accepts the approvals of further publishers. `WaitingService` reports why an
 * update is not published yet (`/.smalti/v1/waiting`), and `TimelineService` how a finished one went through the order.
 */

export { ApprovalService } from "./approval-service.ts";
export { HeldUpdates } from "./held-updates.ts";
export { PrefetchService } from "./prefetch-service.ts";
export { type PublishingServices, publishRoutes } from "./publish-routes.ts";
export { type RelayDeps, RelayService } from "./relay-service.ts";
export { StoredContentReports } from "./stored-content.ts";
export { TimelineService } from "./timeline-service.ts";
export { UploadService, type UploadWriter } from "./upload-service.ts";
export { WaitingService } from "./waiting-service.ts";
export { Witness } from "./witness.ts";
