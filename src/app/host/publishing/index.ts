export { ApprovalDesk } from "./approval-desk.ts";
export { FetchDesk } from "./fetch-desk.ts";
export { HeldUpdates } from "./held-updates.ts";
export { Desk, type DeskWriter } from "./publish-desk.ts";
export { type PublishingServices, publishRoutes } from "./publish-routes.ts";
export { WaitingDesk } from "./waiting.ts";
export { Ways } from "./ways.ts";
export { Witness } from "./witness.ts";
