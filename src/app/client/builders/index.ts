/**
 * Publishing under a grant that needs several builders. Start with `publish-build.ts`.
 */

export { approveBuild } from "./approve-build.ts";
export { leafReader } from "./leaf-reader.ts";
export { listPendingUpdates, probePendingBuilds } from "./pending-builds.ts";
export { publishBuild } from "./publish-build.ts";
export { withBuilders } from "./with-builders.ts";
