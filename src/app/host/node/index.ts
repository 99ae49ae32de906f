export { checkRoleKeys, SplitReachedError } from "../committee/index.ts";
export type { CollectionReport } from "../retention/index.ts";
export { blobsOf } from "./bucket.ts";
export type { Feature } from "./feature.ts";
export { accountabilityFeature } from "./features.ts";
export { type RunningNode, startNode, startNodeWithin } from "./host.ts";
export type { Served } from "./http.ts";
export { type Outside, outside } from "./outside.ts";
export { checkFirstRole, isFounding } from "./stage.ts";
